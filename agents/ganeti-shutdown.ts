// The entry point of the program that systemd runs when it stops `ganeti-shutdown.service`.

import { createRealEnv } from '../src/env/real.ts';
import { prepareHostForShutdown } from '../src/maintenance/shutdown.ts';

/** Prepares the cluster for the shutdown of this host, if the host is really shutting down. */
export async function main(): Promise<void> {
  const env = createRealEnv(process.env, (level, message) => {
    if (level !== 'debug') process.stderr.write(`${message}\n`);
  });

  // An administrator or the removal of the package can also stop the unit, while the host stays up.
  const system = await env.run({ program: 'systemctl', args: ['is-system-running'], timeoutMs: 30_000 });
  const isShuttingDown = system.kind === 'exited' && system.stdout.trim() === 'stopping';
  if (isShuttingDown) await prepareHostForShutdown(env);
}
