// The pass of `ganeti-node` on every node. On the master it includes the pass over all nodes.

import { forgetUnchanged, readChangeMarks, rememberUnchanged } from '../cluster/changes.ts';
import { observeForAgent } from '../cluster/observe.ts';
import { findUnwritable, readHandoverMark, readSickMark } from '../cluster/rules/marks.ts';
import { findNode } from '../cluster/rules/node.ts';
import { requiredEvidence } from '../cluster/rules/pass-settings.ts';
import { findFencingOff } from '../cluster/rules/protection.ts';
import { type ClusterSnapshot, findNodeState, nodesWithState } from '../cluster/rules/snapshot.ts';
import { successorsOf } from '../cluster/rules/successors.ts';
import { findOwnName, isOnRemoteNode } from '../cluster/self.ts';
import { isConnected } from '../drbd/rules/device.ts';
import type { Env } from '../env/env.ts';
import { messageOf, stackOf } from '../env/format.ts';
import {
  KNOWN_OFFLINE,
  MASTER_IP_MISSING,
  MASTER_STARTED,
  MASTER_STEPPED_DOWN,
  MASTER_TAKEN,
} from '../env/paths.ts';
import { limitWaitFor } from '../env/process.ts';
import { isSameNode, resolveName } from '../ganeti/names.ts';
import { readSsconf, type Ssconf } from '../ganeti/ssconf.ts';
import { keepDefaultsBlock } from '../master/defaults.ts';
import { followWorkingMaster, publishGivenWay } from '../master/follow.ts';
import { endNoVoting, keepNoVoting, mayControlMasterDaemons } from '../master/no-voting.ts';
import { observeAndDecide } from '../master/observe.ts';
import type { Self } from '../master/rules/role.ts';
import { decidePassRole, type PassRole, type PassRolePlan } from '../master/rules/stop.ts';
import { applyStop } from '../master/stop-daemons.ts';
import { watchMissingNodes } from '../nodes/missing.ts';
import { type PassReport, runMasterPass } from '../nodes/pass.ts';
import {
  checkMasterFencing,
  checkNextMaster,
  checkNotifyEnabled,
  checkOwnConfd,
  checkOwnOffline,
} from '../nodes/report.ts';
import { boundedEnv, type Deadline, deadlineIn } from '../ocf/deadline.ts';
import { warnIfFailed } from '../ocf/log.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { CANDIDATE_ATTRIBUTE } from '../pacemaker/attributes.ts';
import { queryPlacement } from '../pacemaker/cib.ts';
import { type ClusterAnswer, hasRemoteNodes } from '../pacemaker/crm-mon.ts';
import { readCycledBoots } from '../pacemaker/power-cycles.ts';
import { setNodeAttribute } from '../permissions/records.ts';
import { isForbiddenByMode } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { isOldConfigurationAccepted, isRoleStarting, readRunState } from '../state/run-state.ts';
import type { Sickness } from '../state/sickness.ts';
import { stopMasterWithoutQuorum } from './master-stop.ts';

interface PassOptions {
  readonly trigger: string;
  readonly notifiedFenced: readonly string[];
  /** How long to wait for another pass on this host, in milliseconds. */
  readonly passWaitMs: number;
  /** When the pass must end. Default: shortly before the timeout of this call. */
  readonly deadline?: Deadline;
  /** Only a monitor looks for it. */
  readonly sickness?: Sickness | undefined;
}

/** What every step of the pass knows. */
type NodePass = ActionContext & Self & PassOptions;

type PartReport = Omit<PassReport, 'view'>;

/**
 * Checks this node and the cluster, and on the master reacts to failed nodes. Returns the problems, most urgent
 * first. Never lets the node role fail, not even after an internal error. Such an error would occur on all nodes, and
 * `on-fail=fence` would fence them all.
 */
export async function runNodePass(context: ActionContext, options: PassOptions): Promise<readonly Problem[]> {
  const { env, call } = context;
  const deadline = options.deadline ?? deadlineIn(env.clock, call.timeoutMs);
  const passWaitMs = Math.min(options.passWaitMs, deadline.left() / 2);
  try {
    const boundedContext = { ...context, env: boundedEnv(env, deadline) };
    const reasons = await runBoundedPass(boundedContext, { ...options, passWaitMs });
    if (deadline.left() > 0) return reasons;
    forgetUnchanged(env);
    return [describeTimeout(call.timeoutMs), ...reasons];
  } catch (error) {
    env.log('error', `GNH011 internal error in the pass of ${options.trigger}: ${stackOf(error)}`);
    forgetUnchanged(env);
    const text = `Internal error while checking the cluster (${messageOf(error)}); this node makes no decisions.`;
    return [{ code: Reason.internalError, text }];
  }
}

/** Only a warning: nothing is done to nodes in an unknown state, and the next monitor tries again. */
function describeTimeout(timeoutMs: number): Problem {
  const text = `The check of the cluster did not end within the ${timeoutMs / 1000} s of this call; the next call does the rest.`;
  return { code: Reason.checksOutOfTime, text };
}

async function runBoundedPass(
  boundedContext: ActionContext,
  options: PassOptions,
): Promise<readonly Problem[]> {
  const { call } = boundedContext;
  const changeMarks = readChangeMarks(boundedContext.env, options.trigger);
  const read = readSsconf(boundedContext.env.files);
  if (read.kind !== 'ok') {
    const problem = read.kind === 'missing' ? 'is missing' : `cannot be used (${read.message})`;
    return [
      {
        code: read.kind === 'missing' ? Reason.noCluster : Reason.ssconfUnreadable,
        text: `${read.file} ${problem}; this node makes no decisions.`,
      },
    ];
  }
  const { ssconf } = read;
  const notified = options.notifiedFenced.flatMap((name) => resolveName(name, ssconf.nodeList) ?? []);
  const fenced = notified.flatMap((node) => ssconf.primaryIps.get(node) ?? []);
  const env = limitWaitFor(boundedContext.env, fenced);
  const me = await findOwnName(env, call, ssconf.nodeList);
  if (me.kind === 'unknown') return [{ code: Reason.ownNameUnknown, text: me.text }];
  const pass = await catchUpWithMaster({ ...boundedContext, ...options, env, ssconf, me: me.name });
  // Beside the pass, because guests wait for both.
  const disconnecting = disconnectMirrors(env, ssconf, notified);
  if (isOnRemoteNode(env) && !ssconf.masterCandidates.includes(me.name)) {
    await disconnecting;
    return options.trigger === 'notify' ? [] : await runRemotePass(pass);
  }
  const [{ reasons, needsRecheck, view }] = await Promise.all([runFullPass(pass), disconnecting]);
  await publishGivenWay(env, pass, view && findNode(view, me.name).pacemaker);
  // A notification names only one of two nodes that were fenced together.
  if (notified.length > 0 && view !== undefined) {
    await disconnectMirrors(env, ssconf, [...nodesWithState(view, 'fenced')]);
  }
  if (needsRecheck) {
    forgetUnchanged(env);
  } else {
    rememberUnchanged(env, changeMarks, reasons);
  }
  return reasons;
}

/** Follows the working master if this node may have missed its start. Returns the pass with the ssconf after that. */
async function catchUpWithMaster(pass: NodePass): Promise<NodePass> {
  const { env, me, ssconf, trigger } = pass;
  if (trigger === 'notify' || readRunState(env) === 'started' || isRoleStarting(env)) {
    return pass;
  }

  const isJoining = trigger === 'start';
  const mayBeOutdated =
    isJoining || ssconf.masterNode === me || env.files.stat(KNOWN_OFFLINE).kind === 'file';
  if (!mayBeOutdated) {
    return pass;
  }

  await followWorkingMaster(env, pass, isJoining ? 'join' : 'routine');
  return { ...pass, ssconf: readSsconf(env.files).ssconf ?? ssconf };
}

/** Loads the code of a handover only if this node is sick, or Pacemaker has one of its attributes to tidy up. */
async function runSicknessPart(
  pass: NodePass,
  status: PassRole,
  view?: ClusterSnapshot,
): Promise<PartReport> {
  const { env, me, trigger, sickness } = pass;
  const isMaster = status.kind === 'master';
  const hasWork =
    view?.answer.kind === 'ok' &&
    (sickness !== undefined ||
      readSickMark(findNode(view, me).pacemaker) !== undefined ||
      (isMaster && view.states.some(({ pacemaker }) => readHandoverMark(pacemaker)?.word === 'open')));
  if (!hasWork || trigger !== 'monitor') return { reasons: [], needsRecheck: hasWork };
  const { followSickness } = await import('../maintenance/sick-master.ts');
  const problem = await followSickness(env, view, { me, isMaster, sickness });
  return { reasons: problem === undefined ? [] : [problem], needsRecheck: true };
}

/** Runs the pass that fits the role of this node, and checks the node itself. */
async function runFullPass(pass: NodePass): Promise<PassReport> {
  const { ssconf, me } = pass;
  const role = await reconcileRole(pass);
  const status = role.master;
  const outcome = await runPassForRole(pass, role);
  // A node that cannot store Ganeti's updates must not cut any power, or judge the fencing, by its outdated tags.
  const currentView = pass.sickness?.part === '/var/lib' ? undefined : outcome.view;
  const missing = await runMissingNodes(pass, status, currentView);
  const offline = status.kind === 'master' ? [] : await checkOwnOffline(pass);
  const isCandidate = isUsableCandidate(pass, status, offline);
  const mayHoldRole = me === ssconf.masterNode || (await mayTakeRole(pass, outcome.view));
  await publishCandidateAttribute(
    pass,
    isCandidate && mayHoldRole && pass.simulations.active('not-candidate') === undefined,
    outcome.view?.answer,
  );
  const confdProblems = isCandidate ? await checkOwnConfd(pass) : [];
  const sick = await runSicknessPart(pass, status, outcome.view);
  const evidence = requiredEvidence(ssconf.clusterTags);
  const reasons = [
    ...describeStaleMaster(status, offline),
    ...(await updateNoVoting(pass, status, outcome.view)),
    ...sick.reasons,
    ...outcome.reasons,
    ...missing.reasons,
    ...offline,
    // Reported while the cluster is still healthy: without fencing no node is marked offline, unless `evidence:lost` is set.
    ...findFencingOff(currentView?.answer, evidence, ssconf.clusterTags),
    ...confdProblems,
    // Not in a notification: its arrival proves `notify=true`, and every command here delays the jobs.
    ...(pass.trigger === 'notify' ? [] : await checkNotifyEnabled(pass)),
  ];
  // These problems can end without a change that this node notices. The next monitor must check again, or it would
  // report them for too long.
  const needsRecheck =
    [outcome, missing, sick].some((part) => part.needsRecheck) ||
    offline.length + confdProblems.length > 0 ||
    hasRemoteNodes(outcome.view?.answer);
  return { reasons, needsRecheck, view: outcome.view };
}

/** `offline`: the result of `checkOwnOffline`. Scenario: `an-administrator-keeps-the-other-side-of-a-fork`. */
function isUsableCandidate(
  { env, me, ssconf }: NodePass,
  status: PassRole,
  offline: readonly Problem[],
): boolean {
  const isOutdated = status.kind === 'stale' || offline.length > 0;
  return ssconf.masterCandidates.includes(me) && (!isOutdated || isOldConfigurationAccepted(env));
}

/**
 * Whether Pacemaker may try the master role on this node, which is not the master. It may not while ganeti-ha only
 * observes. A node that cannot write its files is only the last resort, because a start that fails there costs minutes.
 * Scenario: `a-sick-candidate-leaves-the-role-of-a-dead-master-to-another`.
 */
async function mayTakeRole({ env, me, ssconf }: NodePass, view?: ClusterSnapshot): Promise<boolean> {
  if (!mayControlMasterDaemons(ssconf, view, [ssconf.masterNode])) return false;
  if (view === undefined || findUnwritable(findNode(view, me).pacemaker) === undefined) return true;
  return successorsOf(ssconf, view, await queryPlacement(env, ATTRIBUTE_TIMEOUT_MS))?.able[0] === undefined;
}

/** The start of the next master waits for the answer. */
const PRE_NOTIFY_MS = 3_000;

/**
 * Ends the mirrors to a fenced master already at the `pre` notification, which Pacemaker sends just after the fencing.
 * The `post` notification comes only after the next master has started. A `pre` notification proves nothing,
 * so the cluster is asked. Scenario: `a-fencing-of-the-master-ends-the-wait-of-drbd`.
 */
export async function disconnectFencedMaster(context: ActionContext): Promise<void> {
  const env = boundedEnv(context.env, deadlineIn(context.env.clock, PRE_NOTIFY_MS, 0));
  const { ssconf } = readSsconf(env.files);
  const { readDevices } = await import('../drbd/devices.ts');
  if (ssconf === undefined || readDevices(env)?.some(isConnected) !== true) return;
  const view = await observeForAgent({ ...context, env }, ssconf);
  await disconnectMirrors(env, ssconf, [...nodesWithState(view, 'fenced')]);
}

/** `fenced`: Ganeti's names. Observe-only leaves DRBD alone. */
async function disconnectMirrors(env: Env, ssconf: Ssconf, fenced: readonly string[]): Promise<void> {
  if (fenced.length === 0 || isForbiddenByMode(ssconf.clusterTags, 'control-drbd')) return;
  const { disconnectFenced } = await import('../drbd/devices.ts');
  await disconnectFenced(
    env,
    fenced.flatMap((node) => ssconf.secondaryIps.get(node) ?? []),
  );
}

/**
 * A failover must not wait for a slow BMC. So this runs outside the lock of the pass, and only in a monitor. The
 * exception is a start while the master is missing: the role comes next, and needs that proof.
 */
async function runMissingNodes(
  pass: NodePass,
  status: PassRole,
  view?: ClusterSnapshot,
): Promise<PartReport> {
  const { env, ssconf, trigger } = pass;
  if (view === undefined || status.kind === 'stale') return { reasons: [], needsRecheck: false };
  if (isForbiddenByMode(ssconf.clusterTags, 'fence') && findNodeState(view, ssconf.masterNode) === 'lost') {
    await (await import('../report/failure-task.ts')).noteLostMaster(env, pass, view);
  }
  const isMasterMissing = findNodeState(view, ssconf.masterNode) !== 'member';
  if (trigger !== 'monitor' && !(trigger === 'start' && isMasterMissing)) {
    return {
      reasons: [],
      needsRecheck: view.states.some(({ state }) => state !== 'member') || readCycledBoots(env).size > 0,
    };
  }
  const observe = (): Promise<ClusterSnapshot> => observeForAgent(pass, ssconf);
  return await watchMissingNodes({ ...pass, observe }, view);
}

async function runPassForRole(pass: NodePass, role: PassRolePlan): Promise<PassReport> {
  const { ssconf, trigger, notifiedFenced, passWaitMs } = pass;
  const observe = (): Promise<ClusterSnapshot> => observeForAgent(pass, ssconf, notifiedFenced);
  if (role.master.kind !== 'master') return await runNonMasterPass(pass, role, await observe());
  const source = 'ocf:ganeti:ganeti-node';
  return await runMasterPass(pass, { ssconf, source, trigger, lockWaitMs: passWaitMs, observe });
}

/**
 * A remote node never decides, so it does not observe the cluster. Otherwise a hundred nodes would fetch Pacemaker's
 * whole state from the members for each monitor. A master candidate needs the full pass: it may run master daemons.
 */
async function runRemotePass(pass: NodePass): Promise<readonly Problem[]> {
  await publishCandidateAttribute(pass, false, undefined);
  await publishGivenWay(pass.env, pass, undefined);
  return await checkOwnOffline(pass);
}

/**
 * A fenced old master is offline in Ganeti when it rejoins. Its ssconf is stale for that reason, and `redist-conf`
 * does not reach it. So only the offline flag is reported. A split brain is always reported.
 */
function describeStaleMaster(status: PassRole, offline: readonly Problem[]): readonly Problem[] {
  return status.kind === 'stale' && (status.contradiction?.luxidWorks || offline.length === 0)
    ? [status.reason]
    : [];
}

/**
 * Starts or ends the use of `--no-voting` on this node. Only a master may start its daemons without Ganeti's vote.
 */
async function updateNoVoting(
  { env, ssconf }: NodePass,
  status: PassRole,
  view?: ClusterSnapshot,
): Promise<readonly Problem[]> {
  if (status.kind === 'master') {
    return [...keepDefaultsBlock(env), ...(await keepNoVoting(env, ssconf, view))];
  }
  if (status.kind !== 'switchover') endNoVoting(env, 'this node is not master');
  return [];
}

/** Finds the role of this node. If it is not master, deletes outdated records of that role and stops leftovers. */
async function reconcileRole(pass: NodePass): Promise<PassRolePlan> {
  const { files } = pass.env;
  // Before any node is asked: meanwhile a failover to this node could write new records.
  if (pass.ssconf.masterNode !== pass.me) {
    for (const file of [MASTER_STEPPED_DOWN, MASTER_IP_MISSING, MASTER_TAKEN]) files.remove(file);
  }
  const plan = await observeAndDecide(pass, (snapshot) => decidePassRole(snapshot, pass));
  // The role has moved while this node was isolated or frozen. Without this file, the next monitor of the master
  // role asks the other nodes too.
  if (plan.master.kind === 'stale' && plan.master.contradiction !== undefined) files.remove(MASTER_STARTED);
  for (const action of plan.actions) await applyStop(pass, plan.situation, action);
  return plan;
}

/** The pass of a node that does not act as master. It reports problems of a lost master, because no master can. */
async function runNonMasterPass(
  pass: NodePass,
  role: PassRolePlan,
  view: ClusterSnapshot,
): Promise<PassReport> {
  const { env, ssconf } = pass;
  // For Pacemaker the master role is already stopped, and it may stop the node role only minutes later.
  const hasSteppedDown = role.master.kind === 'switchover' && !isRoleStarting(env);
  if (hasSteppedDown && view.answer.kind === 'ok' && !view.answer.state.quorum) {
    await stopMasterWithoutQuorum(pass);
  }
  const reasons = [...checkMasterFencing(ssconf, view), ...(await checkNextMaster(env, ssconf, view))];
  const isMasterLost = findNodeState(view, ssconf.masterNode) === 'lost';

  return { reasons, needsRecheck: isMasterLost || reasons.length > 0 || role.needsRecheck, view };
}

const ATTRIBUTE_TIMEOUT_MS = 5_000;

/**
 * Sets the node attribute if Pacemaker has another value. Pacemaker forgets transient attributes when a node leaves,
 * so every pass compares it.
 */
async function publishCandidateAttribute(
  { env, call }: ActionContext,
  isCandidate: boolean,
  answer: ClusterAnswer | undefined,
): Promise<void> {
  const wanted = isCandidate && !isOnRemoteNode(env) ? 'true' : 'false';
  const nodes = answer?.kind === 'ok' ? answer.state.nodes : [];
  const own = nodes.find(({ name }) => isSameNode(name, call.onNode ?? env.host.nodename));
  if (own?.attributes[CANDIDATE_ATTRIBUTE] === wanted) return;
  const set = await setNodeAttribute(env, CANDIDATE_ATTRIBUTE, wanted);
  warnIfFailed(env, set, `node attribute ${CANDIDATE_ATTRIBUTE}=${wanted} not set: `);
}
