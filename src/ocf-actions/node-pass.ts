// The node pass: the check of this node and the cluster that `ganeti-node` runs on every node in start,
// monitor and notify. On the master it also handles failed and rejoined nodes.

import {
  cacheIdleNodePassResult,
  invalidateNodePassCache,
  readMembershipAndCibFingerprints,
} from '../cluster/node-pass-cache.ts';
import { observeClusterForAgent } from '../cluster/observe.ts';
import {
  findUnwritableDirectory,
  hasLostPrimaryNetwork,
  isOfferOpen,
  readHostFaultAttribute,
} from '../cluster/rules/host-fault-attributes.ts';
import { findNode } from '../cluster/rules/node.ts';
import { readNodeStateNeededToMarkOffline } from '../cluster/rules/pass-settings.ts';
import { findFencingModeMismatch } from '../cluster/rules/protection.ts';
import { type ClusterSnapshot, findNodeState, findNodesWithState } from '../cluster/rules/snapshot.ts';
import { findMasterSuccessors } from '../cluster/rules/successors.ts';
import { findOwnName, isOnRemoteNode } from '../cluster/self.ts';
import { isConnected } from '../drbd/rules/device.ts';
import type { Env } from '../env/env.ts';
import { errorMessageOf, errorStackOf } from '../env/format.ts';
import {
  FAILED_MASTER_START_FILE,
  LAST_MASTER_FAILOVER_FILE,
  MASTER_IP_MISSING_FILE,
  MASTER_STARTED_MARKER_FILE,
  MASTER_STEPPED_DOWN_FILE,
  OWN_NODE_MARKED_OFFLINE_FILE,
} from '../env/paths.ts';
import { shortenUdpTimeoutForFencedHosts } from '../env/process.ts';
import { isSameNode, resolveName } from '../ganeti/names.ts';
import { readSsconf, type Ssconf, type SsconfResult } from '../ganeti/ssconf.ts';
import { type BrokenDaemon, findBrokenDaemon, findLastingFault } from '../handover/probe-faults.ts';
import { ensureGanetiDefaultsBlock } from '../master/defaults.ts';
import {
  followPacemakersMaster,
  followUnknownSuccessor,
  updateYieldedToMasterAttribute,
} from '../master/follow.ts';
import { disableNoVotingMode, mayControlMasterDaemons, updateNoVotingMode } from '../master/no-voting.ts';
import { gatherRoleFactsAndDecide } from '../master/observe.ts';
import type { OwnNodeIdentity } from '../master/rules/role.ts';
import {
  decideRoleAndDaemonCleanup,
  type EffectiveMasterRole,
  type MasterDaemonCleanupPlan,
} from '../master/rules/stop.ts';
import { applyMasterStopAction } from '../master/stop-daemons.ts';
import { probeAndFenceMissingNodes } from '../nodes/missing.ts';
import { type NodePassReport, runNodePassOnMaster } from '../nodes/pass.ts';
import { switchOnFencedNodes } from '../nodes/power-on.ts';
import {
  checkCloneNotifyEnabled,
  checkForUnfencedLostMaster,
  checkLocalConfdAnswers,
  checkLocalNodeOffline,
  checkMasterHasSuccessor,
} from '../nodes/report.ts';
import { type Deadline, limitEnvToDeadline, startDeadline } from '../ocf/deadline.ts';
import { warnIfFailed } from '../ocf/log.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { MASTER_CANDIDATE_ATTRIBUTE } from '../pacemaker/attributes.ts';
import { queryResourcePlacement } from '../pacemaker/cib.ts';
import { readOwnPacemakerName } from '../pacemaker/corosync-conf.ts';
import { type ClusterStateAnswer, hasRemoteNodes } from '../pacemaker/crm-mon.ts';
import { readBootIdsBeforePowerCycle } from '../pacemaker/power-cycles.ts';
import { setLocalNodeAttribute } from '../permissions/records.ts';
import { isForbiddenByObserveMode } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { type HostFault, readProbedFault } from '../state/host-faults.ts';
import { isMasterRoleStarting, isOutdatedConfigAllowed, readMasterRoleRunState } from '../state/run-state.ts';
import { stopMasterWithoutQuorum } from './master-stop.ts';

interface PassOptions {
  readonly trigger: string;
  readonly notifiedFenced: readonly string[];
  /** How long to wait for the lock held by a concurrent node pass on this host, in milliseconds. */
  readonly passWaitMs: number;
  /** When the node pass must end. The default is shortly before the timeout of the OCF action. */
  readonly deadline?: Deadline;
  /** The local fault that keeps this node from working as master. Only a monitor checks for one. */
  readonly sickness?: HostFault | undefined;
}

/**
 * The context shared by the functions of the node pass: the OCF call, this node's identity, and the options.
 */
type NodePass = ActionContext & OwnNodeIdentity & PassOptions;

type PartReport = Pick<NodePassReport, 'reasons' | 'needsRecheck'>;

/**
 * Checks this node and the cluster, and on the master reacts to failed nodes. Returns the problems, most
 * urgent first. Never lets the node role fail, not even after an internal error. Such an error would occur on
 * all nodes, and `on-fail=fence` would fence them all.
 */
export async function runNodePass(context: ActionContext, options: PassOptions): Promise<readonly Problem[]> {
  const { env, call } = context;
  const deadline = options.deadline ?? startDeadline(env.clock, call.timeoutMs);
  const passWaitMs = Math.min(options.passWaitMs, deadline.remainingMs() / 2);

  try {
    const boundedContext = { ...context, env: limitEnvToDeadline(env, deadline) };
    const reasons = await runBoundedPass(boundedContext, { ...options, passWaitMs });
    if (deadline.remainingMs() > 0) return reasons;

    invalidateNodePassCache(env);
    return [describeTimeout(call.timeoutMs), ...reasons];
  } catch (error) {
    env.log('error', `GNH011 internal error in the pass of ${options.trigger}: ${errorStackOf(error)}`);
    invalidateNodePassCache(env);
    const text = `Internal error while checking the cluster (${errorMessageOf(error)}); this node makes no decisions.`;
    return [{ code: Reason.internalError, text }];
  }
}

/**
 * Returns the warning that the check of the cluster ran out of time, and that the next monitor will finish
 * it.
 */
function describeTimeout(timeoutMs: number): Problem {
  const text = `The check of the cluster did not end within the ${timeoutMs / 1000} s of this call; the next call does the rest.`;
  return { code: Reason.checksOutOfTime, text };
}

function describeUnusableSsconf(read: Exclude<SsconfResult, { kind: 'ok' }>): Problem {
  const fault = read.kind === 'missing' ? 'is missing' : `cannot be used (${read.message})`;
  return {
    code: read.kind === 'missing' ? Reason.noCluster : Reason.ssconfUnreadable,
    text: `${read.file} ${fault}; this node makes no decisions.`,
  };
}

/** Runs the node pass with an `Env` whose operations all end by the deadline of the pass. */
async function runBoundedPass(
  boundedContext: ActionContext,
  options: PassOptions,
): Promise<readonly Problem[]> {
  const { call } = boundedContext;
  const changeMarks = readMembershipAndCibFingerprints(boundedContext.env, options.trigger);
  const read = readSsconf(boundedContext.env.files);
  if (read.kind !== 'ok') return [describeUnusableSsconf(read)];

  // Shorten the timeouts for the nodes that have just been fenced, since they will not answer.
  const ssconf = read.value;
  const notified = options.notifiedFenced
    .map((name) => resolveName(name, ssconf.nodeList))
    .filter((node) => node !== undefined);
  const fencedIps = notified.map((node) => ssconf.primaryIps.get(node)).filter((ip) => ip !== undefined);
  const env = shortenUdpTimeoutForFencedHosts(boundedContext.env, fencedIps);

  const me = await findOwnName(env, call, ssconf.nodeList);
  if (me.kind === 'unknown') return [{ code: Reason.ownNameUnknown, text: me.text }];
  const pass = await catchUpWithMaster({ ...boundedContext, ...options, env, ssconf, me: me.value });

  // Disconnect DRBD from the fenced nodes in parallel with the node pass. Neither should wait for the other:
  // local guests stall until DRBD disconnects, and the fenced nodes' guests are down until the pass has run.
  const disconnecting = disconnectMirrors(env, ssconf, notified);
  if (isOnRemoteNode(env) && !ssconf.masterCandidates.includes(me.value)) {
    await disconnecting;
    return options.trigger === 'notify' ? [] : await runRemotePass(pass);
  }

  const [report] = await Promise.all([runFullPass(pass), disconnecting]);
  const { reasons, needsRecheck, cluster } = report;
  await yieldAndAnnounce(pass, cluster);

  // Disconnect DRBD from all fenced nodes, because a notification names only one of two that were fenced
  // together.
  if (notified.length > 0 && cluster !== undefined) {
    await disconnectMirrors(env, ssconf, [...findNodesWithState(cluster, 'fenced')]);
  }

  if (needsRecheck) {
    invalidateNodePassCache(env);
  } else {
    cacheIdleNodePassResult(env, changeMarks, reasons);
  }
  return reasons;
}

/**
 * Makes this node accept the current master if it may have missed a master failover. Returns `pass` with the
 * ssconf as it is afterwards.
 */
async function catchUpWithMaster(pass: NodePass): Promise<NodePass> {
  const { env, me, ssconf, trigger } = pass;
  if (trigger === 'notify' || readMasterRoleRunState(env) === 'started' || isMasterRoleStarting(env)) {
    return pass;
  }

  const isJoining = trigger === 'start';
  const mayBeOutdated =
    isJoining || ssconf.masterNode === me || env.files.stat(OWN_NODE_MARKED_OFFLINE_FILE).kind === 'file';
  if (!mayBeOutdated) {
    return pass;
  }

  await followPacemakersMaster(env, pass, isJoining ? 'join' : 'routine');
  return { ...pass, ssconf: readSsconf(env.files).value ?? ssconf };
}

/** Yields to a successor that this node would block, and announces in Pacemaker whether this node has yielded. */
async function yieldAndAnnounce(pass: NodePass, cluster: ClusterSnapshot | undefined): Promise<void> {
  const { env, me, trigger } = pass;
  let { ssconf } = pass;

  if (cluster !== undefined && trigger !== 'notify' && readMasterRoleRunState(env) !== 'started') {
    const hasYielded = await followUnknownSuccessor(env, pass, cluster);
    if (hasYielded) ssconf = readSsconf(env.files).value ?? ssconf;
  }

  await updateYieldedToMasterAttribute(env, { me, ssconf }, cluster && findNode(cluster, me).pacemaker);
}

/**
 * Updates the node attribute that reports a local fault, such as an unwritable disk. A faulty master also
 * hands its role over to a healthy node.
 */
async function handleSickness(
  pass: NodePass,
  status: EffectiveMasterRole,
  cluster: ClusterSnapshot | undefined,
  brokenDaemon: BrokenDaemon | undefined,
): Promise<PartReport> {
  const { env, me, trigger } = pass;
  if (cluster?.answer.kind !== 'ok') return { reasons: [], needsRecheck: false };

  const mayProbe = trigger === 'monitor' && pass.sickness === undefined && !isOnRemoteNode(env);
  const probed = mayProbe ? await findLastingFault(env, pass, cluster, brokenDaemon) : undefined;
  const sickness = pass.sickness ?? probed;

  const isMaster = status.kind === 'master';
  const isMarkedSick = readHostFaultAttribute(findNode(cluster, me).pacemaker) !== undefined;
  const hasOpenOffer = isMaster && cluster.states.some(({ pacemaker }) => isOfferOpen(pacemaker));
  const hasWork = sickness !== undefined || isMarkedSick || hasOpenOffer;
  if (!hasWork || trigger !== 'monitor') {
    return { reasons: [], needsRecheck: hasWork || readProbedFault(env) !== undefined };
  }

  const { reportHostFaultAndHandOverMaster } = await import('../handover/sick-master.ts');
  const problem = await reportHostFaultAndHandOverMaster({ ...pass, cluster, isMaster, sickness });
  return { reasons: [probed?.problem, problem].filter((found) => found !== undefined), needsRecheck: true };
}

/** Removes what keeps the master role from moving: a master without its primary network, or a failed start. */
async function prepareSuccession(pass: NodePass, cluster?: ClusterSnapshot): Promise<PartReport> {
  const { env, ssconf, trigger } = pass;
  if (cluster?.answer.kind !== 'ok') return { reasons: [], needsRecheck: false };

  const hasFailedStart = env.files.stat(FAILED_MASTER_START_FILE).kind === 'file';
  if (hasFailedStart && trigger === 'monitor') {
    const { retryFailedStart } = await import('../master/retry-start.ts');
    await retryFailedStart(pass, cluster);
  }

  const isMasterCutOff = hasLostPrimaryNetwork(findNode(cluster, ssconf.masterNode).pacemaker);
  if (isMasterCutOff && trigger === 'monitor') {
    const { fenceCutOffMaster } = await import('../handover/cut-off-master.ts');
    const problem = await fenceCutOffMaster(pass, cluster);
    if (problem !== undefined) return { reasons: [problem], needsRecheck: true };
  }

  return { reasons: [], needsRecheck: hasFailedStart || isMasterCutOff };
}

/** Checks the cluster, as the master or as an ordinary node, and then checks this node itself. */
async function runFullPass(pass: NodePass): Promise<NodePassReport> {
  const { ssconf, me } = pass;
  const role = await reconcileRole(pass);
  const status = role.master;
  const [outcome, brokenDaemon] = await Promise.all([
    runPassForRole(pass, role),
    pass.trigger === 'monitor' ? findBrokenDaemon(pass.env, pass) : undefined,
  ]);
  const cluster = outcome.cluster;

  // With /var/lib unwritable, the cluster tags in the local ssconf may be outdated. They configure fencing,
  // so this node must then neither fence other nodes nor warn about the fencing settings.
  const clusterForFencing = pass.sickness?.part === '/var/lib' ? undefined : cluster;
  const missing = await handleMissingNodes(pass, status, clusterForFencing);

  // Tell Pacemaker whether it may place the master role here.
  const offline = status.kind === 'master' ? [] : await checkLocalNodeOffline(pass);
  const isCandidate = isUsableCandidate(pass, status, offline);
  const mayHoldRole = me === ssconf.masterNode || (await mayTakeRole(pass, cluster));
  const isEligible = isCandidate && mayHoldRole && pass.simulations.active('not-candidate') === undefined;
  await publishCandidateAttribute(pass, isEligible, cluster?.answer);

  const [confdProblems, sick] = await Promise.all([
    isCandidate ? checkLocalConfdAnswers(pass) : [],
    handleSickness(pass, status, cluster, brokenDaemon),
  ]);
  const votingProblems = await updateNoVoting(pass, status, cluster);
  const succession = await prepareSuccession(pass, cluster);

  // Skip the check for `notify=true` in a notify action: the option is evidently set, and the extra command
  // would delay the recovery jobs.
  const notifyProblems = pass.trigger === 'notify' ? [] : await checkCloneNotifyEnabled(pass);

  const neededState = readNodeStateNeededToMarkOffline(ssconf.clusterTags);
  const reasons = [
    ...describeStaleMaster(status, offline),
    ...votingProblems,
    ...sick.reasons,
    ...succession.reasons,
    ...outcome.reasons,
    ...missing.reasons,
    ...offline,
    // Warn about disabled fencing before any node fails. By default, an unfenced node is never marked
    // offline.
    ...findFencingModeMismatch(clusterForFencing?.answer, neededState, ssconf.clusterTags),
    ...confdProblems,
    ...notifyProblems,
  ];

  // Do not cache the result if this node is offline, ConfD has a problem, or the cluster has remote nodes.
  // Changes to those would not invalidate the cache.
  const mayChangeUnnoticed =
    offline.length > 0 || confdProblems.length > 0 || hasRemoteNodes(cluster?.answer);
  const needsRecheck =
    mayChangeUnnoticed || [outcome, missing, sick, succession].some((part) => part.needsRecheck);
  return { reasons, needsRecheck, cluster: cluster };
}

/**
 * Whether this node is a master candidate with a current Ganeti configuration. An outdated one suffices if an
 * administrator has used `--accept-old-config`.
 * Scenario: `an-administrator-keeps-the-other-side-of-a-fork`.
 *
 * @param offline The result of `checkLocalNodeOffline`.
 */
function isUsableCandidate(
  { env, me, ssconf }: NodePass,
  status: EffectiveMasterRole,
  offline: readonly Problem[],
): boolean {
  const isOutdated = status.kind === 'stale' || offline.length > 0;
  return ssconf.masterCandidates.includes(me) && (!isOutdated || isOutdatedConfigAllowed(env));
}

/**
 * Whether Pacemaker may move the master role to this node. Observe mode normally forbids that.
 *
 * A node with an unwritable disk is only a last resort. A failed start there would leave the cluster without
 * a master for minutes.
 * Scenario: `a-sick-candidate-leaves-the-role-of-a-dead-master-to-another`.
 */
async function mayTakeRole({ env, me, ssconf }: NodePass, cluster?: ClusterSnapshot): Promise<boolean> {
  if (!mayControlMasterDaemons(ssconf, cluster, [ssconf.masterNode])) return false;

  const isUnwritable =
    cluster !== undefined && findUnwritableDirectory(findNode(cluster, me).pacemaker) !== undefined;
  if (!isUnwritable) return true;

  const placement = await queryResourcePlacement(env, PLACEMENT_TIMEOUT_MS);
  const successors = findMasterSuccessors(ssconf, cluster, placement);
  return successors === undefined || successors.able.length === 0;
}

const PLACEMENT_TIMEOUT_MS = 5_000;

/**
 * The time allowed for a `pre` notification. It is short, because the start of the next master waits for it.
 */
const PRE_NOTIFY_MS = 3_000;

/**
 * Disconnects the local DRBD devices from a fenced master. This runs at the `pre` notification just after the
 * fencing, because the `post` notification comes only after the next master has started. A `pre` notification
 * does not prove that the node was fenced, so the cluster state is queried first.
 * Scenario: `a-fencing-of-the-master-ends-the-wait-of-drbd`.
 */
export async function disconnectDrbdFromFencedMaster(context: ActionContext): Promise<void> {
  const env = limitEnvToDeadline(context.env, startDeadline(context.env.clock, PRE_NOTIFY_MS, 0));
  const ssconf = readSsconf(env.files).value;
  const { readDevicesFromProcDrbd } = await import('../drbd/devices.ts');
  if (ssconf === undefined || readDevicesFromProcDrbd(env)?.some(isConnected) !== true) return;

  const cluster = await observeClusterForAgent({ ...context, env }, ssconf);
  await disconnectMirrors(env, ssconf, [...findNodesWithState(cluster, 'fenced')]);
}

/** Disconnects the local DRBD mirrors to the given Ganeti nodes, except in observe mode. */
async function disconnectMirrors(env: Env, ssconf: Ssconf, fenced: readonly string[]): Promise<void> {
  if (fenced.length === 0 || isForbiddenByObserveMode(ssconf.clusterTags, 'control-drbd')) return;

  const addresses = fenced.map((node) => ssconf.secondaryIps.get(node)).filter((ip) => ip !== undefined);
  const { disconnectFencedPeers } = await import('../drbd/devices.ts');
  await disconnectFencedPeers(env, addresses);
}

/**
 * Requests the fencing of nodes that stay missing without proof that they are off. Runs without the lock that
 * serializes node passes, so that a master failover never waits for a slow BMC.
 */
async function handleMissingNodes(
  pass: NodePass,
  status: EffectiveMasterRole,
  cluster?: ClusterSnapshot,
): Promise<PartReport> {
  const { env, ssconf, trigger } = pass;
  if (cluster === undefined || status.kind === 'stale') return { reasons: [], needsRecheck: false };

  const masterState = findNodeState(cluster, ssconf.masterNode);
  if (isForbiddenByObserveMode(ssconf.clusterTags, 'fence') && masterState === 'lost') {
    const { recordMasterNodeFailure } = await import('../report/failure-task.ts');
    await recordMasterNodeFailure(env, pass, cluster);
  }

  // Fencing is slow, so normally only `monitor` requests it. `start` does so too if the master is absent,
  // because the old master must be fenced before Pacemaker starts the master role.
  const mayWaitForFencing = trigger === 'monitor' || (trigger === 'start' && masterState !== 'member');
  if (!mayWaitForFencing) {
    const isAnyNodeMissing = cluster.states.some(({ state }) => state !== 'member');
    return { reasons: [], needsRecheck: isAnyNodeMissing || readBootIdsBeforePowerCycle(env).size > 0 };
  }

  const observe = (): Promise<ClusterSnapshot> => observeClusterForAgent(pass, ssconf);
  const missing = await probeAndFenceMissingNodes({ ...pass, observe }, cluster);
  if (trigger !== 'monitor') return missing;

  const isPowerOnDue = await switchOnFencedNodes(pass, cluster);
  return { ...missing, needsRecheck: missing.needsRecheck || isPowerOnDue };
}

async function runPassForRole(pass: NodePass, role: MasterDaemonCleanupPlan): Promise<NodePassReport> {
  const { ssconf, trigger, notifiedFenced, passWaitMs } = pass;
  const observe = (): Promise<ClusterSnapshot> => observeClusterForAgent(pass, ssconf, notifiedFenced);
  if (role.master.kind !== 'master') return await runNonMasterPass(pass, role, await observe());

  const source = 'ocf:ganeti:ganeti-node';
  return await runNodePassOnMaster(pass, { ssconf, source, trigger, lockWaitMs: passWaitMs, observe });
}

/**
 * Runs the reduced node pass of a Pacemaker Remote node, which checks only that node. Checking the cluster
 * too could make a hundred remote nodes fetch Pacemaker's whole state at each monitor. Remote nodes that are
 * master candidates get the full pass instead, because they may run master daemons.
 */
async function runRemotePass(pass: NodePass): Promise<readonly Problem[]> {
  await publishCandidateAttribute(pass, false, undefined);
  await updateYieldedToMasterAttribute(pass.env, pass, undefined);
  return await checkLocalNodeOffline(pass);
}

/** Returns a problem if the local ssconf wrongly names this node as master. */
function describeStaleMaster(status: EffectiveMasterRole, offline: readonly Problem[]): readonly Problem[] {
  if (status.kind !== 'stale') return [];

  // For an offline node, such as a fenced old master that has rejoined, report only a split brain. The advice
  // for a merely stale ssconf is `gnt-cluster redist-conf`, which skips offline nodes.
  const isSplitBrain = status.contradiction?.luxidWorks;
  return isSplitBrain || offline.length === 0 ? [status.reason] : [];
}

/**
 * Starts or ends the use of `--no-voting` on this node. Only a master may start its daemons without Ganeti's
 * vote.
 */
async function updateNoVoting(
  { env, ssconf }: NodePass,
  status: EffectiveMasterRole,
  cluster?: ClusterSnapshot,
): Promise<readonly Problem[]> {
  if (status.kind === 'master') {
    const defaultsProblems = ensureGanetiDefaultsBlock(env);
    const votingProblems = await updateNoVotingMode(env, ssconf, cluster);
    return [...defaultsProblems, ...votingProblems];
  }

  if (status.kind !== 'switchover') disableNoVotingMode(env, 'this node is not master');
  return [];
}

/**
 * Determines whether this node is the master. If it is not, deletes the state files from its time as master,
 * and stops leftover master daemons.
 */
async function reconcileRole(pass: NodePass): Promise<MasterDaemonCleanupPlan> {
  const { files } = pass.env;

  // Delete the state files of a former master before the slow queries of other nodes. Deleting them
  // afterwards could remove new files that a failover to this node has written meanwhile.
  if (pass.ssconf.masterNode !== pass.me) {
    for (const file of [MASTER_STEPPED_DOWN_FILE, MASTER_IP_MISSING_FILE, LAST_MASTER_FAILOVER_FILE]) {
      files.remove(file);
    }
  }

  const plan = await gatherRoleFactsAndDecide(pass, (facts) => decideRoleAndDaemonCleanup(facts, pass));

  // The master role may have moved while this node was isolated or frozen. Deleting `MASTER_STARTED_MARKER_FILE`
  // makes the next monitor of `ganeti-master` ask the other nodes, and so notice the move too.
  const hasRoleMoved = plan.master.kind === 'stale' && plan.master.contradiction !== undefined;
  if (hasRoleMoved) files.remove(MASTER_STARTED_MARKER_FILE);

  for (const action of plan.actions) await applyMasterStopAction(pass, plan.permissionContext, action);
  return plan;
}

/**
 * Checks the cluster from a node that is not the master. Reports a lost master that cannot be fenced or
 * replaced, because no master is left to report that.
 */
async function runNonMasterPass(
  pass: NodePass,
  role: MasterDaemonCleanupPlan,
  cluster: ClusterSnapshot,
): Promise<NodePassReport> {
  const { env, ssconf } = pass;

  // Stop the master daemons if this node lost quorum after stepping down. Pacemaker regards the master role
  // as stopped already, so they would run until it stops `ganeti-node`, perhaps minutes later.
  const hasSteppedDown = role.master.kind === 'switchover' && !isMasterRoleStarting(env);
  const hasLostQuorum = cluster.answer.kind === 'ok' && !cluster.answer.value.quorum;
  if (hasSteppedDown && hasLostQuorum) await stopMasterWithoutQuorum(pass);

  const fencingProblems = checkForUnfencedLostMaster(ssconf, cluster);
  const successorProblems = await checkMasterHasSuccessor(env, ssconf, cluster);
  const reasons = [...fencingProblems, ...successorProblems];

  const isMasterLost = findNodeState(cluster, ssconf.masterNode) === 'lost';
  return { reasons, needsRecheck: isMasterLost || reasons.length > 0 || role.needsRecheck, cluster: cluster };
}

/**
 * Updates the node attribute that says whether this node may become master. The current value is taken from
 * Pacemaker each time instead of being cached, because Pacemaker drops transient attributes when a node
 * leaves.
 */
async function publishCandidateAttribute(
  { env, call }: ActionContext,
  isCandidate: boolean,
  answer: ClusterStateAnswer | undefined,
): Promise<void> {
  const wanted = isCandidate && !isOnRemoteNode(env) ? 'true' : 'false';
  const nodes = answer?.kind === 'ok' ? answer.value.nodes : [];
  const ownName = call.onNode ?? readOwnPacemakerName(env);
  const ownNode = nodes.find(({ name }) => isSameNode(name, ownName));
  if (ownNode?.attributes[MASTER_CANDIDATE_ATTRIBUTE] === wanted) return;

  const written = await setLocalNodeAttribute(env, MASTER_CANDIDATE_ATTRIBUTE, wanted);
  warnIfFailed(env, written, `node attribute ${MASTER_CANDIDATE_ATTRIBUTE}=${wanted} not set: `);
}
