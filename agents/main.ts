// Where the binary starts: selects one of its programs by name.

import { basename } from 'node:path';

/** The programs in this binary, by the name with which it is called. Only the called program is loaded. */
const PROGRAMS: Readonly<Record<string, () => Promise<{ main(args: readonly string[]): Promise<void> }>>> = {
  'ganeti-master': () => import('./ganeti-master.ts'),
  'ganeti-master-promotable': () => import('./ganeti-master-promotable.ts'),
  'ganeti-node': () => import('./ganeti-node.ts'),
  'ganeti-maintd': () => import('./ganeti-maintd.ts'),
  'ganeti-ha-http': () => import('./ganeti-ha-http.ts'),
  fence_ganeti: () => import('./fence_ganeti.ts'),
  'ganeti-drbd': () => import('./ganeti-drbd.ts'),
  'ganeti-fence-wait': () => import('./ganeti-fence-wait.ts'),
  'ganeti-hook': () => import('./ganeti-hook.ts'),
  'ganeti-node-hook': () => import('./ganeti-node-hook.ts'),
  'ganeti-shun': () => import('./ganeti-shun.ts'),
  'ganeti-shutdown': () => import('./ganeti-shutdown.ts'),
  'gnt-ha': () => import('./gnt-ha.ts'),
};

/** The name comes from a symbolic link, or from the first argument: `ganeti-ha PROGRAM ARGUMENTS`. */
async function dispatch(): Promise<void> {
  const words = [basename(process.argv0), ...process.argv.slice(2)];
  const skip = Object.hasOwn(PROGRAMS, words[0] ?? '') ? 0 : 1;
  const load = Object.hasOwn(PROGRAMS, words[skip] ?? '') ? PROGRAMS[words[skip] ?? ''] : undefined;
  if (load === undefined) {
    process.stderr.write(
      `usage: ganeti-ha {${Object.keys(PROGRAMS).join('|')}} ARGUMENTS; nothing was done\n`,
    );
    process.exitCode = 64;
    return;
  }
  await (await load()).main(words.slice(skip + 1));
}

void dispatch();
