// Checks a node that has rejoined, sets it online, and brings its instances back.

import { forgetUnchanged } from '../cluster/changes.ts';
import { checkNode } from '../cluster/luxid.ts';
import { askMasterOf } from '../cluster/peers.ts';
import type { Snapshot } from '../cluster/rules/snapshot.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import { MAINTENANCE_LOCK } from '../env/paths.ts';
import { operatorName } from '../env/process.ts';
import { waitForJobs } from '../ganeti/job-wait.ts';
import { queryJobOutcomes } from '../ganeti/jobs.ts';
import { findLeftoverVolumes } from '../ganeti/leftover-volumes.ts';
import { type LuxiCall, luxiOptions, withLuxi } from '../ganeti/luxi.ts';
import { resolveName } from '../ganeti/names.ts';
import type { GanetiNode } from '../ganeti/queries.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { inspect } from '../health/inspect.ts';
import { submitReadmit } from '../nodes/members.ts';
import { findReadmitObjections, type ReadmitObjection } from '../nodes/rules/readmit.ts';
import { observeSituation } from '../permissions/guard.ts';
import { openEventLog } from '../state/event-log.ts';
import { withLock, withPassLock } from '../state/lock.ts';
import { awaitBoot, type BootState, observeBootState, toBootState } from './booting.ts';
import { bringBack } from './bring-back.ts';
import { observeReturn } from './return.ts';
import { type MaintenanceCall, withMaster } from './steps.ts';

export interface ReadmitOptions {
  /** As typed by the user. */
  readonly node: string;
  readonly dryRun: boolean;
  readonly bringBack?: boolean;
  readonly removeOldVolumes?: boolean;
}

const CONNECT_TIMEOUT_MS = 2_000;

const REQUEST_TIMEOUT_MS = 10_000;

const LOCK_WAIT_MS = 15_000;

/** The job takes some seconds, or longer if it waits for the lock of another job. */
const POLL_MS = 500;

const JOB_TIMEOUT_MS = 180_000;

/**
 * Checks the node and sets it online if there is no objection. Returns whether the node is online, and all that
 * the options ask for is done. After a dry run: whether it would be.
 */
export async function readmit(env: Env, options: ReadmitOptions, io: CommandIo): Promise<boolean> {
  const work = async (): Promise<boolean> => {
    const first = await tryReadmit(env, { ...options, mayWait: !options.dryRun }, io);
    return first === 'waited' ? (await tryReadmit(env, { ...options, mayWait: false }, io)) === true : first;
  };
  if (!hasMoreToDo(options)) return await work();
  const isDone = await withLock(env, MAINTENANCE_LOCK, 0, work, true);
  if (isDone === undefined) io.warn('Nothing was done: another gnt-ha moves instances on this host.\n');
  return isDone === true;
}

function hasMoreToDo({ bringBack, removeOldVolumes }: ReadmitOptions): boolean {
  return bringBack === true || removeOldVolumes === true;
}

/** What the earlier steps of a command will have done to the node. */
type EarlierChange = Partial<Pick<GanetiNode, 'offline' | 'tags'>>;

/**
 * Returns what would stop `readmit` from setting the node online, each with its remedy. Changes and prints nothing.
 * If the cluster cannot be observed, that is the only objection.
 */
export async function queryReadmitObjections(
  session: MaintenanceCall,
  name: string,
  change: EarlierChange = {},
): Promise<readonly string[]> {
  const inspected = await inspect(session.env);
  if (inspected.kind === 'no-cluster') return [inspected.text];
  const { snapshot } = inspected.inspection;
  const { ssconf, ganeti } = snapshot;
  if (ganeti === undefined) return ['luxid does not answer. See: gnt-cluster master-ping'];
  const check = await withMaster(session, (call) => checkNode(call, session.env, ssconf, name));
  if (check.kind === 'failed') return [check.message];
  const nodes = ganeti.nodes.map((node) => (node.name === name ? { ...node, ...change } : node));
  const changed = { ...snapshot, ganeti: { ...ganeti, nodes }, checks: [check.value] };
  return findReadmitObjections(name, changed).map(({ text, remedy }) => `${text}. ${remedy}`);
}

/** For a command whose last step sets the node online. Fails with the objections that this step would have. */
export async function checkReadmitAhead(
  session: MaintenanceCall,
  name: string,
  change: EarlierChange,
): Promise<Attempt> {
  const texts = await queryReadmitObjections(session, name, change);
  return texts.length === 0 ? DONE : failure(`${name} could not be set online: ${texts.join('\n')}`);
}

interface Try extends ReadmitOptions {
  readonly mayWait: boolean;
}

/** `waited`: the node was booting, so all that was observed is old. */
type ReadmitResult = boolean | 'waited';

/**
 * The checks would take a node that still boots for a broken one, and give wrong advice. Returns whether it has waited.
 * `seen`: what the caller has just observed.
 */
export async function awaitNode(
  env: Env,
  ssconf: Ssconf,
  node: string,
  io: CommandIo,
  seen?: BootState,
): Promise<boolean> {
  const observe = (): Promise<BootState> => observeBootState(env, ssconf, node);
  return await awaitBoot({ env, io }, { ssconf, node, first: seen ?? (await observe()) }, observe);
}

async function tryReadmit(env: Env, options: Try, io: CommandIo): Promise<ReadmitResult> {
  const inspected = await inspect(env);
  if (inspected.kind === 'no-cluster') {
    io.warn(`${inspected.text} Nothing was done.\n`);
    return false;
  }
  const { snapshot, gaps } = inspected.inspection;
  const { ssconf, ganeti } = snapshot;
  const name = resolveName(options.node, ssconf.nodeList);
  if (name === undefined) {
    io.warn(
      `The node name "${options.node}" is unknown or ambiguous. Nothing was done. See: gnt-node list\n`,
    );
    return false;
  }
  const node = ganeti?.nodes.find((entry) => entry.name === name);
  if (node === undefined) {
    const why = snapshot.onMaster
      ? (gaps[0] ?? `luxid does not know ${name}. Run: gnt-cluster redist-conf`)
      : `Run this on the Ganeti master, ${ssconf.masterNode}.`;
    io.warn(`Not set online: ${name}. ${why}\n`);
    return false;
  }
  const { bringBack: bringsBack = false, removeOldVolumes: removesVolumes = false } = options;
  // The master may have set it online by itself, or an earlier call was interrupted.
  if (node.offline || !hasMoreToDo(options)) {
    const online = await setOnline(env, snapshot, node, options, io);
    if (online !== true || !hasMoreToDo(options)) return online;
  } else if (options.mayWait) await awaitNode(env, ssconf, name, io);
  const session = {
    ...options,
    env,
    io,
    operator: operatorName(env),
    node: name,
    bringsBack,
    removesVolumes,
  };
  return await bringBack(session);
}

async function setOnline(
  env: Env,
  snapshot: Snapshot,
  node: GanetiNode,
  options: Try,
  io: CommandIo,
): Promise<ReadmitResult> {
  const luxi = luxiOptions(REQUEST_TIMEOUT_MS, CONNECT_TIMEOUT_MS);
  const result = await withLuxi(env, luxi, (call) => checkAndSubmit(env, call, snapshot, node, options, io));
  if (result.kind === 'ok') return result.value;
  io.warn(`luxid cannot be used here (${result.error.message}). Not set online: ${node.name}.\n`);
  return false;
}

async function checkAndSubmit(
  env: Env,
  call: LuxiCall,
  snapshot: Snapshot,
  node: GanetiNode,
  options: Try,
  io: CommandIo,
): Promise<ReadmitResult> {
  const { ssconf } = snapshot;
  const { name } = node;
  const { dryRun, removeOldVolumes, mayWait } = options;
  const check = await checkNode(call, env, ssconf, name);
  const readiness = toBootState(snapshot.cluster, name, check.daemons.kind === 'answered' && check.confd);
  if (mayWait && node.offline && (await awaitNode(env, ssconf, name, io, readiness))) return 'waited';
  const own = findReadmitObjections(name, { ...snapshot, checks: [check] });
  const objections =
    own.length === 0 && hasMoreToDo(options) ? await checkReturnAhead(env, call, ssconf, name) : own;
  for (const { text, remedy } of objections) io.warn(`${text}. ${remedy}\n`);
  if (objections.length > 0) {
    io.warn(`Not set online: ${name}.\n`);
    return false;
  }
  const running = check.daemons.kind === 'answered' ? check.daemons.running : [];
  const unknownInstances = running.filter((instance) => !check.primaries.has(instance));
  if (unknownInstances.length > 0)
    io.warn(`${name} also runs ${unknownInstances.join(', ')}, which Ganeti does not know.\n`);
  io.print(
    `${name} is a member, its daemons answer, its clock is right, and it runs no instance of another node.\n`,
  );
  if (removeOldVolumes !== true) await reportLeftoverVolumes(env, name, ssconf, io);
  if (dryRun) {
    io.print(`It would be set online, and the configuration would be sent to all nodes. Nothing was done.\n`);
    return true;
  }
  return await submitAndWait(env, call, ssconf, node, io);
}

/** Returns what would stop the steps for the instances, once the node is online. Throws LuxiError. */
async function checkReturnAhead(
  env: Env,
  call: LuxiCall,
  ssconf: Ssconf,
  node: string,
): Promise<readonly ReadmitObjection[]> {
  const { refusal } = await observeReturn(call, { env, operator: operatorName(env) }, ssconf, node);
  return refusal === undefined
    ? []
    : [{ text: refusal, remedy: `To only set it online: gnt-ha readmit ${node}` }];
}

/** Only reports old volumes, and the node is set online anyway. A person must decide whether to delete them. */
async function reportLeftoverVolumes(
  env: Env,
  name: string,
  { primaryIps }: Ssconf,
  io: CommandIo,
): Promise<void> {
  const search = await findLeftoverVolumes(env, name, primaryIps.get(name) ?? '');
  if (search.kind === 'failed') {
    io.warn(`Whether instances left volumes on ${name} is not known: ${search.message}\n`);
    return;
  }
  if (search.leftover.length === 0) return;
  const instances = search.leftover.map(({ instance }) => instance).join(', ');
  const volumes = search.leftover.flatMap((entry) => entry.volumes).join(' ');
  io.warn(
    `${name} still has volumes of instances that moved away: ${instances}. Until they are removed, ${name} cannot get new mirrors of these instances. To remove those whose data has two other copies: gnt-ha readmit --remove-old-volumes ${name}. If you need none of this old data, run: ssh ${name} lvremove -f ${volumes}\n`,
  );
}

async function submitAndWait(
  env: Env,
  call: LuxiCall,
  ssconf: Ssconf,
  node: GanetiNode,
  io: CommandIo,
): Promise<boolean> {
  const eventLog = openEventLog(env, 'readmit');
  const answer = await withPassLock(env, LOCK_WAIT_MS, async () => {
    const situation = await observeSituation(env, 'person');
    const from = { call, situation, eventLog, source: 'gnt-ha', nowMs: env.clock.now() };
    return await submitReadmit(from, node, `requested by ${operatorName(env)}`);
  });
  if (answer?.kind !== 'submitted') {
    io.warn(
      `Not set online: ${node.name}: ${answer?.text ?? 'another pass of the agents still runs'}. Try again.\n`,
    );
    return false;
  }
  const { job } = answer;
  io.print(`Job ${job} sets it online...\n`);
  if (!(await awaitSuccess(env, call, { job, node }, io))) return false;
  const namedMaster = await askMasterOf(env, ssconf, { node: node.name });
  if (namedMaster !== ssconf.masterNode) {
    io.warn(
      `${node.name} is online, but still names ${namedMaster ?? 'no node'} as master. Run: gnt-cluster redist-conf\n`,
    );
    return false;
  }
  io.print(`${node.name} is online again.\n`);
  return true;
}

/** Waits for the job that sets the node online. Prints why, if it does not succeed in time. */
async function awaitSuccess(
  env: Env,
  call: LuxiCall,
  { job, node }: { readonly job: number; readonly node: GanetiNode },
  io: CommandIo,
): Promise<boolean> {
  const wait = { until: 'all', pollMs: POLL_MS, timeoutMs: JOB_TIMEOUT_MS } as const;
  const outcomes = await waitForJobs(env.clock, (open) => queryJobOutcomes(call, open), [job], wait);
  const outcome = outcomes.get(job);
  forgetUnchanged(env);
  switch (outcome?.kind) {
    case 'success':
      return true;
    case 'unfinished':
      io.warn(
        `The job has not ended after ${JOB_TIMEOUT_MS / 1000} s, and still runs. See: gnt-job info ${job}\n`,
      );
      return false;
    default: {
      const why = outcome?.kind === 'failed' ? outcome.error : 'Ganeti no longer knows it';
      io.warn(
        `The job failed: ${why}. See: gnt-job info ${job}. If only the certificates do not match: gnt-node add --readd ${node.name}\n`,
      );
      return false;
    }
  }
}
