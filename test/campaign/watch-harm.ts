// Invariant 16: without a fault no node loses its power, and each guest runs or stays stopped as people have asked.

import type { SimJob } from '../simulator/ganeti/state.ts';
import type { SimCluster } from '../simulator/scenario/cluster.ts';
import { HARM, type Watched } from './violation.ts';
import { findRunningJob, isOfOthers } from './watch-writes.ts';

const SHUTDOWN = 'OP_INSTANCE_SHUTDOWN';

/** Who submits one of these asks for a stop of the guest. */
const STOPPING = [SHUTDOWN, 'OP_INSTANCE_REBOOT', 'OP_INSTANCE_FAILOVER', 'OP_BACKUP_EXPORT'];

/** Ganeti itself does that, if the network fails at the very end of a migration. */
const ABORT = 'is killed by the abort';

export interface HarmWatch {
  /** Must be called for each line of the scenario log. */
  see(text: string): void;
  /** Reports the guests that are still away at the end of the scenario. */
  conclude(): void;
}

export function watchHarm({ simCluster, report }: Watched): HarmWatch {
  const { world, ganeti } = simCluster;
  world.hooks.push({ poweredOff: ({ name }) => report(HARM, `${name} loses its power without a fault`) });
  /** The guests that somebody has shut down, and nobody has tried to start since. */
  const shutDown = new Set<string>();
  return {
    see: (text) => {
      shutDown.delete(findFailedStart(simCluster, text) ?? '');
      const [, name = '', change] = /^(\S+) (runs here|is stopped here|is killed.*)/.exec(text) ?? [];
      if (change === undefined) return;
      const job = findRunningJob(simCluster, name);
      if (change === 'runs here') {
        if (shutDown.delete(name) && !isOfOthers(job)) {
          report(HARM, `${name} was shut down, and ganeti-ha starts it`);
        }
      } else if (asksFor(job, [SHUTDOWN])) {
        shutDown.add(name);
      } else if (!asksFor(job, change === ABORT ? ['OP_INSTANCE_MIGRATE'] : STOPPING)) {
        report(HARM, `${name} is stopped, and nobody asked for that`);
      }
    },
    conclude: () => {
      for (const { entry, runsOn } of ganeti.instances()) {
        const { name, admin_state: admin } = entry;
        const isAsked =
          admin !== 'up' || shutDown.has(name) || asksFor(findRunningJob(simCluster, name), STOPPING);
        if (runsOn.length === 0 && !isAsked) report(HARM, `${name} stays away, and nobody asked for that`);
      }
    },
  };
}

/** Returns the instance, if this log line says that somebody's start has failed. That person wants it to run. */
function findFailedStart({ ganeti }: SimCluster, text: string): string | undefined {
  const [, failed] = /^job (\d+) error/.exec(text) ?? [];
  if (failed === undefined) return undefined;
  const job = ganeti.jobsOn(ganeti.masterByConfig()).find(({ id }) => id === Number(failed));
  const name = String(job?.ops[0]?.instance_name);
  const isUp = ganeti.validConfig().instances[name]?.admin_state === 'up';
  return isUp && asksFor(job, ['OP_INSTANCE_STARTUP', 'OP_INSTANCE_REBOOT']) ? name : undefined;
}

function asksFor(job: SimJob | undefined, opcodes: readonly string[]): boolean {
  return isOfOthers(job) && job?.ops.some(({ OP_ID: id }) => opcodes.includes(id)) === true;
}
