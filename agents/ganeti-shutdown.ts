// Where the program starts that systemd runs when it stops `ganeti-shutdown.service`.

import { realEnv } from '../src/env/real.ts';
import { prepareShutdown } from '../src/maintenance/shutdown.ts';

/** Does nothing unless the host goes down: a person or the removal of the package may stop the unit, too. */
export async function main(): Promise<void> {
  const env = realEnv(process.env, (level, message) => {
    if (level !== 'debug') process.stderr.write(`${message}\n`);
  });
  const system = await env.run({ program: 'systemctl', args: ['is-system-running'], timeoutMs: 30_000 });
  if (system.kind === 'exited' && system.stdout.trim() === 'stopping') await prepareShutdown(env);
}
