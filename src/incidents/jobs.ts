// Carries out the reaction to faults: submits the jobs that tag a node, drain it and mark it offline.

import type { Env } from '../env/env.ts';
import { queryJobsByReason, submitJob } from '../ganeti/jobs.ts';
import { type LuxiCall, LuxiError, luxiOptions, withLuxi } from '../ganeti/luxi.ts';
import {
  type JobReason,
  type Opcode,
  offlineNode,
  removeTags,
  setTags,
  withReasonElement,
} from '../ganeti/opcodes.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { prepareDrain } from '../nodes/members.ts';
import type { RepairSnapshot } from '../repair/load.ts';
import type { FaultSummary } from '../repair/summary.ts';
import { appendEvents } from '../state/event-log.ts';
import { findEvacuation, hasLiveRepair, type Incident } from '../state/incident-tags.ts';
import { dropUsedConfirmations, type NodeWatch } from './ask-nodes.ts';
import {
  AGAIN_MS,
  decideIncidents,
  findProblems,
  findStarting,
  type IncidentJobs,
  isEnded,
  type TagStep,
} from './rules.ts';

interface FaultMemory {
  readonly watch: NodeWatch;
  readonly submitted: IncidentJobs;
  /** The incidents after the last pass. */
  readonly before: readonly Incident[];
}

const TIMEOUT_MS = 5_000;

/** Does the next step for each node that reported a fault. Waits for no job and for no node. */
export async function reactToFaults(
  env: Env,
  { socket, dataDir }: { readonly socket: string; readonly dataDir: string },
  pass: RepairSnapshot,
  { watch, submitted, before }: FaultMemory,
): Promise<FaultSummary> {
  const read = readSsconf(env.files, dataDir);
  if (read.kind !== 'ok') return { incidents: [], reasons: [] };
  const { ssconf } = read;
  dropUsedConfirmations(watch, pass.facts.nodes);
  const { reports, commands, problems } = watch;
  const decisions = decideIncidents(pass, {
    reports,
    commands,
    problems,
    starting: findStarting(pass, submitted, (tags) => findEvacuation(tags) !== undefined),
    startingRepair: findStarting(pass, submitted, hasLiveRepair),
    master: ssconf.masterNode,
  });
  for (const { node, step } of decisions) if (step?.kind === 'command') watch.command(ssconf, node, step);
  const incidents = decisions.flatMap((decision) => decision.incidents);
  // An incident that has ended gets no more jobs. To find them, luxid has to return all jobs, so this is done once.
  const endedJobs = (incident: Pick<Incident, 'uuid' | 'status'>): readonly number[] | undefined =>
    before.find(({ uuid, status }) => uuid === incident.uuid && status === incident.status && isEnded(status))
      ?.jobs;
  const ids = incidents.flatMap((incident) => (endedJobs(incident) === undefined ? [incident.uuid] : []));
  const options = luxiOptions(socket, TIMEOUT_MS);
  const submit = async (call: LuxiCall) => {
    const refused: string[] = [];
    for (const { node, step } of decisions)
      if (step?.kind === 'tag') refused.push(...(await submitStep(call, env, node, step, submitted)));
    return { refused, jobs: await queryJobsByReason(call, ids) };
  };
  const needsLuxid = ids.length > 0 || decisions.some(({ step }) => step?.kind === 'tag');
  const answer = needsLuxid ? await withLuxi(env, options, submit) : undefined;
  const { refused, jobs } = answer?.kind === 'ok' ? answer.value : { refused: [], jobs: undefined };
  // A node that has just failed may not have answered. That is no problem of its scripts.
  const asked = [...problems].filter(([node]) => pass.living.includes(node));
  const scripts = asked.flatMap(([node, texts]) => texts.map((text) => `${node}: ${text}`));
  return {
    incidents: incidents.map((incident) => ({
      ...incident,
      jobs: endedJobs(incident) ?? jobs?.get(incident.uuid) ?? [],
    })),
    reasons: [
      ...[...findProblems(decisions), ...refused].map((text) => ({ code: 'GNH420', text }) as const),
      ...scripts.map((text) => ({ code: 'GNH421', text }) as const),
    ],
  };
}

/** Submits the job of a step, unless the last one may still help. Returns what went wrong. */
async function submitStep(
  call: LuxiCall,
  env: Env,
  node: string,
  step: TagStep,
  submitted: IncidentJobs,
): Promise<readonly string[]> {
  const nowMs = env.clock.now();
  const last = submitted.get(node);
  const isRepeated = last?.step.outcome === step.outcome && last.step.uuids.join() === step.uuids.join();
  if (isRepeated && Math.abs(nowMs - last.atMs) < AGAIN_MS) return [];
  try {
    const job = await submitJob(call, await buildOpcodes(call, node, step, nowMs));
    submitted.set(node, { step, job, atMs: nowMs });
    const { outcome, uuids, text } = step;
    appendEvents(env, 'maintd', [{ event: 'incident', node, uuids, outcome, job, text }]);
    return isRepeated
      ? [
          `${node}: job ${last.job} for its fault did not succeed, and was submitted again. See: gnt-job info ${last.job}`,
        ]
      : [];
  } catch (error) {
    if (!(error instanceof LuxiError) || error.failure.kind !== 'rejected') throw error;
    return [`${node}: ${error.message}`];
  }
}

async function buildOpcodes(
  call: LuxiCall,
  name: string,
  { uuids, text, set, remove, flag }: TagStep,
  nowMs: number,
): Promise<readonly Opcode[]> {
  const why: JobReason = { source: 'gnt-ha:incident', text, nowMs };
  const target = { kind: 'node', name } as const;
  const ops = [
    ...(flag === 'drained' ? [await prepareDrain(call, name, why)] : []),
    ...(flag === 'offline' ? [offlineNode(name, { autoPromote: false }, why)] : []),
    // New tags first: a reaction must not be forgotten if Ganeti stops in between.
    ...(set.length > 0 ? [setTags(target, set, why)] : []),
    ...(remove.length > 0 ? [removeTags(target, remove, why)] : []),
  ];
  return uuids.reduce(withReasonElement, ops);
}
