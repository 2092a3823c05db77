// Invariant 3: there is no split brain, and a master that lost quorum stops.

import type { SimHost } from '../simulator/world/world.ts';
import { isGivenUp } from './fencing-truth.ts';
import { isInMaintenance } from './overrides-truth.ts';
import type { Watched } from './violation.ts';

/**
 * How long two luxids may overlap, in addition to a monitor interval. When an old master reboots, it starts luxid,
 * which runs until it has lost Ganeti's vote.
 */
const SPLIT_BRAIN_MS = 60_000;
/**
 * While nothing changes, a monitor makes a full pass only once in this time. If no agent on an old master stops its
 * daemons, the next full pass of the new master does.
 */
export const UNCHANGED_MS = 60_000;
/**
 * Time to stop a master after it lost quorum. Pacemaker notices the loss at once, but a hanging luxid needs 30 s to
 * stop.
 */
const NO_QUORUM_MS = 90_000;
const SAMPLE_MS = 1_000;

export function watchMasters(
  { simCluster, rules, report }: Watched,
  endedMs: (name: string) => number | undefined,
): void {
  const { world, ganeti, pacemaker, faults } = simCluster;
  /** Whether none of our agents runs on the host. Then nothing on that host stops its luxid. */
  const isUnattended = (host: SimHost): boolean =>
    !pacemaker.cloneOn().includes(host.name) || isInMaintenance(host);
  const quorumMs = new Map<string, number>();
  /**
   * Whether the agents cannot stop a master without quorum on this host. If Pacemaker does not answer, they do not
   * know about the quorum. If Pacemaker gave up fencing the host, it no longer runs a stop there. In observe
   * mode nothing takes over without an administrator, and the daemons are left alone.
   */
  const isExcused = (host: SimHost): boolean =>
    isInMaintenance(host) ||
    ganeti.validConfig().cluster.tags.includes('ocf:observe-only') ||
    faults.hangingPacemaker.has(host.name) ||
    isGivenUp(world.lines, host.name, quorumMs.get(host.name));
  /**
   * Offline nodes that an administrator made master. Their agents only report this (GNH109), and people must decide.
   */
  const forced = new Set<SimHost>();
  let read = 0;
  const recordForced = (): void => {
    for (; read < world.lines.length; read++) {
      const typed = /^> master-failover (\S+)/.exec(world.lines[read]?.text ?? '')?.[1];
      const host = world.hosts.find(({ name }) => name === typed);
      if (host !== undefined && ganeti.isOffline(host.ganetiName)) forced.add(host);
    }
  };
  /**
   * Whether the old master can be stopped only through its noded, which does not answer. The new master must have
   * reported that.
   */
  const isNodedProblemReported = (host: SimHost, observer: SimHost, sinceMs: number): boolean =>
    isUnattended(host) &&
    ganeti.daemonState(host.name, 'ganeti-noded') !== 'running' &&
    ganeti.masterByConfig() === observer.ganetiName &&
    world.lines.some(
      ({ ms, host: reporter, text }) =>
        ms >= sinceMs &&
        reporter === observer.name &&
        text.startsWith(`warning: GNH109 ${host.ganetiName} is up, but its noded does not answer`),
    );
  const twoSince = new Map<string, number>();
  const aloneSince = new Map<string, number>();
  let sampledMs = world.clock.now();
  const sample = (): void => {
    world.polling.after(SAMPLE_MS, sample);
    const nowMs = world.clock.now();
    const previousMs = sampledMs;
    sampledMs = nowMs;
    recordForced();
    const masters = ganeti.hostsWithLuxid().filter(({ on }) => on);
    const pairs = masters.flatMap((first, index) =>
      masters.slice(index + 1).map((second) => [first, second] as const),
    );
    const seen = new Set<string>();
    for (const [first, second] of pairs) {
      const unattendedCount = [first, second].filter(isUnattended).length;
      const isAnyUnattended = unattendedCount > 0;
      // The other master cannot stop it either, if the two are not connected or no agent of ours runs there.
      const isUnreachable = unattendedCount === 2 || !world.connected(first, second);
      if ((isAnyUnattended && isUnreachable) || forced.has(first) || forced.has(second)) continue;
      const pair = `${first.name} and ${second.name}`;
      seen.add(pair);
      // While Pacemaker runs the master role nowhere, no agent stops the old master. This time does not count.
      const lostMs = isAnyUnattended && pacemaker.masterOn().length === 0 ? nowMs - previousMs : 0;
      const countedFromMs = (twoSince.get(pair) ?? nowMs) + lostMs;
      twoSince.set(pair, countedFromMs);
      if (
        isNodedProblemReported(first, second, countedFromMs) ||
        isNodedProblemReported(second, first, countedFromMs)
      ) {
        continue;
      }
      if (nowMs - countedFromMs < SPLIT_BRAIN_MS + rules.monitorMs + (isAnyUnattended ? UNCHANGED_MS : 0)) {
        continue;
      }
      twoSince.set(pair, Number.POSITIVE_INFINITY);
      report(3, `luxid works on ${pair} at the same time`);
    }
    for (const pair of twoSince.keys()) if (!seen.has(pair)) twoSince.delete(pair);
    for (const host of world.hosts) {
      const { name } = host;
      // Only a running Pacemaker can stop the master, even if it does not list the role on this host. After the role
      // has stepped down, the daemons run until the next master stops them. Without quorum there is no next master.
      const isWorking = masters.some((master) => master.name === name);
      const hasQuorum = isWorking && pacemaker.hasQuorum(name);
      if (hasQuorum) quorumMs.set(name, nowMs);
      const isAlone = isWorking && !hasQuorum && pacemaker.dcOf(name) !== undefined;
      if (!isAlone || isExcused(host)) {
        aloneSince.delete(name);
      } else if (!aloneSince.has(name)) {
        aloneSince.set(name, nowMs);
      }
      const sinceMs = aloneSince.get(name) ?? nowMs;
      // If none of our agents was active when quorum was lost, Pacemaker calls none that could stop luxid. Standby is
      // an example.
      const wasCalled = (endedMs(name) ?? 0) > sinceMs;
      const hasJustExpired = previousMs - sinceMs < NO_QUORUM_MS && nowMs - sinceMs >= NO_QUORUM_MS;
      if (hasJustExpired && wasCalled) {
        report(3, `luxid works on ${name}, which has had no quorum for ${NO_QUORUM_MS / 1_000} s`);
      }
    }
  };
  sample();
}
