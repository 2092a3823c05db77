// Runs a command on another node, with Ganeti's SSH keys.

import type { Env, Outcome } from '../env/env.ts';
import { readClusterName, type Ssconf } from './ssconf.ts';

/** ssh ends with this code if the connection failed or broke. */
export const SSH_FAILED = 255;

const CONNECT_SECONDS = 10;

interface SshCommand {
  /** Ganeti's name of the node. */
  readonly node: string;
  readonly words: readonly string[];
  readonly timeoutMs: number;
  readonly onOutput?: (text: string) => void;
}

/**
 * Runs a command on another node as root, with the keys and options of `gnt-cluster command` (lib/ssh.py). Ganeti lets
 * only master candidates do this.
 */
export async function runOnNode(
  env: Env,
  dataDir: string,
  { sshPorts }: Pick<Ssconf, 'sshPorts'>,
  { node, words, timeoutMs, onOutput }: SshCommand,
): Promise<Outcome> {
  const cluster = readClusterName(env.files, dataDir);
  const options = {
    BatchMode: 'yes',
    ConnectTimeout: CONNECT_SECONDS,
    // A node that loses its power sends no end of the connection.
    ServerAliveInterval: CONNECT_SECONDS,
    GlobalKnownHostsFile: `${dataDir}/known_hosts`,
    UserKnownHostsFile: '/dev/null',
    ...(cluster === undefined ? {} : { HostKeyAlias: cluster }),
    Port: sshPorts.get(node) ?? 22,
  };
  const args = [
    '-q',
    ...Object.entries(options).map(([name, value]) => `-o${name}=${value}`),
    `root@${node}`,
    '--',
    words.map(quote).join(' '),
  ];
  return await env.run({
    program: 'ssh',
    args,
    timeoutMs,
    // ssh ends its own messages with a carriage return.
    ...(onOutput === undefined
      ? {}
      : { onOutput: (text: string): void => onOutput(text.replaceAll('\r', '')) }),
  });
}

/** The shell of the other node reads the command. */
function quote(word: string): string {
  return /^[\w./:=@%+,-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}
