// Turns the last pass of the maintenance daemon into the data that its HTTP answers show.

import type { Env } from '../env/env.ts';
import { readSsconfLines } from '../ganeti/ssconf.ts';
import type { InstancePlan, RepairFacts, RepairNode } from '../repair/facts.ts';
import type { RepairPassReport } from '../repair/pass.ts';
import { readTag } from '../repair/tags.ts';
import { type LogEntry, readEntriesSince } from '../state/event-log.ts';
import type { RepairState } from '../state/repair-state.ts';

/** Everything that the maintenance daemon shows over HTTP. It comes from its last pass: a request asks nobody. */
export interface MaintdView {
  /** Name of the Ganeti cluster. */
  readonly cluster: string;
  /** Ganeti's name of the master. */
  readonly master: string;
  readonly masterIp: string;
  readonly repairs: RepairState;
  readonly nodes: readonly RepairNode[];
  /** Most important first. Healthy instances without repair tags are only counted. */
  readonly instances: readonly InstancePlan[];
  readonly healthyInstances: number;
  /** Unfinished jobs of repairs and incidents. */
  readonly jobs: readonly number[];
  /** Instances that have just left a drained or offline node. */
  readonly evacuated: readonly string[];
  /** Newest last. */
  readonly events: readonly LogEntry[];
}

const DAY_MS = 24 * 60 * 60 * 1000;

const SHOWN_ENTRIES = 20;

/** `pass`: missing if the last pass learned nothing. */
export function viewOf(
  env: Env,
  dataDir: string,
  repairs: RepairState,
  pass: RepairPassReport | undefined,
): MaintdView {
  const read = (key: string): string => {
    const result = readSsconfLines(env.files, dataDir, key);
    return (result.kind === 'lines' ? result.lines[0] : undefined) ?? 'unknown';
  };
  return {
    cluster: read('cluster_name'),
    master: read('master_node'),
    masterIp: read('master_ip'),
    repairs,
    nodes: [...(pass?.facts.nodes.values() ?? [])],
    instances: pass?.plan.instances ?? [],
    healthyInstances: pass?.plan.healthy ?? 0,
    jobs: [
      ...(pass?.submitted.map(({ job }) => job) ?? []),
      ...(pass?.facts.jobs.flatMap(({ id, status, repair }) =>
        status === 'unfinished' && repair !== undefined ? [id] : [],
      ) ?? []),
    ],
    evacuated: pass === undefined ? [] : findEvacuated(pass.facts),
    events: readEntriesSince(env, env.clock.now() - DAY_MS).slice(-SHOWN_ENTRIES),
  };
}

/** How long an instance counts as evacuated. By then its new node reports its load. */
const EVACUATED_MS = 600_000;

function findEvacuated({ instances, nowMs }: RepairFacts): readonly string[] {
  const isEvacuated = (tag: string): boolean => {
    const read = readTag(tag);
    if (read?.kind !== 'result') return false;
    const { type, at, outcome } = read.result;
    return type !== 'fix-storage' && outcome === 'success' && nowMs - at * 1_000 < EVACUATED_MS;
  };
  return instances.filter(({ tags }) => tags.some(isEvacuated)).map(({ name }) => name);
}
