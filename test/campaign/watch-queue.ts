// No switchover leaves the job queue drained. In a random scenario only our own agent drains it.

import { isInMaintenance } from './overrides-truth.ts';
import { QUEUE, type Violation, type Watched } from './violation.ts';

/** Longer than two monitors of the promoted instance. Each of them undrains a queue that was left drained. */
const BOUND_MS = 150_000;

/**
 * After these log lines the next monitor is still to come. The second one is needed, because luxid does not restart
 * if the promoted host was already master.
 */
const BEGINS = ['luxid up', 'pacemaker: ganeti-master promoted'];

const DRAIN_FILE = '/var/lib/ganeti/queue/drain';

/**
 * Returns a function to call at the end of the scenario. It reports nothing unless one master had the role long
 * enough.
 */
export function watchQueue({ simCluster }: Watched): () => readonly Violation[] {
  const { world, ganeti, pacemaker } = simCluster;
  const inSwitchover = new Set<string>();
  const switchoverMs = new Map<string, number>();
  const { faults } = pacemaker;
  const { began, ended } = faults;
  faults.began = (call) => {
    began?.(call);
    if (call.resource !== 'ganeti-master') return;
    if (call.action === 'demote') {
      inSwitchover.add(call.node);
    }
    // A new action shows that an earlier demote has ended, even if it died with its host.
    else {
      inSwitchover.delete(call.node);
    }
  };
  faults.ended = (call) => {
    ended?.(call);
    if (call.action !== 'demote') return;
    inSwitchover.delete(call.node);
    switchoverMs.set(call.node, world.clock.now());
  };

  function calmSinceMs(name: string): number {
    const line = world.lines.findLast(({ host, text }) => host === name && BEGINS.includes(text));
    return Math.max(line?.ms ?? 0, switchoverMs.get(name) ?? 0);
  }

  return () => {
    const atMs = world.clock.now();
    const [master, secondMaster] = ganeti.hostsWithLuxid();
    if (master === undefined || secondMaster !== undefined || !pacemaker.hasQuorum(master.name)) return [];
    const { name, disk } = master;
    if (!pacemaker.masterOn().includes(name) || isInMaintenance(master)) return [];
    // A switchover waits for running jobs, as long as its action may take.
    if (inSwitchover.has(name) || atMs - calmSinceMs(name) < BOUND_MS) return [];
    if (disk.stat(DRAIN_FILE).kind === 'missing') return [];
    return [
      {
        invariant: QUEUE,
        atMs,
        text: `the job queue of ${name} is still drained, and no switchover is running`,
      },
    ];
  };
}
