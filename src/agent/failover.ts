import { blockFenced } from '../apply/firewall.ts';
import { startMaintenanceDaemon } from '../apply/maintenance-daemon.ts';
import { incompleteStart, waitUntilComplete } from '../apply/master-daemons.ts';
import { askNoVoting, persistNoVotingOrWarn } from '../apply/no-voting.ts';
import { saveFailoverDone, saveFailoverRunning } from '../apply/old-masters.ts';
import type { NoVoting } from '../core/no-voting.ts';
import { type ClusterSnapshot, findNodeState, hasQuorum } from '../core/snapshot.ts';
import { readDaemonState } from '../ganeti/daemons.ts';
import { stopLeftoverMasterDaemons } from '../ganeti/master-daemons.ts';
import { masterFailover, startMasterDaemons } from '../ganeti/master-start.ts';
import { readMasterNode, readSsconf, type Ssconf } from '../ganeti/ssconf.ts';
import { isStillValid, observeForAgent } from '../observe/cluster.ts';
import { askLuxid, refuseIfRoleMoved } from '../observe/luxid.ts';
import { forgetOffline, refuseOlderConfiguration } from '../observe/peers.ts';
import type { Deadline } from '../ocf/deadline.ts';
import { type ActionResult, failure, failureFor } from '../ocf/result.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { openEventLog } from '../state/event-log.ts';
import { restoreVoting } from '../state/run-state.ts';
import { runMasterPass } from './master-pass.ts';

/** Ganeti's failover needs 3 to 6 s until luxid answers. */
const MAX_KNOWN_AGE_MS = 8_000;

/**
 * Runs the first pass of a new master. It handles the old master and all nodes that died
 * while there was no master to notify. A problem here never makes the start fail. The next monitor continues. Returns
 * what the pass observed. `known`: the last snapshot, which is used again if it has not expired.
 */
export async function runPassAsMaster(
  context: ActionContext,
  lockWaitMs: number,
  known?: ClusterSnapshot,
): Promise<ClusterSnapshot | undefined> {
  const { env, parameters } = context;
  const read = readSsconf(env.files, parameters.dataDir);
  if (read.kind !== 'ok') return undefined;
  const { ssconf } = read;
  try {
    const { view } = await runMasterPass(context, {
      ...{ ssconf, source: 'ocf:ganeti:ganeti-master', trigger: 'master-start', lockWaitMs },
      observe: async () =>
        known !== undefined && isStillValid(env, known, MAX_KNOWN_AGE_MS)
          ? known
          : await observeForAgent(context, ssconf),
    });
    return view;
  } catch (error) {
    const text = error instanceof Error ? error.message : String(error);
    env.log('error', `GNH011 the pass after the start failed: ${text}`);
    return undefined;
  }
}

/** Whether this node may take the master role now. */
type Preconditions =
  | {
      readonly kind: 'granted';
      readonly view: ClusterSnapshot;
      readonly noVotingDecision: Exclude<NoVoting, { kind: 'refused' }>;
    }
  | { readonly kind: 'refused'; readonly result: ActionResult };

const PRECONDITIONS_POLL_MS = 1_000;

const PRECONDITIONS_TIMEOUT_MS = 30_000;

/**
 * Checks every second whether this node may take the role, for 30 s at most. Many obstacles end quickly: a running
 * fencing, a DC election, a configuration update, a ConfD that still starts. A failed start, however, keeps the role
 * off this node until `failure-timeout`. Returns the last result.
 */
async function awaitPreconditions(
  context: ActionContext,
  ssconf: Ssconf,
  me: string,
  oldMaster: string,
  deadline: Deadline,
): Promise<Preconditions> {
  const { env, simulations } = context;
  const end = env.clock.monotonic() + Math.min(PRECONDITIONS_TIMEOUT_MS, deadline.left() / 3);
  for (;;) {
    const preconditions = await checkPreconditions(context, ssconf, me, oldMaster);
    if (preconditions.kind === 'granted') return preconditions;
    const final = simulations.active('fencing-unproven') !== undefined;
    if (final || env.clock.monotonic() + PRECONDITIONS_POLL_MS > end) return preconditions;
    env.log('info', `cannot take the master role yet: ${preconditions.result.reason?.text ?? ''}`);
    await env.clock.sleep(PRECONDITIONS_POLL_MS);
  }
}

async function checkPreconditions(
  context: ActionContext,
  ssconf: Ssconf,
  me: string,
  oldMaster: string,
): Promise<Preconditions> {
  const view = await observeForAgent(context, ssconf);
  if (!hasQuorum(view)) {
    const why =
      view.answer.kind === 'unavailable'
        ? `Pacemaker did not answer: ${view.answer.message}`
        : 'this partition has no quorum';
    const text = `${why}; the master role was not taken from ${oldMaster}. Bring nodes back; check: crm_mon -1`;
    return { kind: 'refused', result: failure('GNH102', text) };
  }
  const noVotingDecision = await askNoVoting(context, view, ssconf, me);
  if (noVotingDecision.kind === 'refused')
    return { kind: 'refused', result: failureFor(noVotingDecision.reason) };
  const unfenced = refuseUnfenced(view, oldMaster);
  if (unfenced !== undefined) return { kind: 'refused', result: unfenced };
  const older = await refuseOlderConfiguration(context, ssconf, me, view.states);
  return older === undefined
    ? { kind: 'granted', view, noVotingDecision }
    : { kind: 'refused', result: older };
}

/**
 * Refuses to take the role from a lost master that is not fenced yet. Pacemaker fences first, but it may have ordered
 * this start just before that master was lost. In a network partition both nodes would then be master. With fencing
 * disabled the role moves by Ganeti's vote alone.
 * Scenario: `a-master-isolated-during-a-switchover-is-not-replaced-without-fencing`.
 */
function refuseUnfenced({ answer, states }: ClusterSnapshot, oldMaster: string): ActionResult | undefined {
  const state = states.find(({ node }) => node === oldMaster);
  if (answer.kind !== 'ok' || !answer.state.stonithEnabled || state?.state !== 'lost') return undefined;
  const why = state.reasons.map(({ text }) => text).join('; ');
  return failure(
    'GNH105',
    `${why}; the master role was not taken from ${oldMaster} without proof that it was fenced. Check its fencing: pcs stonith history show`,
  );
}

const EARLY_PASS_POLL_MS = 100;

const ENDED_POLL_MS = 20;

const LUXID_TIMEOUT_MS = 1_000;

/** How long start waits for the early pass after the failover. The pass at the end of start does the rest. */
const EARLY_PASS_TIMEOUT_MS = 10_000;

/**
 * Runs `failover`, and in parallel a pass as soon as luxid answers here as master. `gnt-cluster master-failover` then
 * still waits some seconds for the master IP. Dead nodes are marked offline without that delay.
 */
async function withEarlyPass<T>(
  context: ActionContext,
  request: FailoverRequest,
  view: ClusterSnapshot,
  deadline: Deadline,
  failover: () => Promise<T>,
): Promise<T> {
  let failoverEnded = false;
  let passEnded = false;
  // Catch errors here. An unhandled rejection would end this process during the failover.
  runPassOnceMaster(context, request, view, () => failoverEnded)
    .catch((error: unknown) => {
      const text = error instanceof Error ? error.message : String(error);
      context.env.log('error', `GNH011 the pass during the failover failed: ${text}`);
    })
    .finally(() => {
      passEnded = true;
    });
  try {
    return await failover();
  } finally {
    failoverEnded = true;
    // The pass may be left unfinished, because each of its steps is in the event log.
    const { clock } = context.env;
    const end = clock.monotonic() + deadline.cap(EARLY_PASS_TIMEOUT_MS);
    while (!passEnded && clock.monotonic() < end) await clock.sleep(ENDED_POLL_MS);
  }
}

async function runPassOnceMaster(
  context: ActionContext,
  { me, oldMaster }: FailoverRequest,
  view: ClusterSnapshot,
  hasFailoverEnded: () => boolean,
): Promise<void> {
  const { env, parameters } = context;
  while (!hasFailoverEnded()) {
    const master = readMasterNode(env.files, parameters.dataDir);
    // luxid has no pid file before it has won its vote.
    const isUp = readDaemonState(env, parameters.runDir, 'ganeti-luxid').kind === 'running';
    if (master.kind === 'ok' && master.name === me && isUp) {
      const luxid = await askLuxid(env, parameters.runDir, LUXID_TIMEOUT_MS);
      if (luxid.kind === 'answers' && luxid.masterNode === me) {
        saveFailoverRunning(env, oldMaster);
        await runPassAsMaster(context, 0, view);
        // Only now: on a busy host its start would delay the offline job.
        await startMaintenanceDaemon(context);
        return;
      }
    }
    await env.clock.sleep(EARLY_PASS_POLL_MS);
  }
}

interface FailoverRequest {
  readonly me: string;
  readonly ssconf: Ssconf;
  readonly oldMaster: string;
}

const LEFTOVER_BUDGET_MS = 15_000;

/** Time kept free after the failover, to start daemons that it did not start. */
const RESERVE_MS = 20_000;

/** With less time left, the master daemons are not restarted: luxid may only be waiting for the master IP. */
const MIN_RESTART_MS = 15_000;

const FINAL_LUXID_TIMEOUT_MS = 2_000;

/**
 * Takes the master role from another node: checks all preconditions, then runs Ganeti's own failover. The resulting
 * state decides, not the exit code. The command returns 1 after a successful failover if the master IP is slow
 * (lib/bootstrap.py). Returns undefined if this node is master at the end.
 */
export async function takeMasterRole(
  context: ActionContext,
  request: FailoverRequest,
  deadline: Deadline,
): Promise<ActionResult | undefined> {
  const { env, parameters } = context;
  const { me, ssconf, oldMaster } = request;
  const notCandidate = refuseNonCandidate(context, request);
  if (notCandidate !== undefined) return notCandidate;
  const preconditions = await awaitPreconditions(context, ssconf, me, oldMaster, deadline);
  if (preconditions.kind === 'refused') return preconditions.result;
  const { view, noVotingDecision } = preconditions;
  const eventLog = openEventLog(env, 'master-start');
  await blockFenced(env, parameters.dataDir, view.states, ssconf, eventLog);
  // A leftover rapi makes Debian's start-master fail, and then luxid is never started.
  const leftovers = await stopLeftoverMasterDaemons(env, parameters.runDir, deadline.cap(LEFTOVER_BUDGET_MS));
  if (leftovers.kind === 'failed') env.log('warning', `leftover master daemons: ${leftovers.message}`);
  const noVoting = noVotingDecision.kind === 'needed';
  // Before the failover: under systemd its `start-master` does not pass on the arguments for the daemons.
  if (noVoting) await persistNoVotingOrWarn(context, noVotingDecision);
  const how = noVoting ? " without Ganeti's vote" : '';
  env.log('info', `taking the master role from ${oldMaster} (${findNodeState(view, oldMaster)})${how}`);
  const timeoutMs = Math.max(deadline.left() - RESERVE_MS, deadline.left() / 2);
  const run = await withEarlyPass(context, request, view, deadline, () =>
    masterFailover(env, { noVoting, timeoutMs }),
  );
  const outcome = run.kind === 'exited' ? `exit ${run.code}` : run.kind;
  const notMoved = checkFailover(
    context,
    request,
    outcome,
    'output' in run ? run.output.trim() : run.message,
  );
  if (notMoved !== undefined) return notMoved;
  const incomplete = await completeMasterRole(context, request, noVoting, deadline);
  if (incomplete !== undefined) return incomplete;
  saveFailoverDone(env, oldMaster);
  // `stale_config=allow` may have permitted this failover although the node was offline in Ganeti. From now on the
  // configuration here is the valid one.
  forgetOffline(env);
  const text = noVoting ? `${outcome},${how}` : outcome;
  eventLog.add({ event: 'master-taken', from: oldMaster, to: me, text });
  return undefined;
}

function refuseNonCandidate(
  { simulations }: ActionContext,
  { me, ssconf }: FailoverRequest,
): ActionResult | undefined {
  const notCandidate = simulations.active('not-candidate');
  if (notCandidate !== undefined) return failure('GNH101', notCandidate);
  if (!ssconf.masterCandidates.includes(me)) {
    return failure(
      'GNH101',
      `${me} is not a master candidate; the role was not taken. Run on the master: gnt-node modify -C yes NODE`,
    );
  }
  return undefined;
}

/** Logs the output of Ganeti's failover. Returns an error if the role has not moved here. */
function checkFailover(
  { env, parameters }: ActionContext,
  { me, oldMaster }: FailoverRequest,
  outcome: string,
  output: string,
): ActionResult | undefined {
  if (output !== '') env.log('info', `gnt-cluster master-failover, ${outcome}: ${output}`);
  const now = readMasterNode(env.files, parameters.dataDir);
  if (now.kind !== 'ok' || now.name !== me) {
    restoreVoting(env);
    return failure(
      'GNH106',
      `${lastMessage(output)} (gnt-cluster master-failover, ${outcome}); ${oldMaster} is still master. Correct this, then run: pcs resource cleanup ganeti-master`,
    );
  }
  return undefined;
}

/**
 * Starts the master daemons if the failover moved the role here but luxid does not answer. Returns an error if luxid
 * or wconfd is still missing at the end, or if luxid names another master.
 */
async function completeMasterRole(
  context: ActionContext,
  { ssconf, me }: FailoverRequest,
  noVoting: boolean,
  deadline: Deadline,
): Promise<ActionResult | undefined> {
  const { env, parameters } = context;
  const luxid = await askLuxid(env, parameters.runDir, FINAL_LUXID_TIMEOUT_MS);
  if (luxid.kind === 'answers') return refuseIfRoleMoved(context, luxid, me);
  if (deadline.left() >= MIN_RESTART_MS) {
    env.log(
      'warning',
      `the master role has moved here, but luxid does not answer (${luxid.message}); starting the master daemons`,
    );
    const budgetMs = deadline.cap(60_000);
    const started = await startMasterDaemons(env, parameters, { noVoting, budgetMs });
    if (started.kind === 'failed') env.log('warning', started.message);
  }
  const missing = await waitUntilComplete(context, ssconf, deadline);
  return missing.essentialParts.length === 0
    ? refuseIfRoleMoved(context, await askLuxid(env, parameters.runDir, FINAL_LUXID_TIMEOUT_MS), me)
    : incompleteStart(missing);
}

/** The last message of the command, because it contains the reason. */
function lastMessage(output: string): string {
  const reasonText =
    output
      .replace(/^"|"$/g, '')
      .split(' | ')
      .at(-1)
      ?.replace(/[.;]+$/, '') ?? '';
  return reasonText === '' ? 'No reason given' : reasonText;
}
