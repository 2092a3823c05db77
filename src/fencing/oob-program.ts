// Calls Ganeti's out-of-band program, and keeps it from connecting to the nodes themselves.

import * as v from 'valibot';
import { type Attempt, DONE, type Failure, failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { parseJson } from '../ganeti/json.ts';

/**
 * The group ID with which the out-of-band program runs, so that the firewall can recognize its packets. The
 * number is otherwise unused: Debian's groups end at 65535, and those of containers begin at 524288.
 */
const GROUP = 181_100;

/** Whether fence_ganeti has started this process, directly or through a script. */
export function isCalledByFenceAgent({ files }: Pick<Env, 'files'>): boolean {
  const status = files.read('/proc/self/status');
  return status.kind === 'ok' && new RegExp(`^Gid:\\s+${GROUP}\\s`, 'm').test(status.value);
}

/**
 * The error message for an attempt to fence with `ganeti-shun`, which only cuts a node off the network and
 * leaves it running. The caller puts the program's name in front.
 */
export const SHUN_PROGRAM_CANNOT_FENCE_TEXT =
  'is no fencing: a shunned node runs on, and its instances can still write to shared storage.';

/**
 * The nftables table that keeps the out-of-band program from contacting the nodes. Only fence_ganeti uses it.
 */
export const OOB_NFT_TABLE = 'inet ganeti_ha_oob';

const NFT_TIMEOUT_MS = 5_000;

/** The time limit for one call of the out-of-band program, which leaves time for another attempt. */
const CALL_TIMEOUT_MS = 20_000;

/** The program's search path. noded uses the same one when it runs the program for `gnt-node power`. */
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/**
 * Installs firewall rules that keep the out-of-band program from reaching the nodes at `addresses`. Other
 * programs are not affected.
 *
 * The program must ask the BMC, because a dead node cannot answer. The rules expose a program that asks the
 * node, before any node has died.
 *
 * The rules stay in place, so no cleanup is needed if Pacemaker kills this process.
 */
export async function blockOobAccessToNodes(env: Env, addresses: readonly string[]): Promise<Attempt> {
  const rules: string[] = [];
  for (const family of ['ip', 'ip6']) {
    const targets = addresses.filter((address) => address.includes(':') === (family === 'ip6'));
    if (targets.length === 0) continue;

    // UDP is not rejected: some BMCs use the address of their node, and IPMI uses UDP.
    const protocols = family === 'ip' ? 'tcp, icmp' : 'tcp, icmpv6';
    const destination = `${family} daddr { ${targets.join(', ')} }`;
    rules.push(`    meta skgid ${GROUP} ${destination} meta l4proto { ${protocols} } reject\n`);
  }

  const input = `add table ${OOB_NFT_TABLE}
delete table ${OOB_NFT_TABLE}
table ${OOB_NFT_TABLE} {
  chain output {
    type filter hook output priority filter; policy accept;
${rules.join('')}  }
}
`;

  const outcome = await env.run({ program: 'nft', args: ['-f', '-'], input, timeoutMs: NFT_TIMEOUT_MS });
  if (outcome.kind === 'exited' && outcome.code === 0) return DONE;
  if (outcome.kind === 'not-found') return failure('nft is not installed. Run: apt-get install nftables');
  return failure(`nft failed: ${'stderr' in outcome ? firstLine(outcome.stderr) : outcome.message}`);
}

interface OobCall {
  readonly program: string;
  /** The node's name in Ganeti. */
  readonly node: string;
  readonly timeoutMs: number;
  /** Whether the program may connect to the nodes. This is only used to diagnose a failure. */
  readonly unrestricted?: boolean;
}

/** Runs the out-of-band program as Ganeti does (Ganeti's doc/design-oob.rst), and returns its output. */
export async function runOobProgram(
  env: Env,
  command: 'power-on' | 'power-off' | 'power-status',
  { program, node, timeoutMs, unrestricted = false }: OobCall,
): Promise<Result<string>> {
  const group = unrestricted ? 0 : GROUP;
  const outcome = await env.run({
    program: 'setpriv',
    args: ['--regid', String(group), '--keep-groups', program, command, node],
    timeoutMs: Math.max(1, Math.min(timeoutMs, CALL_TIMEOUT_MS)),
    env: { PATH },
  });

  const called = `${program} ${command} ${node}`;
  const fail = (why: string): Failure => failure(`"${called}" ${why}`);
  switch (outcome.kind) {
    case 'exited':
      if (outcome.code === 0) return { kind: 'ok', value: outcome.stdout };
      return fail(`ended with code ${outcome.code}: ${firstLine(outcome.stderr) || 'no message'}`);
    case 'timed-out':
      return fail(`did not end within ${Math.round(outcome.durationMs / 1000)} s`);
    case 'killed':
      return fail(`was killed by ${outcome.signal}`);
    case 'not-found':
      return fail('was not started: setpriv is missing');
    case 'not-started':
      return fail(`was not started: ${outcome.message}`);
  }
}

type Power = { readonly power: 'on' | 'off' } | { readonly power: 'unknown'; readonly message: string };

const POWER_STATUS = v.object({ powered: v.boolean(), shunning: v.optional(v.boolean()) });

/**
 * Asks the out-of-band program whether a node has power. The result is `unknown` if the answer comes from
 * `ganeti-shun`, which only cuts nodes off the network and knows nothing about their power.
 */
export async function queryOobPowerStatus(env: Env, call: OobCall): Promise<Power> {
  const answer = await runOobProgram(env, 'power-status', call);
  if (answer.kind === 'failed') return { power: 'unknown', message: answer.message };

  const read = v.safeParse(POWER_STATUS, parseJson(answer.value));
  if (read.success && read.output.shunning === true) {
    return { power: 'unknown', message: `${call.program} ${SHUN_PROGRAM_CANNOT_FENCE_TEXT}` };
  }
  if (read.success) return { power: read.output.powered ? 'on' : 'off' };

  const message = `"${call.program} power-status ${call.node}" must print {"powered": true} or {"powered": false}`;
  return { power: 'unknown', message };
}

function firstLine(text: string): string {
  return (text.trim().split('\n')[0] ?? '').slice(0, 200);
}
