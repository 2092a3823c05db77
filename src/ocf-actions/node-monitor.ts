// The monitor of `ganeti-node`. It runs often, so it loads other modules only when needed.

import { unresolvedProblems } from '../cluster/changes.ts';
import type { DaemonProblems } from '../cluster/own-daemons.ts';
import { isFullMode } from '../cluster/rules/pass-settings.ts';
import { ganetiPresence, readSelf } from '../cluster/self.ts';
import { KNOWN_OFFLINE } from '../env/paths.ts';
import { isDaemonActive } from '../ganeti/daemons.ts';
import { readClusterTags, readMasterNode } from '../ganeti/ssconf.ts';
import { boundedEnv, type Deadline, deadlineIn } from '../ocf/deadline.ts';
import { describeBadSsconf, describeNoCluster, failRunState } from '../ocf/own-node.ts';
import {
  type ActionResult,
  actionFailure,
  ExitCode,
  NOT_RUNNING,
  notInstalled,
  SUCCESS,
} from '../ocf/result.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { listAllSimulations } from '../ocf/simulation.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { readRepairState } from '../state/repair-state.ts';
import { checkRunStateReadable, isMasterIpMissing, isNodeStarted } from '../state/run-state.ts';
import { findSickness, type Sickness } from '../state/sickness.ts';

type OwnDaemons = DaemonProblems & { readonly me?: string };

/** Checks the daemons of this node in full mode. Does nothing in partial mode. */
async function checkOwnDaemons(context: ActionContext, deadline: Deadline): Promise<OwnDaemons> {
  const { env } = context;
  const self = isFullMode(readClusterTags(env.files), 'node') ? await readSelf(context) : undefined;
  if (self?.address === undefined) return { optional: [] };
  const { ssconf, me, address } = self;
  const { checkDaemons, findOptionalProblems } = await import('../cluster/own-daemons.ts');
  const [essential, optional] = await Promise.all([
    checkDaemons(env, address, deadline),
    findOptionalProblems(env, ssconf, me, address),
  ]);
  return { ...essential, me, optional: [...essential.optional, ...optional] };
}

/** Time kept free for the last probe of a daemon and for the end of this process. */
const MARGIN_MS = 4_000;

/**
 * Reports whether the node role is started here. Runs a pass, unless nothing has changed since the last one. In
 * partial mode only the run state can make it fail; other problems are shown as degraded. Without a pass it then
 * starts no process and loads no other module.
 */
export async function monitor(context: ActionContext): Promise<ActionResult> {
  const { env, call, simulations } = context;
  const deadline = deadlineIn(env.clock, call.timeoutMs, MARGIN_MS);
  const readable = checkRunStateReadable(env);
  if (readable.kind === 'failed') return failRunState('read', readable.message);
  if (!isNodeStarted(env)) return await answerNotStarted(context);
  const fails = simulations.active('monitor-fails');
  if (fails !== undefined) return actionFailure(Reason.simulated, fails);
  const ssconfProblems = findSsconfProblems(context);
  // Without noded this node gets neither a new ssconf nor the order to stop its luxid. So do not reuse the result of
  // the last pass.
  const isNodedWorking = isDaemonActive(env, 'ganeti-noded');
  const sickness = findSickness(env);
  const isWell = ssconfProblems.length === 0 && isNodedWorking && !sickness && !isMasterIpMissing(env);
  const unresolved = isWell ? unresolvedProblems(env) : undefined;
  // In parallel: a slow pass must not use up the time of the daemon checks. Healthy daemons would then seem to hang.
  const [passProblems, daemons] = await Promise.all([
    unresolved ?? runMonitorPass(context, sickness),
    checkOwnDaemons(context, deadline),
    runDrbdPart(context, deadline),
  ]);
  if (daemons.failed !== undefined) return daemons.failed;
  // Ganeti sends no updates to an offline node, so its ConfD is always outdated. Do not report that.
  const isOffline = passProblems.some(
    ({ code, node }) => code === Reason.nodeBackButOffline && node === daemons.me,
  );
  const optional = daemons.optional.filter(({ code }) => !(isOffline && code === Reason.confdOutdated));
  const refused = simulations.refused.map(
    (text): Problem => ({ code: Reason.simulationFileRefused, text, topic: text }),
  );
  const simulated = listAllSimulations(env).map(
    (text): Problem => ({ code: Reason.simulated, text, topic: text }),
  );
  const shown = [...(sickness ? [sickness.problem] : []), ...passProblems, ...ssconfProblems, ...optional];
  const found = [...shown, ...refused, ...simulated];
  const reason = mergeProblems([...shown, ...(readRepairState(env)?.reasons ?? [])]);
  return reason === undefined ? { ...SUCCESS, found } : { code: ExitCode.degraded, reason, found };
}

/** A node without DRBD loads nothing for it. */
async function runDrbdPart({ env }: ActionContext, deadline: Deadline): Promise<void> {
  if (env.files.read('/proc/drbd').kind !== 'text') return;
  await (await import('../drbd/monitor.ts')).watchDrbd(boundedEnv(env, deadline));
}

async function runMonitorPass(
  context: ActionContext,
  sickness: Sickness | undefined,
): Promise<readonly Problem[]> {
  const { runNodePass } = await import('./node-pass.ts');
  return await runNodePass(context, { trigger: 'monitor', notifiedFenced: [], passWaitMs: 0, sickness });
}

async function answerNotStarted(context: ActionContext): Promise<ActionResult> {
  const { env } = context;
  if (ganetiPresence(env) === 'not-installed') {
    return notInstalled('the role cannot run here');
  }

  const mayHaveGivenWay = env.files.stat(KNOWN_OFFLINE).kind === 'file';
  if (mayHaveGivenWay) {
    const { publishGivenWayInProbe } = await import('../master/follow.ts');
    await publishGivenWayInProbe(context);
  }
  return NOT_RUNNING;
}

/** Problems with this node's copy of ssconf. Reads only one file, because every monitor calls it. */
function findSsconfProblems({ env }: ActionContext): readonly Problem[] {
  const master = readMasterNode(env.files);
  if (master.kind === 'ok') return [];
  const result = 'this node makes no decisions';
  return [master.kind === 'missing' ? describeNoCluster(result) : describeBadSsconf(master.message, result)];
}

/** Pacemaker keeps one line: the first problem, with the codes of the others. */
function mergeProblems(problems: readonly Problem[]): Problem | undefined {
  // Simulated problems come first, so that they are not taken for real ones.
  const [first, ...more] = problems.toSorted(
    (left, right) => Number(right.isSimulated === true) - Number(left.isSimulated === true),
  );
  const codes = [...new Set(more.map(({ code }) => code))].filter((code) => code !== first?.code);
  return first && { ...first, furtherCodes: codes };
}
