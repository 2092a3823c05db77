// When each host was fenced and when it was a member. This comes from the simulated world, not from the agents.

import { getDefaultTokenMs } from '../simulator/pacemaker/corosync.ts';
import type { SimCluster } from '../simulator/scenario/cluster.ts';
import type { LogLine } from '../simulator/world/world.ts';

/** Interval of the samples. It is short enough to notice a short membership, and the gap before it. */
const SAMPLE_MS = 500;

/** After a change, the next monitor observes the cluster within this time. */
const MONITOR_MS = 20_000;

export interface FencingTruth {
  /** Must be called for each line of the scenario log. */
  see(text: string): void;
  /** When each host was last fenced successfully, in milliseconds since the scenario began. */
  readonly fencedAt: ReadonlyMap<string, number>;
  /** Whether the host was in a partition with quorum after its fencing. An isolated host is not a member. */
  isBack(name: string): boolean;
  /**
   * Whether the host was fenced and has not been a member again for more than `graceMs`. An agent that observed the
   * cluster before that could not know better. Also true if the host rejoined before Corosync missed it, and left
   * before the next monitor. No agent can notice that: a simulated host boots within a second (see
   * src/cluster/rules/fencing-proof.ts).
   */
  isProvenDead(name: string, graceMs: number): boolean;
  /** How long the host has been a member, in milliseconds. 0 if it is not a member. */
  memberForMs(name: string): number;
  /** Whether the host's partition has quorum, or had it at most `graceMs` ago. */
  hadQuorum(name: string, graceMs: number): boolean;
}

export function fencingTruth({ world, pacemaker }: SimCluster): FencingTruth {
  const fencedAt = new Map<string, number>();
  const members = new Map<string, { sinceMs: number; lastMs: number; beforeMs: number }>();
  /** Corosync does not notice a shorter absence: the token timeout plus the consensus timeout. */
  const notMissedMs = 2.2 * getDefaultTokenMs(world.hosts.length);
  const now = (): number => world.clock.now();
  let sampledMs = now();
  const sample = (): void => {
    world.polling.after(SAMPLE_MS, sample);
    for (const { name, on } of world.hosts) {
      if (!on || !pacemaker.hasQuorum(name)) continue;
      const known = members.get(name);
      if (known === undefined || known.lastMs < sampledMs) {
        members.set(name, { sinceMs: now(), lastMs: now(), beforeMs: known?.lastMs ?? -1 });
      } else {
        known.lastMs = now();
      }
    }
    sampledMs = now();
  };
  sample();
  const isMember = (name: string): boolean => members.get(name)?.lastMs === sampledMs;
  return {
    fencedAt,
    see: (text) => {
      const fenced = /^fencing: (?:off|reboot) (\S+) (?:done|confirmed)/.exec(text)?.[1];
      if (fenced !== undefined) fencedAt.set(fenced, now());
    },
    isBack: (name) => (members.get(name)?.lastMs ?? -1) >= (fencedAt.get(name) ?? 0),
    isProvenDead: (name, graceMs) => {
      const fenced = fencedAt.get(name);
      const { sinceMs = 0, lastMs = 0, beforeMs = 0 } = members.get(name) ?? {};
      if (fenced === undefined) return false;
      if (fenced >= lastMs) return true;
      if (fenced < beforeMs) return false;
      const isUnseen = !isMember(name) && sinceMs - beforeMs < notMissedMs && lastMs - sinceMs < MONITOR_MS;
      return isUnseen || now() - sinceMs <= graceMs;
    },
    memberForMs: (name) => (isMember(name) ? now() - (members.get(name)?.sinceMs ?? 0) : 0),
    hadQuorum: (name, graceMs) => {
      const lastMs = members.get(name)?.lastMs ?? -1e9;
      return pacemaker.hasQuorum(name) || now() - lastMs <= graceMs;
    },
  };
}

/** Whether Pacemaker gave up fencing the host after too many failures, at `sinceMs` or later. */
export function isGivenUp(lines: readonly LogLine[], name: string, sinceMs = 0): boolean {
  const last = lastOfFencing(lines, name, 'done|confirmed');
  return last?.text.includes(' given up ') === true && last.ms >= sinceMs;
}

/** Whether the last fencing of at least one of these hosts failed or was given up. */
export function isFencingFailing(lines: readonly LogLine[], names: readonly string[]): boolean {
  return names.some((name) =>
    / (?:given up|failed) ?/.test(lastOfFencing(lines, name, 'done|confirmed|failed')?.text ?? ''),
  );
}

/**
 * Returns the last log line that says that fencing the host was given up or ended. `ends` is a pattern for the end.
 */
function lastOfFencing(lines: readonly LogLine[], name: string, ends: string): LogLine | undefined {
  const pattern = new RegExp(`^fencing: (?:${name} given up |(?:off|reboot) ${name} (?:${ends}))`);
  return lines.findLast(({ text }) => pattern.test(text));
}
