// Runs the maintenance daemon as a real process, for a test.

import { programCommand, startProgram } from './agent-run.ts';

/** There are no other nodes that could confirm who is master. */
export const NO_VOTING = ['--no-voting', '--yes-do-it'];

/** A maintenance daemon that runs as a real process, in the foreground. */
export interface DaemonRun {
  readonly pid: number | undefined;
  /** Its log so far. */
  log(): string;
  /** The exit code. Null if the daemon was killed. */
  readonly ended: Promise<number | null>;
  /** Kills the daemon and waits for its end. It gets no chance to finish anything. */
  kill(): Promise<void>;
}

/** The kernel kills the daemon together with the test process. Otherwise a killed test would leave it behind. */
const WITH_PARENT = ['--pdeathsig', 'KILL'];

export function runDaemon(root: string): DaemonRun {
  const command = ['setpriv', ...WITH_PARENT, ...programCommand('ganeti-maintd'), '-f', ...NO_VOTING];
  const { child, output, ended } = startProgram(command, { GANETI_HA_ROOT: root, PATH: '/usr/bin:/bin' });
  return {
    pid: child.pid,
    log: () => output.stderr,
    ended,
    kill: async () => {
      child.kill('SIGKILL');
      await ended;
    },
  };
}
