// Loads the jobs that a repair plan depends on, and the tags that they have deferred.

import type { Env } from '../env/env.ts';
import {
  type InstanceJob,
  listJobSummaries,
  queryInstanceJobsById,
  STEP_OPCODES,
} from '../ganeti/instances.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { isStalled } from '../ganeti/shared-jobs.ts';
import { createNameExpander, type InstancesSnapshot } from '../instances/observe.ts';
import { groupByInstance, isStandingBy } from '../instances/rules/jobs.ts';
import { isReconcileSource } from '../instances/rules/reconnect.ts';
import type { RepairJob, StepKind } from './facts.ts';
import { findDeferral, wasWritten } from './rules/deferred.ts';
import { readChosenNode, readRepairId } from './rules/jobs.ts';
import { findRecentStart } from './rules/restart.ts';
import { applyTagChange, readRepairTagState } from './tags.ts';

export function toRepairJob(job: InstanceJob): RepairJob {
  const { source, opcodes } = job;
  return {
    ...job,
    repair: readRepairId(source),
    node: readChosenNode(job.reasons),
    isReconciling: isReconcileSource(source),
    step: opcodes.flatMap((id) => STEP_BY_OPCODE[id] ?? [])[0],
    isStandingBy: isStandingBy(job),
  };
}

const STEP_BY_OPCODE: Readonly<Record<string, StepKind>> = {
  OP_INSTANCE_REPLACE_DISKS: 'replace-secondary',
  OP_INSTANCE_MIGRATE: 'migrate',
  OP_INSTANCE_FAILOVER: 'failover',
  OP_INSTANCE_MOVE: 'move',
  OP_INSTANCE_RECREATE_DISKS: 'reinstall',
  OP_INSTANCE_REINSTALL: 'reinstall',
  OP_INSTANCE_STARTUP: 'start',
};

export interface LoadedJobs {
  /** Unfinished jobs, and all jobs of pending repairs. */
  readonly jobs: readonly RepairJob[];
  /** The tags that an instance will have when the deferred ones are written. Only for instances with such tags. */
  readonly dueTags: ReadonlyMap<string, readonly string[]>;
}

/** `tagJobs`: see `RepairRequest`. Throws LuxiError. */
export async function loadJobs(
  call: LuxiCall,
  { clock }: Pick<Env, 'clock'>,
  { cluster, jobs: running, askedMs, instances }: InstancesSnapshot,
  tagJobs: readonly number[] = [],
): Promise<LoadedJobs> {
  const expand = createNameExpander(cluster);
  const load = async (ids: readonly number[]) => {
    const { jobs, gone } = await queryInstanceJobsById(call, ids);
    const counted = jobs.filter((job) => !isStalled(job, askedMs));
    return {
      jobs: counted.map((job) => toRepairJob(expand(hideRecentEnd(job, askedMs, clock.now())))),
      gone,
    };
  };
  const summaries = cluster.instances.length === 0 ? [] : await listJobSummaries(call);
  const listIds = (wanted: readonly string[]): readonly number[] =>
    summaries.flatMap(({ id, opcodes }) => (opcodes.some((opcode) => wanted.includes(opcode)) ? [id] : []));
  const loadByInstance = async (ids: readonly number[]) => groupByInstance((await load(ids)).jobs);
  const steps = await loadByInstance(listIds(STEP_OPCODES));
  // Scenario: `the-next-master-writes-the-tags-that-failovers-have-deferred`.
  const deferrals = cluster.instances.flatMap(({ name, tags }) => {
    const deferral = findDeferral(tags, steps.get(name) ?? []);
    return deferral ? { ...deferral, name, due: applyTagChange(tags, deferral.change) } : [];
  });
  const writers = await loadByInstance(
    listIds(['OP_TAGS_SET']).filter((id) => deferrals.some(({ job }) => id > job)),
  );
  const unwritten = deferrals.filter((deferral) => !wasWritten(deferral, writers.get(deferral.name) ?? []));
  const dueTags = new Map(unwritten.map(({ name, due }) => [name, due]));
  const ids = new Set(tagJobs);
  const ofRepairs: RepairJob[] = [];
  for (const { name, tags } of cluster.instances) {
    const records = readRepairTagState(dueTags.get(name) ?? tags);
    const { active, later } = records;
    const isDownAgain =
      instances.get(name)?.state.kind === 'down' && findRecentStart(records, askedMs) !== undefined;
    if (active !== undefined || isDownAgain) ofRepairs.push(...(steps.get(name) ?? []));
    for (const pending of [active, ...later]) for (const id of pending?.jobs ?? []) ids.add(id);
  }
  const named = await load([...ids]);
  const all = [...ofRepairs, ...named.jobs, ...running.map(toRepairJob)];
  const found = new Map(all.map((job) => [`${job.id} ${job.instances[0]}`, job]));
  // Ganeti has deleted the files of these jobs, or lost them.
  const lost = named.gone.filter((id) => !tagJobs.includes(id));
  const gone = lost.map((id): RepairJob => ({ id, status: 'gone', instances: [], repair: undefined }));
  return { jobs: [...found.values(), ...gone], dueTags };
}

/** A job that ended further in the future than this was dated by another clock, or this clock was set. */
const MAX_CLOCK_SKEW_MS = 1_000;

/**
 * luxid rereads a changed configuration after at most a quarter of a second, and then parses it (ConfigReader.hs).
 */
export const CONFIG_RELOAD_MS = 500;

/**
 * Treats a job as unfinished if the loaded configuration may not show its result yet. That is a job that ended after
 * the query. A job that changed tags may also have ended shortly before it.
 */
function hideRecentEnd(job: InstanceJob, askedMs: number, nowMs: number): InstanceJob {
  const { endedMs = 0, tagsOnly } = job;
  if (endedMs < (tagsOnly ? askedMs - CONFIG_RELOAD_MS : askedMs) || endedMs > nowMs + MAX_CLOCK_SKEW_MS) {
    return job;
  }
  return { ...job, status: 'unfinished', endedMs: undefined };
}
