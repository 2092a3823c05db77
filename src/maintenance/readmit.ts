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
import { type LuxiCall, withLuxi } from '../ganeti/luxi.ts';
import { resolveName } from '../ganeti/names.ts';
import type { GanetiNode } from '../ganeti/queries.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { inspect } from '../health/inspect.ts';
import { submitReadmit } from '../nodes/members.ts';
import { findReadmitObjections } from '../nodes/rules/readmit.ts';
import { observeSituation } from '../permissions/guard.ts';
import { openEventLog } from '../state/event-log.ts';
import { withLock, withPassLock } from '../state/lock.ts';
import { awaitNode, toBootState } from './booting.ts';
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

const LUXI_TIMEOUT = { requestMs: 10_000, connectMs: 2_000 };

const LOCK_WAIT_MS = 15_000;

/** The job takes some seconds, or longer if it waits for the lock of another job. */
const POLL_MS = 500;

const JOB_TIMEOUT_MS = 180_000;

/**
 * Checks the node and sets it online if there is no objection. Returns whether the node is online, and all that
 * the options ask for is done. After a dry run: whether it would be.
 */
export async function readmit(env: Env, options: ReadmitOptions, io: CommandIo): Promise<boolean> {
  const session = { ...options, env, io, operator: operatorName(env) };
  const work = async (): Promise<boolean> => {
    const first = await tryReadmit({ ...session, mayWait: !options.dryRun });
    return first === 'waited' ? (await tryReadmit({ ...session, mayWait: false })) === true : first;
  };
  if (!hasMoreToDo(options)) return await work();
  const isDone = await withLock(env, MAINTENANCE_LOCK, 0, work, true);
  if (isDone === undefined) refuse(session, 'Nothing was done: another gnt-ha moves instances on this host.');
  return isDone === true;
}

/** Prints why the node is not online, and returns the result of the command. */
function refuse({ io }: Pick<Try, 'io'>, text: string): false {
  io.warn(`${text}\n`);
  return false;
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

interface Try extends ReadmitOptions, MaintenanceCall {
  readonly io: CommandIo;
  readonly mayWait: boolean;
}

/** `waited`: the node was booting, so all that was observed is old. */
type ReadmitResult = boolean | 'waited';

async function tryReadmit(session: Try): Promise<ReadmitResult> {
  const { env, node: typed } = session;
  const inspected = await inspect(env);
  if (inspected.kind === 'no-cluster') return refuse(session, `${inspected.text} Nothing was done.`);
  const { snapshot, gaps } = inspected.inspection;
  const { ssconf, ganeti } = snapshot;
  const name = resolveName(typed, ssconf.nodeList);
  if (name === undefined) {
    const text = `The node name "${typed}" is unknown or ambiguous. Nothing was done. See: gnt-node list`;
    return refuse(session, text);
  }
  const node = ganeti?.nodes.find((entry) => entry.name === name);
  if (node === undefined) {
    const why = snapshot.onMaster
      ? (gaps[0] ?? `luxid does not know ${name}. Run: gnt-cluster redist-conf`)
      : `Run this on the Ganeti master, ${ssconf.masterNode}.`;
    return refuse(session, `Not set online: ${name}. ${why}`);
  }
  // The master may have set it online by itself, or an earlier call was interrupted.
  if (node.offline || !hasMoreToDo(session)) {
    const online = await withLuxi(env, LUXI_TIMEOUT, (call) => checkAndSubmit(call, session, snapshot, node));
    if (online.kind === 'failed')
      return refuse(session, `luxid cannot be used here (${online.message}). Not set online: ${name}.`);
    if (online.value !== true || !hasMoreToDo(session)) return online.value;
  } else if (session.mayWait) await awaitNode(session, ssconf, name);
  const { bringBack: bringsBack = false, removeOldVolumes: removesVolumes = false } = session;
  return await bringBack({ ...session, node: name, bringsBack, removesVolumes });
}

async function checkAndSubmit(
  call: LuxiCall,
  session: Try,
  snapshot: Snapshot,
  node: GanetiNode,
): Promise<ReadmitResult> {
  const { ssconf } = snapshot;
  const { name } = node;
  const { env, io, dryRun, removeOldVolumes, mayWait } = session;
  const check = await checkNode(call, env, ssconf, name);
  const readiness = toBootState(snapshot.cluster, name, check.daemons.kind === 'answered' && check.confd);
  if (mayWait && node.offline && (await awaitNode(session, ssconf, name, readiness))) return 'waited';
  const objections = [...findReadmitObjections(name, { ...snapshot, checks: [check] })];
  if (objections.length === 0 && hasMoreToDo(session)) {
    // This would stop the steps for the instances, once the node is online.
    const { refusal: text } = await observeReturn(call, session, ssconf, name);
    if (text !== undefined)
      objections.push({ text, remedy: `To only set it online: gnt-ha readmit ${name}` });
  }
  for (const { text, remedy } of objections) io.warn(`${text}. ${remedy}\n`);
  if (objections.length > 0) return refuse(session, `Not set online: ${name}.`);
  const running = check.daemons.kind === 'answered' ? check.daemons.running : [];
  const unknownInstances = running.filter((instance) => !check.primaries.has(instance));
  if (unknownInstances.length > 0)
    io.warn(`${name} also runs ${unknownInstances.join(', ')}, which Ganeti does not know.\n`);
  io.print(
    `${name} is a member, its daemons answer, its clock is right, and it runs no instance of another node.\n`,
  );
  if (removeOldVolumes !== true) await reportLeftoverVolumes(session, ssconf, name);
  if (dryRun) {
    io.print(`It would be set online, and the configuration would be sent to all nodes. Nothing was done.\n`);
    return true;
  }
  return await submitAndWait(call, session, ssconf, node);
}

/** Only reports old volumes, and the node is set online anyway. A person must decide whether to delete them. */
async function reportLeftoverVolumes({ env, io }: Try, { primaryIps }: Ssconf, name: string): Promise<void> {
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
  call: LuxiCall,
  session: Try,
  ssconf: Ssconf,
  node: GanetiNode,
): Promise<boolean> {
  const { env, io, operator } = session;
  const { name } = node;
  const eventLog = openEventLog(env, 'readmit');
  const answer = await withPassLock(env, LOCK_WAIT_MS, async () => {
    const situation = await observeSituation(env, 'person');
    const from = { call, situation, eventLog, source: 'gnt-ha', nowMs: env.clock.now() };
    return await submitReadmit(from, node, `requested by ${operator}`);
  });
  if (answer?.kind !== 'submitted') {
    const why = answer?.text ?? 'another pass of the agents still runs';
    return refuse(session, `Not set online: ${name}: ${why}. Try again.`);
  }
  io.print(`Job ${answer.job} sets it online...\n`);
  const ended = await awaitSuccess(call, env, answer.job, name);
  if (ended.kind === 'failed') return refuse(session, ended.message);
  const named = await askMasterOf(env, ssconf, { node: name });
  if (named !== ssconf.masterNode) {
    const text = `${name} is online, but still names ${named ?? 'no node'} as master.`;
    return refuse(session, `${text} Run: gnt-cluster redist-conf`);
  }
  io.print(`${name} is online again.\n`);
  return true;
}

/** Waits for the job that sets the node online. Fails if it does not succeed in time. */
async function awaitSuccess(call: LuxiCall, env: Env, job: number, node: string): Promise<Attempt> {
  const wait = { until: 'all', pollMs: POLL_MS, timeoutMs: JOB_TIMEOUT_MS } as const;
  const outcomes = await waitForJobs(env.clock, (open) => queryJobOutcomes(call, open), [job], wait);
  const outcome = outcomes.get(job);
  forgetUnchanged(env);
  if (outcome?.kind === 'success') return DONE;
  const see = `See: gnt-job info ${job}`;
  if (outcome?.kind === 'unfinished')
    return failure(`The job has not ended after ${JOB_TIMEOUT_MS / 1000} s, and still runs. ${see}`);
  const why = outcome?.kind === 'failed' ? outcome.error : 'Ganeti no longer knows it';
  return failure(
    `The job failed: ${why}. ${see}. If only the certificates do not match: gnt-node add --readd ${node}`,
  );
}
