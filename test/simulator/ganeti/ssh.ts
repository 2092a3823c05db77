// ssh to another node, as far as `gnt-ha maintenance --rolling -- true` uses it.

import type { Program, SimHost, World } from '../world/world.ts';

/** Returns the exit code and the output of a command on a host, or undefined if it is not simulated. */
function answer({ name, boot }: SimHost, line: string): readonly [code: number, stdout: string] | undefined {
  if (line.startsWith('command -v ')) return [line.endsWith(' true') ? 0 : 1, ''];
  if (line.startsWith('cat /proc/sys/kernel/random/boot_id')) return [0, `${name}-${boot}\n`];
  return line === 'true' || line.includes('/run/shutdown.pid') ? [0, ''] : undefined;
}

/** Returns an ssh for the commands of a rolling maintenance. For any other command, ssh is not found. */
export function createSshProgram(world: World): Program {
  return (from, { program, args }) => {
    const to = world.hosts.find(({ ganetiName }) => args.includes(`root@${ganetiName}`));
    const answered = to && answer(to, args.at(-1) ?? '');
    if (to === undefined || answered === undefined) return { kind: 'not-found', program };

    const [code, stdout] = answered;
    return world.connected(from, to)
      ? { kind: 'exited', code, stdout, stderr: '', durationMs: 0 }
      : { kind: 'exited', code: 255, stdout: '', stderr: 'No route to host\n', durationMs: 0 };
  };
}
