// Invariant 10, against the simulated world: what a monitor says reaches the health, and "protected" is true.

import { observeStatus } from '../../src/health/observe.ts';
import type { ClusterHealth } from '../../src/health/rules/health.ts';
import { isUnfinished } from '../simulator/ganeti/queue.ts';
import type { SimCluster } from '../simulator/scenario/cluster.ts';
import type { SimHost } from '../simulator/world/world.ts';
import { HEALTH, type Violation, type Watched } from './violation.ts';
import { findWorkingMaster } from './watch-health.ts';

const LASTING_MS = 120_000;

/** The health may tell the cause in place of what follows from it. */
const TOLD_AS: Readonly<Record<string, readonly string[]>> = {
  // A monitor does not ask luxid for the tags of a node that is offline.
  GNH330: ['GNH420', 'GNH109'],
  GNH314: ['GNH109'],
  GNH402: ['GNH303'],
  GNH421: ['GNH201', 'GNH109', 'GNH372'],
  GNH432: ['GNH372'],
};

function askHealth({ world }: SimCluster, master: SimHost, use: (health: ClusterHealth) => void): void {
  world.start(master, {
    vars: {},
    timeoutMs: 60_000,
    // Not one of the host's own, so that the question changes no id in the log.
    pid: 2_000_000 + Math.floor(world.clock.now()),
    run: async (env) => {
      const view = await observeStatus(env);
      if (view.kind === 'ok') use(view.value.health);
    },
  });
}

/** Reads the exit reasons as Pacemaker gets them. Each code is compared once, when it has lasted for two minutes. */
export function watchMonitors({ simCluster, report }: Watched): void {
  const { world, ganeti, pacemaker } = simCluster;
  const { ended } = pacemaker.faults;
  const said = new Map<string, ReadonlyMap<string, number>>();
  pacemaker.faults.ended = (call) => {
    ended?.(call);
    const { node, resource, action, code, reason } = call;
    if (action === 'notify') return;
    const who = `${resource} on ${node}`;
    const nowMs = world.clock.now();
    const codes = code === 190 || code === 191 ? [...(reason.match(/GNH\d{3}/g) ?? [])] : [];
    const since = new Map(codes.map((found) => [found, said.get(who)?.get(found) ?? nowMs]));
    said.set(who, since);
    const lasting = codes.filter((found) => nowMs - (since.get(found) ?? nowMs) >= LASTING_MS);
    const master = lasting.length === 0 ? undefined : findWorkingMaster(simCluster);
    const host = world.host(node);
    // Of an offline node the health says only that, and of a node without noded only that it does not answer.
    const isAsked = !ganeti.isOffline(node) && ganeti.daemonState(node, 'noded') === 'running';
    if (master === undefined || host === undefined || !isAsked || !world.connected(master, host)) return;
    for (const found of lasting) since.set(found, Number.POSITIVE_INFINITY);
    askHealth(simCluster, master, ({ state, problems }) => {
      const isTold = (found: string): boolean =>
        problems.some((problem) => [found, ...(TOLD_AS[found] ?? [])].includes(problem.code));
      const missing = state === 'unknown' ? [] : lasting.filter((found) => !isTold(found));
      // The problem may have ended just now. Then the next monitors no longer say it.
      world.clock.after(90_000, () => {
        for (const found of missing.filter(
          (lacking) => said.get(who)?.get(lacking) === Number.POSITIVE_INFINITY,
        )) {
          if (host.on && findWorkingMaster(simCluster) === master) {
            askHealth(simCluster, master, (later) => {
              if (later.state !== 'unknown' && !later.problems.some((problem) => problem.code === found)) {
                report(HEALTH, `${who} has said ${found} for two minutes, but the health does not have it`);
              }
            });
          }
        }
      });
    });
  };
}

/** Fencing, a new master, the offline job, and the failovers of a few instances. */
const RECOVERY_MS = 240_000;

/** A fence device or a disk fails silently. The daemon asks every four minutes (docs/reference/checks.md), and cannot know sooner. */
const ASKED_AGAIN_MS = 280_000;

/** Faults that show only when they strike. No check before could know of them. */
function hasHiddenFault({ faults, world, ganeti }: SimCluster): boolean {
  const { jobs, instanceJobs, failover, startsFail, crash, fencingTakes } = faults;
  const isCut = world.hosts.some(({ on, segment }) => on && segment !== 0);
  // The site has declared this storage shared, and no question shows that a node does not reach it.
  const isMisdeclared = [...(ganeti.faults.lacking?.values() ?? [])].some((parts) =>
    parts.has('ext-volumes'),
  );
  return (
    isMisdeclared ||
    [jobs, instanceJobs, failover].some((fault) => fault !== 'normal') ||
    startsFail.size + crash.size + fencingTakes.size > 0 ||
    isCut
  );
}

/** After the end of a scenario: cuts the power of a node with protected instances, and looks whether they run again. */
export async function tryProtection(simCluster: SimCluster): Promise<readonly Violation[]> {
  const { world, ganeti, faults } = simCluster;
  if (ganeti.instances().length === 0) return [];
  if (faults.fencingFails.size > 0 || world.hosts.some(({ disk }) => disk.fault !== undefined)) {
    await world.runUntil(world.clock.now() + ASKED_AGAIN_MS);
  }
  const master = findWorkingMaster(simCluster);
  if (master === undefined || hasHiddenFault(simCluster) || ganeti.jobsOn(master.name).some(isUnfinished)) {
    return [];
  }
  let promised: NonNullable<ClusterHealth['instances']> = [];
  askHealth(simCluster, master, ({ instances }) => {
    promised = instances?.filter(({ protection }) => protection === 'protected') ?? [];
  });
  await world.runUntil(world.clock.now() + 1_000);
  // The death of the master needs the most steps.
  const { node = '' } = promised.find((line) => line.node === master.ganetiName) ?? promised[0] ?? {};
  const victim = world.host(node);
  if (victim === undefined) return [];
  world.log(undefined, `> power-off ${victim.name}`);
  world.powerOff(victim);
  await world.runUntil(world.clock.now() + RECOVERY_MS);
  const running = ganeti.instances().flatMap(({ entry, runsOn }) => (runsOn.length > 0 ? [entry.name] : []));
  return promised
    .filter((line) => line.node === node && !running.includes(line.instance))
    .map(({ instance }) => ({
      invariant: HEALTH,
      atMs: world.clock.now(),
      text: `${instance} was called protected, but did not come back after the death of ${victim.name}`,
    }));
}
