// The simulated `systemctl poweroff`.

import { prepareHostForShutdown } from '../../../src/maintenance/shutdown.ts';
import { exited } from '../pacemaker/crm-tools.ts';
import type { SimHost } from '../world/world.ts';
import type { SimCluster } from './cluster.ts';

/** The `JobTimeoutSec` of poweroff.target, after which systemd cuts the power. */
export const SHUTDOWN_TIMEOUT_MS = 30 * 60_000;

export const SHUTDOWN_TIMEOUT_TEXT = 'systemd: the shutdown has timed out';

/** Stops ganeti-shutdown.service and, after the delay, Ganeti and Pacemaker. */
export function powerOffBySystemd(
  { world, ganeti, pacemaker }: SimCluster,
  host: SimHost,
  delayMs: number,
): void {
  const { boot } = host;
  world.clock.after(SHUTDOWN_TIMEOUT_MS, () => {
    if (!host.on || host.boot !== boot) return;

    world.log(host, SHUTDOWN_TIMEOUT_TEXT);
    world.powerOff(host);
  });

  world.start(host, {
    vars: {},
    timeoutMs: 29 * 60_000,
    run: async (env) => {
      const run: typeof env.run = async (command) => {
        if (command.args.includes('list-jobs')) return exited(0, '512 poweroff.target start waiting\n');
        if (command.program !== 'poweroff') return await env.run(command);

        world.powerOff(host);
        return await new Promise(() => undefined);
      };
      await prepareHostForShutdown({
        ...env,
        run,
        log: (_, text) => world.log(host, `ganeti-shutdown: ${text}`),
      });
      if (delayMs > 0) await env.clock.sleep(delayMs);

      for (const daemon of ['luxid', 'rapi', 'wconfd', 'confd', 'noded'] as const) {
        ganeti.stopDaemon(host.name, daemon);
      }
      pacemaker.shutdownHost(host.name);
    },
  });
}
