// The entry point of the binary, which selects one of its programs by name.

import { basename } from 'node:path';

/** The loader of each program in the binary, by name. Only the program that is called gets loaded. */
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

/** Runs the program named by the symbolic link or by the first argument: `ganeti-ha PROGRAM ARGUMENTS`. */
async function dispatch(): Promise<void> {
  const linkName = basename(process.argv0);
  const words = process.argv.slice(2);
  if (Object.hasOwn(PROGRAMS, linkName)) words.unshift(linkName);

  const [name = '', ...args] = words;
  const load = Object.hasOwn(PROGRAMS, name) ? PROGRAMS[name] : undefined;
  if (load === undefined) {
    process.stderr.write(
      `usage: ganeti-ha {${Object.keys(PROGRAMS).join('|')}} ARGUMENTS; nothing was done\n`,
    );
    process.exitCode = 64;
    return;
  }

  const program = await load();
  await program.main(args);
}

void dispatch();
