import { majorityMaster } from '../core/master.ts';
import type { Env } from '../env/env.ts';
import { DAEMONS_STAY_UP, MASTER_STEPPED_DOWN } from '../env/paths.ts';
import { type DaemonResult, processAgeMs, readDaemonState, stopDaemon } from '../ganeti/daemons.ts';
import {
  deactivateMasterIp,
  MASTER_DAEMONS,
  stopLeftoverMasterDaemons,
  stopMasterDaemons,
} from '../ganeti/master-daemons.ts';
import { startMissingMasterDaemons } from '../ganeti/master-start.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { findMissingParts, type MissingParts } from '../observe/daemons.ts';
import { askAllForMaster, pollCandidates } from '../observe/peers.ts';
import { type Deadline, deadlineIn } from '../ocf/deadline.ts';
import { type ActionResult, failure, failureFor } from '../ocf/result.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { isMasterConfigured } from '../pacemaker/cib.ts';
import { queryQuorum } from '../pacemaker/membership.ts';
import { isNoVotingAllowed } from './no-voting.ts';

/** The same limit as in the stop of the master role while master daemons run. */
const QUORUM_TIMEOUT_MS = 1_500;

/**
 * Stops the master daemons on a node without quorum if Pacemaker will not stop the master role here. This happens if
 * the role was released, and the node was isolated before a successor started. It also happens right after a manual
 * failover to this node. No failover can stop these daemons, so a second master could start elsewhere.
 * Scenario: `a-master-that-stepped-down-is-stopped-when-quorum-is-lost`.
 */
export async function stopMasterWithoutQuorum({ env, call, parameters }: ActionContext): Promise<void> {
  const steppedDown = env.files.read(MASTER_STEPPED_DOWN);
  if (steppedDown.kind === 'text' && steppedDown.text.includes(DAEMONS_STAY_UP)) return;
  const { runDir } = parameters;
  const living = MASTER_DAEMONS.filter((daemon) => readDaemonState(env, runDir, daemon).kind === 'running');
  if (living.length === 0) return;
  if (!(await isMasterConfigured(env))) return;
  const quorum = await queryQuorum(env, QUORUM_TIMEOUT_MS);
  if (quorum.kind !== 'unavailable' && quorum.quorum) return;
  // If the role was not released, its own stop decides. A slow crm_node must not stop a healthy master.
  if (quorum.kind === 'unavailable' && steppedDown.kind !== 'text') return;
  const why =
    quorum.kind === 'unavailable' ? `quorum unknown (${quorum.message})` : 'this partition has no quorum';
  env.log('warning', `stopping the master daemons and the master IP: ${why}`);
  const stopped = await stopMasterDaemons(env, parameters, deadlineIn(env.clock, call.timeoutMs).left());
  if (stopped.kind === 'failed')
    env.log('error', `GNH117 master daemons not all stopped: ${stopped.message}`);
}

/**
 * Removes the master IP from a node that is not master. Returns whether the node had it. When luxid starts, noded
 * runs a script that activates the address. That script goes on even if luxid is stopped meanwhile.
 * Scenario: `a-luxid-that-starts-on-the-old-master-during-a-switchover-is-stopped`.
 */
export async function dropLeftoverMasterIp(
  { env, parameters }: ActionContext,
  ssconf: Ssconf,
): Promise<boolean> {
  if (ssconf.masterIp === '' || !env.host.addresses().includes(ssconf.masterIp)) return false;
  const done = await deactivateMasterIp(env, parameters.dataDir);
  const how = done.kind === 'failed' ? done.message : done.how;
  env.log('warning', `this node has the master IP, but ${ssconf.masterNode} is master: ${how}`);
  return true;
}

/** A younger luxid is probably being stopped already, by the failover that moved the role. */
const MIN_LUXID_AGE_MS = 20_000;

/**
 * Stops the master daemons if ssconf here and all other candidates that answer name another master. Such a luxid won
 * its vote just before the role moved, and the failover came too early to stop it. In doubt nothing is stopped.
 * Returns whether a luxid was found, so that the next monitor checks again.
 * Scenario: `a-luxid-that-starts-on-the-old-master-during-a-switchover-is-stopped`.
 */
export async function stopLeftoverMaster(
  context: ActionContext,
  ssconf: Ssconf,
  me: string,
): Promise<boolean> {
  if (!isLuxidEstablished(context)) return hasLuxid(context);
  const master = await unanimousMaster(context, ssconf, me);
  if (master === ssconf.masterNode)
    await stopAndLog(context, `all other candidates name ${master} as master`, stopLeftoverMasterDaemons);
  return true;
}

/**
 * Stops the master daemons after this node released the role, if most nodes name another master. Needed if noded here
 * is dead: then neither the new configuration nor the failover's stop command arrives. All nodes are asked, because
 * the candidates may have changed. Returns whether a luxid was found.
 */
export async function stopMasterIfAllNameAnother(
  context: ActionContext,
  ssconf: Ssconf,
  me: string,
): Promise<boolean> {
  const steppedDown = context.env.files.read(MASTER_STEPPED_DOWN);
  if (steppedDown.kind !== 'text' || steppedDown.text.includes(DAEMONS_STAY_UP)) return false;
  return await stopMasterIfMajorityNamesAnother(context, ssconf, me);
}

/**
 * Stops the master daemons if most nodes name another master. Needed if this node missed the failover, so that its
 * ssconf still names itself. Without a majority nothing is stopped, and an administrator has to decide. Returns
 * whether a luxid was found.
 * Scenario: `an-old-master-without-noded-stops-itself-when-most-nodes-name-another`.
 */
export async function stopMasterIfMajorityNamesAnother(
  context: ActionContext,
  ssconf: Ssconf,
  me: string,
): Promise<boolean> {
  if (!isLuxidEstablished(context)) return hasLuxid(context);
  const { env, parameters } = context;
  const named = await askAllForMaster(env, parameters.dataDir, ssconf, me);
  const master = majorityMaster(named, ssconf.nodeList.length);
  if (master !== undefined && master !== me)
    await stopAndLog(context, `most nodes name ${master} as master`, () =>
      stopMasterDaemons(env, parameters),
    );
  return true;
}

function hasLuxid({ env, parameters }: ActionContext): boolean {
  return readDaemonState(env, parameters.runDir, 'ganeti-luxid').kind === 'running';
}

function isLuxidEstablished({ env, parameters }: ActionContext): boolean {
  const luxid = readDaemonState(env, parameters.runDir, 'ganeti-luxid');
  return luxid.kind === 'running' && (processAgeMs(env, luxid.pid) ?? 0) >= MIN_LUXID_AGE_MS;
}

/**
 * Returns the master that all other candidates name, if it is one of them. Candidates that do not answer are ignored.
 */
async function unanimousMaster(
  { env, parameters }: ActionContext,
  ssconf: Ssconf,
  me: string,
): Promise<string | undefined> {
  const { peerAnswers } = await pollCandidates(env, parameters.dataDir, ssconf, me);
  const answers = peerAnswers.flatMap(({ peer, report }) =>
    report.kind === 'answered' ? [{ peer, master: report.master }] : [],
  );
  const master = answers[0]?.master;
  const agree = answers.every((one) => one.master === master);
  return agree && answers.some(({ peer }) => peer === master) ? master : undefined;
}

async function stopAndLog(
  { env, parameters }: ActionContext,
  why: string,
  end: (env: Env, runDir: string) => Promise<DaemonResult>,
): Promise<void> {
  const done = await end(env, parameters.runDir);
  const how = done.kind === 'failed' ? done.message : done.how;
  env.log('warning', `master daemons ran here, but ${why}: ${how}`);
}

/**
 * Stops rapi on a node that is not master. At boot, an old master starts rapi because of its stale ssconf, and rapi
 * stays when luxid loses the vote. With a running rapi, the next failover to this node could not start luxid.
 */
export async function stopLeftoverRapi({ env, parameters }: ActionContext): Promise<void> {
  const stopped = await stopDaemon(env, parameters.runDir, 'ganeti-rapi');
  if (stopped.kind === 'failed' || stopped.how !== '')
    env.log('warning', `leftover rapi: ${stopped.kind === 'failed' ? stopped.message : stopped.how}`);
}

const POLL_MS = 200;

const PROBE_TIMEOUT_MS = 2_000;

/** luxid normally answers about 3 s after its start, if it can win the vote at once. */
const START_TIMEOUT_MS = 60_000;

/** How long to wait for optional parts once the essential ones work. The master IP needs 3 s, rapi 1 s. */
const OPTIONAL_START_TIMEOUT_MS = 5_000;

/**
 * Restarts what is missing of the master role on this node: luxid, wconfd, rapi or the master IP. Without this,
 * Pacemaker's recovery after a failed monitor would change nothing. Returns undefined if luxid and wconfd work at the
 * end. A missing rapi or master IP does not fail the start.
 */
export async function restoreMasterDaemons(
  context: ActionContext,
  ssconf: Ssconf,
  me: string,
  deadline: Deadline,
): Promise<ActionResult | undefined> {
  const { env, parameters } = context;
  const missing = await findMissingParts(env, parameters, ssconf.masterIp, PROBE_TIMEOUT_MS);
  if (missing.essentialParts.length + missing.optional.length === 0) return undefined;
  const all = [...missing.essentialParts, ...missing.optional];
  env.log('warning', `this node is master, but parts are missing: ${all.join('; ')}`);
  let noVoting = false;
  if (missing.essentialParts.length > 0) {
    const decision = await isNoVotingAllowed(context, ssconf, me);
    if (decision.kind === 'refused') return failureFor(decision.reason);
    noVoting = decision.kind === 'needed';
  }
  const end = env.clock.monotonic() + START_TIMEOUT_MS;
  const budgetMs = deadline.cap(START_TIMEOUT_MS);
  const started = await startMissingMasterDaemons(env, parameters, { noVoting, budgetMs });
  if (started.kind === 'failed') env.log('warning', started.message);
  // Do not wait for the full time again: without quorum, Pacemaker stops the daemons only after this start.
  const startTimeoutMs = Math.max(OPTIONAL_START_TIMEOUT_MS, end - env.clock.monotonic());
  const left = await waitUntilComplete(context, ssconf, deadline, startTimeoutMs);
  return left.essentialParts.length === 0 ? undefined : incompleteStart(left);
}

/**
 * Waits until all parts of the master role work, and returns what is still missing at the end. Checks the daemons
 * themselves, because a command's exit code does not prove that they work.
 */
export async function waitUntilComplete(
  { env, parameters }: ActionContext,
  ssconf: Ssconf,
  deadline: Deadline,
  startTimeoutMs = START_TIMEOUT_MS,
): Promise<MissingParts> {
  const end = env.clock.monotonic() + deadline.cap(startTimeoutMs);
  let optionalEnd: number | undefined;
  for (;;) {
    const missing = await findMissingParts(env, parameters, ssconf.masterIp, PROBE_TIMEOUT_MS);
    const now = env.clock.monotonic();
    if (missing.essentialParts.length === 0) {
      optionalEnd ??= Math.min(end, now + OPTIONAL_START_TIMEOUT_MS);
      if (missing.optional.length === 0 || now >= optionalEnd) return missing;
    }
    if (now >= end) return missing;
    await env.clock.sleep(POLL_MS);
  }
}

/** The result of a start after which luxid or wconfd does not work. */
export function incompleteStart({ essentialParts }: MissingParts): ActionResult {
  const log = essentialParts[0]?.startsWith('luxid') === true ? 'luxi-daemon.log' : 'wconf-daemon.log';
  return failure(
    'GNH107',
    `This node is master, but ${essentialParts.join('; ')}. See /var/log/ganeti/${log}`,
  );
}
