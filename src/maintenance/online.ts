// Checks a node that has rejoined, and sets it online in Ganeti.

import { queryRejoinedNodeHealth } from '../cluster/luxid.ts';
import { invalidateNodePassCache } from '../cluster/node-pass-cache.ts';
import { askNodeWhoIsMaster } from '../cluster/peers.ts';
import { observePermissionContext } from '../cluster/permission-context.ts';
import type { RejoinedNodeHealthReport } from '../cluster/rules/snapshot.ts';
import { type Attempt, DONE, type Failure, failure, type Result } from '../env/attempt.ts';
import { formatTruncatedList } from '../env/format.ts';
import { quoteWord, shell } from '../env/quote.ts';
import { queryJobs, UNFINISHED_JOBS_SELECTOR } from '../ganeti/job.ts';
import { findLeftoverVolumes } from '../ganeti/leftover-volumes.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import type { GanetiNode } from '../ganeti/queries.ts';
import { inspectCluster } from '../health/inspect.ts';
import { submitSetOnlineJob } from '../nodes/members.ts';
import { isLoggedJob, listPendingJobs } from '../nodes/rules/jobs.ts';
import { findReadmitObjections } from '../nodes/rules/readmit.ts';
import { isObserveOnly } from '../permissions/rules/observe-only.ts';
import { advise, formatRemedyForTerminal, formatWithRemedy } from '../problems/remedy.ts';
import { openEventLog } from '../state/event-log.ts';
import { withNodePassLock } from '../state/lock.ts';
import { WAS_DRAINED_TAG } from '../state/maintenance-tags.ts';
import {
  applyChangeThroughLuxid,
  type NodeMaintenanceSession,
  queryNode,
  waitForAnyJobToEnd,
  withLocalLuxid,
} from './session.ts';

/** Overrides of a node's fields, for asking "could the node be set online if it had these values?". */
type EarlierChange = Partial<Pick<GanetiNode, 'offline' | 'tags'>>;

/** A node that has passed the readmission checks. */
interface CheckedNode {
  readonly entry: GanetiNode;
  readonly check: RejoinedNodeHealthReport;
}

/**
 * Checks whether the node could be set online, without changing or printing anything. A failure lists all
 * objections, each with its remedy.
 */
export async function checkNodeCanBeReadmitted(
  session: NodeMaintenanceSession,
  change: EarlierChange = {},
): Promise<Result<CheckedNode>> {
  const { env, node } = session;
  const refuse = (why: string): Failure => failure(`${node} cannot be set online: ${why}`);

  const inspected = await inspectCluster(env);
  if (inspected.kind === 'no-cluster') return refuse(inspected.text);

  const { snapshot, gaps } = inspected.value;
  const { ssconf, ganeti } = snapshot;
  const entry = ganeti?.nodes.find(({ name }) => name === node);
  if (ganeti === undefined || entry === undefined) {
    return refuse(
      gaps[0] ?? formatWithRemedy('luxid does not know it', advise('Run', 'gnt-cluster redist-conf')),
    );
  }

  const check = await withLocalLuxid(session, (call) => queryRejoinedNodeHealth(call, env, ssconf, node));
  if (check.kind === 'failed') return refuse(check.message);

  const nodes = ganeti.nodes.map((other) => (other === entry ? { ...entry, ...change } : other));
  const changed = { ...snapshot, ganeti: { ...ganeti, nodes }, checks: [check.value] };
  const objections = findReadmitObjections(node, changed).map(({ text, remedy }) =>
    formatWithRemedy(text, remedy),
  );
  if (objections.length > 0) return refuse(objections.join('\n'));

  return { kind: 'ok', value: { entry, check: check.value } };
}

/** Sets the node online if it passes the readmission checks, and waits for the job. */
export async function setNodeOnline(session: NodeMaintenanceSession): Promise<Attempt> {
  const { io, node, options } = session;

  // In a dry run, ignore the node's tags, because a real run would have removed its incident tags by now.
  const result = await checkNodeCanBeReadmitted(session, options.dryRun ? { tags: [] } : {});
  if (result.kind === 'failed') return await acceptIfOnline(session, result);
  const checked = result.value;

  const { daemons, primaries } = checked.check;
  const unknown = daemons.kind === 'answered' ? daemons.running.filter((name) => !primaries.has(name)) : [];
  if (unknown.length > 0) io.warn(`${node} also runs ${unknown.join(', ')}, which Ganeti does not know.\n`);
  io.print(
    `${node} is a member, its daemons answer, its clock is right, and it runs no instance of another node.\n`,
  );
  if (!options.removeOldVolumes) await reportLeftoverVolumes(session);
  reportStayedInstances(session, checked.check);

  if (checked.entry.tags.includes(WAS_DRAINED_TAG)) {
    const undrain = advise('To undo that afterwards', shell`gnt-node modify --drained=no ${node}`);
    io.print(`${formatWithRemedy(`${node} was drained by hand, and returns drained`, undrain)}\n`);
  }

  if (options.dryRun) {
    io.print('It would be set online, and the configuration would be sent to all nodes. Nothing was done.\n');
    return DONE;
  }
  return await applyChangeThroughLuxid(session, (call) => submitAndWait(call, session, checked.entry));
}

/** Returns success instead of `refusal` if the node agent has set the node online in the meantime. */
async function acceptIfOnline(session: NodeMaintenanceSession, refusal: Failure): Promise<Attempt> {
  const entry = await queryNode(session);
  if (entry.value?.offline !== false) return refusal;

  session.io.print(`${session.node} is online again.\n`);
  return DONE;
}

/** Lists the instances whose primary node is still this node, and says how they start. */
function reportStayedInstances(
  { io, ssconf, node }: NodeMaintenanceSession,
  { primaries }: RejoinedNodeHealthReport,
): void {
  const stayed = [...primaries.keys()].filter((instance) => primaries.get(instance) === node);
  if (stayed.length === 0) return;

  const next = isObserveOnly(ssconf.clusterTags)
    ? formatRemedyForTerminal(
        advise('In observe mode, start each one afterwards with', 'gnt-ha repair INSTANCE'),
      )
    : 'Once it is online, those that should run can start.';
  io.print(`Instances that stayed on it: ${formatTruncatedList(stayed)}. ${next}\n`);
}

/**
 * Warns about old volumes on the node. They do not block the readmission, and only an administrator deletes
 * them.
 */
async function reportLeftoverVolumes({ env, io, ssconf, node }: NodeMaintenanceSession): Promise<void> {
  const search = await findLeftoverVolumes(env, node, ssconf.primaryIps.get(node) ?? '');
  if (search.kind === 'failed') {
    io.warn(`Whether instances left volumes on ${node} is not known: ${search.message}\n`);
    return;
  }
  if (search.value.length === 0) return;

  const instances = search.value.map(({ instance }) => instance).join(', ');
  const volumes = search.value.flatMap((entry) => entry.volumes).map(quoteWord);
  const text = `${node} still has volumes of instances that moved away: ${instances}. Until they are removed, ${node} cannot get new mirrors of these instances.`;
  const remedy = [
    ...advise(
      'To remove those whose data has two other copies',
      shell`gnt-ha readmit --remove-old-volumes ${node}`,
    ),
    ...advise('If you need none of this old data, run', shell`ssh ${node} lvremove -f ${volumes}`),
  ];
  io.warn(`${formatWithRemedy(text, remedy)}\n`);
}

const LOCK_WAIT_MS = 15_000;

/** How long to wait for the readmission job. It takes some seconds, or longer if it waits for a lock. */
const JOB_TIMEOUT_MS = 180_000;

/** Submits the job that sets the node online, or returns the job with which the node agent is doing that. */
async function submitUnlessUnderWay(
  call: LuxiCall,
  { env, operator, ssconf, node }: NodeMaintenanceSession,
  entry: GanetiNode,
): ReturnType<typeof submitSetOnlineJob> {
  const eventLog = openEventLog(env, 'readmit');
  const own = listPendingJobs(eventLog.entries()).findLast(
    (job) => job.what === 'readmit' && job.node === node,
  );
  if (own !== undefined) {
    const unfinished = await queryJobs(call, UNFINISHED_JOBS_SELECTOR);
    if (unfinished.some((job) => isLoggedJob(job, own))) return { kind: 'submitted', job: own.job };
  }

  const permissionContext = await observePermissionContext(env, 'person');
  const submitter = {
    env,
    ssconf,
    call,
    permissionContext,
    eventLog,
    source: 'gnt-ha',
    nowMs: env.clock.now(),
  };
  return await submitSetOnlineJob(submitter, entry, `requested by ${operator}`);
}

async function submitAndWait(
  call: LuxiCall,
  session: NodeMaintenanceSession,
  entry: GanetiNode,
): Promise<Attempt> {
  const { env, io, ssconf, node } = session;
  const answer = await withNodePassLock(env, LOCK_WAIT_MS, () => submitUnlessUnderWay(call, session, entry));
  if (answer?.kind !== 'submitted') {
    return failure(`${node} was not set online: ${answer?.text ?? 'the agents are busy'}. Try again.`);
  }

  const { job } = answer;
  io.print(`Job ${job} sets it online...\n`);
  const results = await waitForAnyJobToEnd(call, env, [job], JOB_TIMEOUT_MS);
  invalidateNodePassCache(env);

  const ended = results.get(job);
  const see = advise('See', shell`gnt-job info ${job}`);
  if (ended === undefined) {
    return failure(
      formatWithRemedy(`The job has not ended after ${JOB_TIMEOUT_MS / 1000} s, and still runs`, see),
    );
  }
  if (ended.kind === 'failed') {
    const readd = advise('If only the certificates do not match', shell`gnt-node add --readd ${node}`);
    return failure(formatWithRemedy(`The job failed: ${ended.message}`, [...see, ...readd]));
  }

  const named = (await askNodeWhoIsMaster(env, ssconf, { node })) ?? 'no node';
  if (named !== ssconf.masterNode) {
    return failure(
      formatWithRemedy(
        `${node} is online, but still names ${named} as master`,
        advise('Run', 'gnt-cluster redist-conf'),
      ),
    );
  }

  io.print(`${node} is online again.\n`);
  return DONE;
}
