// Invariant 2: each fenced node is marked offline, or the master shows why not.

import { isUnfinished } from '../simulator/ganeti/queue.ts';
import { DATA_DIR } from '../simulator/ganeti/state.ts';
import type { SimCluster } from '../simulator/scenario/cluster.ts';
import type { SimHost } from '../simulator/world/world.ts';
import type { EventLine } from './event-lines.ts';
import { type FencingTruth, isFencingFailing, isGivenUp } from './fencing-truth.ts';
import { isInMaintenance } from './overrides-truth.ts';
import type { Violation } from './violation.ts';

const SSCONF_OFFLINE = `${DATA_DIR}/ssconf_offline_nodes`;

const BEGINS = /^(?:luxid up|pacemaker: ganeti-master (?:started|promoted|found \w+))$/;

/**
 * When the host last became master, both for luxid and for Pacemaker. From then on its monitors handle failed nodes.
 */
export function servesSince({ world }: SimCluster, { name }: SimHost): number {
  return world.lines.findLast(({ host, text }) => host === name && BEGINS.test(text))?.ms ?? 0;
}

/** Long enough for a failover, a pass and its job. */
const BOUND_MS = 150_000;

/** Called at the end of a scenario. Reports nothing unless a single master had enough time to react. */
export function forgotten(
  simCluster: SimCluster,
  truth: FencingTruth,
  eventLogs: readonly EventLine[],
): readonly Violation[] {
  const { world, ganeti, pacemaker } = simCluster;
  const nowMs = world.clock.now();
  const [master, secondMaster] = ganeti.hostsWithLuxid();
  if (master === undefined || secondMaster !== undefined || !pacemaker.hasQuorum(master.name)) return [];
  if (!pacemaker.masterOn().includes(master.name)) return [];
  // Pacemaker runs no agents there.
  if (isInMaintenance(master)) return [];
  // Pacemaker starts nothing before all fencing has succeeded, also that of other nodes (order_start_vs_fencing). So
  // while one fencing fails, no agent starts on a master that has just booted. No agent runs either if its start was
  // killed, which Pacemaker shows.
  const died = `pacemaker: ganeti-node start failed: 1 the agent died`;
  const isWaiting =
    isFencingFailing(
      world.lines,
      world.hosts.map(({ name }) => name),
    ) || world.lines.some(({ host, text }) => host === master.name && text.startsWith(died));
  if (isWaiting && !pacemaker.cloneOn().includes(master.name)) return [];
  const sinceMs = servesSince(simCluster, master);
  // Pacemaker tried to fence the master itself and has given up. It runs no agents there any more.
  if (isGivenUp(world.lines, master.name)) return [];
  // The configuration of the running master counts. A dead master may have a newer one that reached no other node.
  const nodes = Object.values((ganeti.configOf(master.name) ?? ganeti.validConfig()).nodes);
  const offline = new Set(nodes.flatMap((node) => (node.offline ? [node.name] : [])));
  return [...truth.fencedAt].flatMap(([name, atMs]): readonly Violation[] => {
    const host = world.host(name);
    if (host === undefined || offline.has(host.ganetiName)) return [];
    if (truth.isBack(name) || nowMs - Math.max(atMs, sinceMs) < BOUND_MS) return [];
    if (isStillOfflineByFiles(simCluster, master, host)) return [];
    if (isReported(simCluster, eventLogs, master, host, atMs)) return [];
    return [
      {
        invariant: 2,
        atMs: nowMs,
        text: `${name} was fenced but is not marked offline, and the master reports no reason`,
      },
    ];
  });
}

/**
 * Problems that block the handling of all nodes. Examples: Ganeti does not answer, two nodes claim to be master, a
 * pause is active, no time is left. If luxid only refused a job, or accepted it too late, this explains only the
 * nodes of that job.
 */
export const BLOCKS_ALL_NODES =
  /^(?:warning|error): GNH(?:109|301|302(?! luxid on this master took too long| ganeti-luxid refused)|32[012]|370) /;

/**
 * Whether ssconf on the master still lists the host as offline while a job runs. An administrator may have set the
 * node online with a job that waits for a hanging noded. ssconf changes only when that job ends.
 */
function isStillOfflineByFiles({ ganeti }: SimCluster, master: SimHost, { ganetiName }: SimHost): boolean {
  return ganeti.jobsOn(master.name).some(isUnfinished) && isOfflineByFiles(master, ganetiName);
}

export function isOfflineByFiles({ disk }: SimHost, ganetiName: string): boolean {
  const file = disk.read(SSCONF_OFFLINE);
  return file.kind === 'ok' && file.value.split('\n').includes(ganetiName);
}

/**
 * Returns the reasons that the master's monitor shows, or showed within the last `BOUND_MS`. Older reasons no longer
 * apply.
 */
function shownBy({ world }: SimCluster, { name }: SimHost): readonly string[] {
  const states = world.lines.filter(
    ({ host, text }) => host === name && /^pacemaker: ganeti-node (?:fine again|degraded: )/.test(text),
  );
  const sinceMs = world.clock.now() - BOUND_MS;
  const remaining = states.filter(
    ({ ms }, index) => ms > sinceMs || (states[index + 1]?.ms ?? Infinity) > sinceMs,
  );
  return remaining.map(({ text }) => text.replace('pacemaker: ganeti-node degraded:', 'warning:'));
}

/** Reasons for a blocked node that end when its fencing succeeds. */
const ENDED_BY_FENCING: readonly string[] = ['fencing', 'evidence'];

/**
 * Whether the master has given a reason, since the fencing, for not marking the host offline. The normal log also
 * counts, because the event log cannot be written on a full disk. If the last entry about the node is `blocked`, it
 * counts even from before the fencing. Reasons that end with a successful fencing do not count.
 */
function isReported(
  simCluster: SimCluster,
  eventLogs: readonly EventLine[],
  master: SimHost,
  { name, ganetiName }: SimHost,
  sinceMs: number,
): boolean {
  const states = shownBy(simCluster, master);
  if (states.some((text) => BLOCKS_ALL_NODES.test(text))) return true;
  const shown = new Set(states.flatMap((text) => text.match(/GNH\d{3}/g) ?? []));
  if (shown.size === 0) return false;
  const own = eventLogs.filter(({ by }) => by === master.name);
  const problems = own.flatMap(({ ms, entry }) =>
    entry.event === 'problem' ? [{ ms, text: `warning: ${entry.code} ${entry.text}` }] : [],
  );
  const logged = simCluster.world.lines.filter(({ host: by }) => by === master.name);
  const pattern = new RegExp(`(?<![\\w.-])(?:${ganetiName}|${name})(?![\\w-])`);
  const isLogged = [...logged, ...problems].some(({ ms, text }) => {
    const code = /^(?:warning|error): (GNH\d{3}) /.exec(text)?.[1];
    if (ms < sinceMs || code === undefined || !shown.has(code)) return false;
    // The text in brackets names other nodes, which use a slot or are down.
    return (
      BLOCKS_ALL_NODES.test(text) ||
      (code.startsWith('GNH3') && pattern.test(text.replace(/\([^()]*\)/g, '')))
    );
  });
  if (isLogged) return true;
  const last = own.findLast(({ entry }) => 'node' in entry && entry.node === ganetiName)?.entry;
  return last?.event === 'blocked' && !ENDED_BY_FENCING.includes(last.rule);
}
