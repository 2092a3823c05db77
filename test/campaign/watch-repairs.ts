// Invariant 15: each repair is done once, and no instance that may be repaired is forgotten.

import { REPAIR_STATE_FILE } from '../../src/env/paths.ts';
import type { RepairState } from '../../src/state/repair-state.ts';
import type { SimGaneti } from '../simulator/ganeti/administrator.ts';
import { isUnfinished } from '../simulator/ganeti/queue.ts';
import type { SimJob } from '../simulator/ganeti/state.ts';
import type { SimHost } from '../simulator/world/world.ts';
import { isInMaintenance } from './overrides-truth.ts';
import { REPAIR, type Violation, type Watched } from './violation.ts';
import { BLOCKS_ALL_NODES, isOfflineByFiles, servesSince } from './watch-fenced-nodes.ts';

/** Longer than a failover, its pass, and two monitors. */
const BOUND_MS = 150_000;

/** How often the master checks for repairs if nothing has changed. */
const PERIOD_MS = 300_000;

/**
 * Problems that stop all repairs: they cannot be checked, or the master's disk is full. Then tags cannot be written
 * either.
 */
const BLOCKS_REPAIRS = /^(?:warning|error): GNH(?:313|400|41[0-2]) /;

const SHARED = ['sharedfile', 'diskless'];
const ALLOWS_FAILOVER = ['failover', 'reinstall'].map((type) => `ganeti:watcher:autorepair:${type}`);

export function watchRepairs({ simCluster, report }: Watched): (text: string) => void {
  const { ganeti } = simCluster;
  return (text) => {
    const [, instance] = /^job \d+ submitted: .*\bINSTANCE_\w+\(([^)]+)\)/.exec(text) ?? [];
    if (instance === undefined) return;

    const ours = unfinishedRepairs(ganeti, instance);
    const ids = ours.map(({ id }) => id).join(', ');
    if (ours.length > 1) report(REPAIR, `${instance} is repaired by several jobs at the same time: ${ids}`);
  };
}

/** In the master's queue. A candidate that was off has missed the end of some jobs. */
function unfinishedRepairs(ganeti: SimGaneti, instance: string): readonly SimJob[] {
  return ganeti
    .jobsOn(ganeti.masterByConfig())
    .filter(isUnfinished)
    .filter(({ ops }) => ops.some((op) => op.instance_name === instance))
    .filter(({ ops }) => JSON.stringify(ops).includes('gnt-ha:repair:'));
}

/** Called at the end of a scenario. */
export function concludeRepairs({ simCluster }: Watched): readonly Violation[] {
  const { world, ganeti, pacemaker } = simCluster;
  const atMs = world.clock.now();
  const violation = (text: string): Violation => ({ invariant: REPAIR, atMs, text });
  const instances = ganeti.instances();
  const duplicates = instances.flatMap(({ entry: { name, tags } }) => {
    // While its tag is replaced, one repair has two pending tags with the same id. Ids that begin with `once` are
    // requests of an administrator, which are allowed in addition.
    const ids = tags.flatMap((tag) => /:pending:[^:]+:(?!once)([^:]+)/.exec(tag)?.[1] ?? []);
    const count = new Set(ids).size;
    return count > 1 ? [violation(`${name} has ${count} pending repairs`)] : [];
  });
  const [master, secondMaster] = ganeti.hostsWithLuxid();
  if (master === undefined || secondMaster !== undefined || !pacemaker.hasQuorum(master.name)) {
    return duplicates;
  }
  const isCalm = pacemaker.masterOn().includes(master.name) && pacemaker.cloneOn().includes(master.name);
  if (!isCalm || isInMaintenance(master) || atMs - servesSince(simCluster, master) < BOUND_MS) {
    return duplicates;
  }
  const isAllowed = ganeti.validConfig().cluster.tags.some((tag) => ALLOWS_FAILOVER.includes(tag));
  const forgotten = instances.filter(({ entry }) => {
    const { name, tags, disk_template: template, primary_node: primary, admin_state: admin } = entry;
    if (!isAllowed || admin === 'offline' || !SHARED.includes(template)) return false;
    if (tags.some((tag) => tag.startsWith('ganeti:watcher:autorepair:'))) return false;
    // The repair job may wait for the job that marks the node offline.
    if (unfinishedRepairs(ganeti, name).length > 0) return false;
    return ganeti.isOffline(primary) && !isUnreachable(master, primary) && !isReported(master, name);
  });
  return [
    ...duplicates,
    ...forgotten.map(({ entry }) =>
      violation(`${entry.name} is on an offline node and is not repaired, and the master reports no reason`),
    ),
  ];

  /**
   * Whether the master's own files do not yet list the node as offline. The job that marks it may wait for a hanging
   * noded, and the files change only when it ends. Until then only the check every five minutes notices the node.
   */
  function isUnreachable(reporter: SimHost, node: string): boolean {
    const markedMs = world.lines.findLast(({ text }) => text === `offline: ${node}`)?.ms ?? 0;
    const isSeen = atMs - markedMs > PERIOD_MS + BOUND_MS;
    return !isSeen && ganeti.jobsOn(reporter.name).some(isUnfinished) && !isOfflineByFiles(reporter, node);
  }

  /** The monitor logs only the first cause. Status and the notifications get all of them from this file. */
  function isListed({ disk }: SimHost, name: string): boolean {
    const read = disk.read(REPAIR_STATE_FILE);
    const { reasons = [] }: Partial<RepairState> = read.kind === 'ok' ? JSON.parse(read.value) : {};
    return reasons.some((problem) => problem.instances?.includes(name));
  }

  /**
   * Searches the whole log, because an unchanged problem is logged only once in several hours. An endless name is
   * shortened there.
   */
  function isReported(reporter: SimHost, name: string): boolean {
    return world.lines.some(
      ({ host, text }) =>
        host === reporter.name &&
        (/repair-blocked|GNH4/.test(text)
          ? text.includes(name.slice(0, 60)) || isListed(reporter, name)
          : BLOCKS_ALL_NODES.test(text) || BLOCKS_REPAIRS.test(text)),
    );
  }
}
