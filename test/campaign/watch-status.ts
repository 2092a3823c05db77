// Reads `gnt-ha status` whenever the cluster has changed, for the invariants 21 to 23.

import { type StatusView, toStatusView } from '../../src/cli/status-json.ts';
import type { Env } from '../../src/env/env.ts';
import { observeStatus } from '../../src/health/observe.ts';
import type { SimCluster } from '../simulator/scenario/cluster.ts';
import type { Timer } from '../simulator/world/time.ts';
import type { SimHost } from '../simulator/world/world.ts';
import type { Watched } from './violation.ts';
import { CalmWatch } from './watch-calm.ts';
import { checkAdvice, checkClaims } from './watch-wording.ts';

/** One answer of `gnt-ha status`, with the process that got it. */
export interface Look {
  readonly status: StatusView;
  readonly host: SimHost;
  readonly env: Env;
}

/** The log lines after which the status may differ. */
const CHANGE =
  /^(?:corosync: ring|fencing: |master by configuration|luxid up|offline: |job \d+ submitted|pacemaker: (?:DC|ganeti-master\S* (?:started|stopped|promoted)|.*GNH)|\S+ runs here|> (?!skip-idle-time))/;

/** The wait after a change, during work that must look calm. Its steps follow each other within seconds. */
const SOON_MS = 300;

/** The wait at other times. A look is expensive, so one must do for all changes of a monitor interval. */
const LATER_MS = 25_000;

/**
 * Returns the UUIDs of one look. The simulator derives its own from a counter of the host, which a look must not
 * advance. They must differ, because ConfD's answers are matched to their questions by them.
 */
function createUuidSource(): () => string {
  let count = 0;
  return () => `00000000-0000-4000-8000-${String(count++).padStart(12, '0')}`;
}

/** Returns the function that must get each line of the log. */
export function watchStatus(watched: Watched): (text: string) => void {
  const { world } = watched.simCluster;
  const calm = new CalmWatch(watched);
  const checked = new Set<string>();
  let next: { readonly atMs: number; readonly timer: Timer } | undefined;
  let changes = 0;

  const lookAfter = (ms: number): void => {
    const atMs = world.clock.now() + ms;
    if (next !== undefined && next.atMs <= atMs) return;

    next?.timer.cancel();
    next = { atMs, timer: world.clock.after(ms, look) };
  };

  const look = (): void => {
    next = undefined;
    const before = changes;

    readStatus(watched.simCluster, async (answer) => {
      const againMs = calm.check(answer.status);
      if (againMs !== undefined) lookAfter(againMs);

      // The answer may describe the cluster before or after a change that came meanwhile.
      const isCurrent = (): boolean => changes === before;
      if (isCurrent()) checkClaims(watched, answer);
      if (isCurrent()) await checkAdvice(watched, answer, checked, isCurrent);
    });
  };

  lookAfter(0);
  return (text) => {
    calm.see(text);
    if (!CHANGE.test(text)) return;

    changes += 1;
    lookAfter(calm.isExpected ? SOON_MS : LATER_MS);
  };
}

/** Asks the master, to which the other nodes forward the command, or else the first host that runs Pacemaker. */
function readStatus({ world, ganeti, pacemaker }: SimCluster, use: (look: Look) => Promise<void>): void {
  const host = [world.host(ganeti.masterByConfig()), ...world.hosts].find(
    (candidate) => candidate?.on && pacemaker.isMember(candidate.name, candidate.name),
  );
  if (host === undefined) return;

  world.start(host, {
    vars: {},
    timeoutMs: 60_000,
    // Not one of the host's own, so that the question changes no id in the log.
    pid: 1_000_000_000 + Math.floor(world.clock.now()),
    run: async (env) => {
      const ownHost = { ...env.host, uuid: createUuidSource() };
      const silent = { ...env, host: ownHost, log: () => {} };
      const observed = await observeStatus(silent);
      if (observed.kind !== 'ok') return;

      const status = toStatusView(observed.value, undefined);
      await use({ status, host, env: silent });
    },
  });
}
