import {
  dropLeftoverMasterIp,
  stopLeftoverMaster,
  stopLeftoverRapi,
  stopMasterIfAllNameAnother,
  stopMasterIfMajorityNamesAnother,
  stopMasterWithoutQuorum,
} from '../apply/master-daemons.ts';
import { endNoVoting, keepNoVoting } from '../apply/no-voting.ts';
import { masterReportText, type RoleCheck } from '../core/master.ts';
import { resolveName } from '../core/names.ts';
import { type ClusterSnapshot, findNodeState } from '../core/snapshot.ts';
import { MASTER_IP_MISSING, MASTER_STARTED, MASTER_STEPPED_DOWN, MASTER_TAKEN } from '../env/paths.ts';
import { limitWaitFor } from '../env/process.ts';
import { isDaemonActive, readDaemonState } from '../ganeti/daemons.ts';
import { readSsconf, type Ssconf } from '../ganeti/ssconf.ts';
import { forgetUnchanged, readChangeMarks, rememberUnchanged } from '../observe/changes.ts';
import { observeForAgent } from '../observe/cluster.ts';
import { confirmMasterRole } from '../observe/master-role.ts';
import { readKnownOfflineSerial } from '../observe/peers.ts';
import { findOwnName, isOnRemoteNode, publishCandidateAttribute } from '../observe/self.ts';
import { boundedEnv, type Deadline, deadlineIn } from '../ocf/deadline.ts';
import type { Reason } from '../ocf/result.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { hasRemoteNodes } from '../pacemaker/crm-mon.ts';
import { isRoleStarting } from '../state/run-state.ts';
import { runMasterPass } from './master-pass.ts';
import {
  checkFencingEnabled,
  checkMasterFencing,
  checkNextMaster,
  checkNotifyEnabled,
  checkOwnConfd,
  checkOwnOffline,
} from './report.ts';

type MasterStatus =
  | { readonly kind: 'master' }
  | { readonly kind: 'other' }
  /** Our agent is starting the master role at this moment, or has stepped down for the next master. */
  | { readonly kind: 'switchover' }
  | {
      readonly kind: 'stale';
      /** Split brain: luxid works here and on another node. */
      readonly isSplitBrain: boolean;
      readonly reason: Reason;
    };

/**
 * Finds out whether this node is really the master. ssconf is not enough, even if our agent started the role since
 * the last boot. On a stale old master it stops rapi, which would keep the next failover from starting luxid here. If
 * luxid works here, it stops nothing: the answers of the candidates are not enough for that.
 */
async function masterStatus(context: ActionContext, ssconf: Ssconf, me: string): Promise<MasterStatus> {
  if (ssconf.masterNode !== me) return { kind: 'other' };
  const { env, parameters } = context;
  if (isRoleStarting(env)) return { kind: 'switchover' };
  // This node stepped down. Until the new master sends its configuration, ours may be outdated. So this node must not
  // act as master.
  if (env.files.stat(MASTER_STEPPED_DOWN).kind === 'file') return { kind: 'switchover' };
  // Without noded this node gets no updates, so it must ask all nodes that can answer.
  const roleCheck = await confirmMasterRole(
    context,
    ssconf,
    me,
    !isDaemonActive(env, parameters.runDir, 'ganeti-noded'),
  );
  if (roleCheck.kind === 'doubtful' && readKnownOfflineSerial(env, parameters.dataDir) !== undefined) {
    const text = `ssconf here names this node as master, but it is offline in a newer configuration. No node with that configuration answers; this node does not act as master. Bring the newest master back.`;
    return { kind: 'stale', isSplitBrain: false, reason: { code: 'GNH109', text } };
  }
  if (roleCheck.kind !== 'contradicted') return { kind: 'master' };
  if (env.files.stat(MASTER_STARTED).kind === 'file') {
    // Only the other master itself contradicts this node. It may be an old one with changes that no other node has.
    if (roleCheck.isSingleObjector) return { kind: 'master' };
    // The role has moved while this node was isolated or frozen. Without this file, the next monitor of the master
    // role asks the other nodes too.
    env.files.remove(MASTER_STARTED);
  }
  if (!roleCheck.luxidWorks) await stopLeftoverRapi(context);
  return {
    kind: 'stale',
    isSplitBrain: roleCheck.luxidWorks,
    reason: { code: 'GNH109', text: describeContradiction(roleCheck, me) },
  };
}

function describeContradiction(roleCheck: Extract<RoleCheck, { kind: 'contradicted' }>, me: string): string {
  const what = `ssconf here names this node as master, but ${masterReportText(roleCheck)}`;
  const which = roleCheck.hasOlderConfiguration ? me : 'the outdated master';
  return roleCheck.luxidWorks
    ? `${what}, and luxid works here, too; it is stopped if most nodes name ${roleCheck.master}. If both stay, run on ${which}: /usr/lib/ganeti/daemon-util stop-master`
    : `${what}; this node does not act as master. Wait a minute; if the problem stays, run on ${roleCheck.master}: gnt-cluster redist-conf`;
}

interface PassOptions {
  readonly trigger: string;
  readonly notifiedFenced: readonly string[];
  /** How long to wait for another pass on this host, in milliseconds. */
  readonly passWaitMs: number;
  /** When the pass must end. Default: shortly before the timeout of this call. */
  readonly deadline?: Deadline;
}

/**
 * Checks this node and the cluster, and on the master reacts to failed nodes. Returns the problems, most urgent
 * first. Never lets the node role fail, not even after an internal error. Such an error would occur on all nodes, and
 * `on-fail=fence` would fence them all.
 */
export async function runPass(context: ActionContext, options: PassOptions): Promise<readonly Reason[]> {
  const { env, call } = context;
  const deadline = options.deadline ?? deadlineIn(env.clock, call.timeoutMs);
  const passWaitMs = Math.min(options.passWaitMs, deadline.left() / 2);
  try {
    const within = { ...context, env: boundedEnv(env, deadline) };
    const reasons = await passWithin(within, { ...options, passWaitMs, deadline });
    if (deadline.left() > 0) return reasons;
    forgetUnchanged(env);
    return [describeTimeout(call.timeoutMs), ...reasons];
  } catch (error) {
    const { message, stack = message } = error instanceof Error ? error : new Error(String(error));
    env.log('error', `GNH011 internal error in the pass of ${options.trigger}: ${stack}`);
    forgetUnchanged(env);
    const text = `Internal error while checking the cluster (${message}); this node makes no decisions. Please report it with the log.`;
    return [{ code: 'GNH011', text }];
  }
}

/** Only a warning: nothing is done to nodes in an unknown state, and the next monitor tries again. */
function describeTimeout(timeoutMs: number): Reason {
  const text = `The check of the cluster did not end within the ${timeoutMs / 1000} s of this call; the next call does the rest. Check the load: uptime`;
  return { code: 'GNH370', text };
}

async function passWithin(
  within: ActionContext,
  options: PassOptions & { readonly deadline: Deadline },
): Promise<readonly Reason[]> {
  const { call, parameters } = within;
  const changeMarks = readChangeMarks(within.env);
  const read = readSsconf(within.env.files, parameters.dataDir);
  if (read.kind !== 'ok') {
    const what = read.kind === 'missing' ? 'is missing' : `cannot be used (${read.message})`;
    return [
      {
        code: read.kind === 'missing' ? 'GNH005' : 'GNH006',
        text: `${read.file} ${what}; this node makes no decisions. Run on the master: gnt-cluster redist-conf`,
      },
    ];
  }
  const { ssconf } = read;
  const fenced = options.notifiedFenced.flatMap(
    (name) => ssconf.primaryIps.get(resolveName(name, ssconf.nodeList) ?? '') ?? [],
  );
  const env = limitWaitFor(within.env, fenced);
  const context = { ...within, env };
  const me = await findOwnName(env, call, ssconf.nodeList);
  if (me.kind === 'unknown') return [{ code: 'GNH007', text: me.text }];
  if (isOnRemoteNode(env) && !ssconf.masterCandidates.includes(me.name))
    return options.trigger === 'notify' ? [] : await runRemotePass(context, ssconf, me.name);
  const { reasons, recheck } = await runFullPass(context, ssconf, me.name, options);
  if (recheck) forgetUnchanged(env);
  else rememberUnchanged(env, changeMarks, reasons);
  return reasons;
}

/** Runs the pass that fits the role of this node, and checks the node itself. */
async function runFullPass(
  context: ActionContext,
  ssconf: Ssconf,
  me: string,
  options: PassOptions,
): Promise<{ readonly reasons: readonly Reason[]; readonly recheck: boolean }> {
  const { env, call } = context;
  const takeSnapshot = (): Promise<ClusterSnapshot> =>
    observeForAgent(context, ssconf, options.notifiedFenced);
  const status = await masterStatus(context, ssconf, me);
  const outcome =
    status.kind === 'master'
      ? await runMasterPass(context, {
          ...{ ssconf, source: 'ocf:ganeti:ganeti-node' },
          ...{ trigger: options.trigger, lockWaitMs: options.passWaitMs, observe: takeSnapshot },
        })
      : await runNonMasterPass(context, ssconf, me, status, takeSnapshot);
  const offline = status.kind === 'master' ? [] : await checkOwnOffline(context, ssconf, me);
  const candidate = ssconf.masterCandidates.includes(me) && status.kind !== 'stale' && offline.length === 0;
  await publishCandidateAttribute(
    env,
    candidate && context.simulations.active('not-candidate') === undefined,
    call.onNode ?? env.host.nodename,
    outcome.view?.answer,
  );
  const silent = candidate ? await checkOwnConfd(context, ssconf.primaryIps.get(me)) : [];
  const reasons = [
    ...describeStaleMaster(status, offline),
    ...(await updateNoVoting(context, ssconf, status, outcome.view)),
    ...outcome.reasons,
    ...offline,
    ...checkFencingEnabled(context, ssconf, outcome.view),
    ...silent,
    // Not in a notification: its arrival proves `notify=true`, and every command here delays the jobs.
    ...(options.trigger === 'notify' ? [] : await checkNotifyEnabled(context)),
  ];
  // These problems can end without a change that this node notices. The next monitor must check again, or it would
  // report them for too long.
  const recheck =
    outcome.recheck || offline.length > 0 || silent.length > 0 || hasRemoteNodes(outcome.view?.answer);
  return { reasons, recheck };
}

/**
 * A remote node never decides, so it does not observe the cluster. Otherwise a hundred nodes would fetch Pacemaker's
 * whole state from the members for each monitor. A master candidate needs the full pass: it may run master daemons.
 */
async function runRemotePass(context: ActionContext, ssconf: Ssconf, me: string): Promise<readonly Reason[]> {
  const { env, call } = context;
  await publishCandidateAttribute(env, false, call.onNode ?? env.host.nodename, undefined);
  return await checkOwnOffline(context, ssconf, me);
}

/**
 * A fenced old master is offline in Ganeti when it rejoins. Its ssconf is stale for that reason, and `redist-conf`
 * does not reach it. So only the offline flag is reported. A split brain is always reported.
 */
function describeStaleMaster(status: MasterStatus, offline: readonly Reason[]): readonly Reason[] {
  return status.kind === 'stale' && (status.isSplitBrain || offline.length === 0) ? [status.reason] : [];
}

/**
 * Starts or ends the use of `--no-voting` on this node. Only a master may start its daemons without Ganeti's vote.
 */
async function updateNoVoting(
  context: ActionContext,
  ssconf: Ssconf,
  status: MasterStatus,
  view: ClusterSnapshot | undefined,
): Promise<readonly Reason[]> {
  if (status.kind === 'master') return await keepNoVoting(context, ssconf, ssconf.masterNode, view);
  if (status.kind !== 'switchover') endNoVoting(context.env, 'this node is not master');
  return [];
}

/**
 * The pass of a node that does not act as master. It deletes outdated records of the master role and stops leftover
 * master daemons. It also reports problems of a lost master, because no master runs a pass then.
 */
async function runNonMasterPass(
  context: ActionContext,
  ssconf: Ssconf,
  me: string,
  status: MasterStatus,
  takeSnapshot: () => Promise<ClusterSnapshot>,
): Promise<{ reasons: readonly Reason[]; recheck: boolean; view: ClusterSnapshot }> {
  const { env } = context;
  let hasLeftovers = false;
  if (status.kind === 'other') {
    for (const file of [MASTER_STEPPED_DOWN, MASTER_IP_MISSING, MASTER_TAKEN]) env.files.remove(file);
    const hasLeftoverMaster = await stopLeftoverMaster(context, ssconf, me);
    // If ssconf was updated before the first pass after boot, nothing else stops a leftover rapi for a minute.
    if (
      !hasLeftoverMaster &&
      readDaemonState(env, context.parameters.runDir, 'ganeti-rapi').kind === 'running'
    )
      await stopLeftoverRapi(context);
    hasLeftovers = (await dropLeftoverMasterIp(context, ssconf)) || hasLeftoverMaster;
  }
  if (status.kind === 'switchover') hasLeftovers = await stopMasterIfAllNameAnother(context, ssconf, me);
  if (status.kind === 'stale' && status.isSplitBrain)
    hasLeftovers = await stopMasterIfMajorityNamesAnother(context, ssconf, me);
  const view = await takeSnapshot();
  if (status.kind === 'switchover' && view.answer.kind === 'ok' && !view.answer.state.quorum)
    await stopAfterStepDown(context);
  const masterReasons = [...checkMasterFencing(ssconf, view), ...(await checkNextMaster(env, ssconf, view))];
  const masterLost = findNodeState(view, ssconf.masterNode) === 'lost';
  const recheck = masterLost || masterReasons.length > 0 || hasLeftovers || status.kind !== 'other';
  return { reasons: masterReasons, recheck, view };
}

/**
 * Stops the master daemons if quorum was lost after this node stepped down. For Pacemaker the role is already
 * stopped, and it may stop the node role only minutes later.
 */
async function stopAfterStepDown(context: ActionContext): Promise<void> {
  if (isRoleStarting(context.env)) return;
  await stopMasterWithoutQuorum(context);
}
