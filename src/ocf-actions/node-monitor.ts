// The monitor of `ganeti-node`. It runs often, so it loads other modules only when needed.

import { readCachedNodePassProblems } from '../cluster/node-pass-cache.ts';
import type { DaemonProblems } from '../cluster/own-daemons.ts';
import { isDaemonMonitoringEnabled } from '../cluster/rules/pass-settings.ts';
import { detectGanetiInstallState, readOwnNodeInfo } from '../cluster/self.ts';
import { OWN_NODE_MARKED_OFFLINE_FILE } from '../env/paths.ts';
import { isDaemonActive } from '../ganeti/daemons.ts';
import { readClusterTags, readMasterNode } from '../ganeti/ssconf.ts';
import { type Deadline, limitEnvToDeadline, startDeadline } from '../ocf/deadline.ts';
import {
  describeBadSsconf,
  describeNodeWithoutCluster,
  failForInaccessibleStateFile,
} from '../ocf/local-file-problems.ts';
import {
  type ActionResult,
  actionFailure,
  ExitCode,
  failForMissingGaneti,
  NOT_RUNNING,
  SUCCESS,
} from '../ocf/result.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { describeActiveSimulatedFaults } from '../ocf/simulation.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { findHostFault, type HostFault } from '../state/host-faults.ts';
import { readRepairState } from '../state/repair-state.ts';
import { checkRunStateReadable, isMasterIpMissing, isNodeResourceStarted } from '../state/run-state.ts';

type OwnDaemons = DaemonProblems & { readonly me?: string };

/** Checks Ganeti's daemons on this node if `agents.node-mode` is `full`, and otherwise does nothing. */
async function checkOwnDaemons(context: ActionContext, deadline: Deadline): Promise<OwnDaemons> {
  const { env } = context;
  const self = isDaemonMonitoringEnabled(readClusterTags(env.files), 'node')
    ? await readOwnNodeInfo(context)
    : undefined;
  if (self?.address === undefined) return { optional: [] };

  const { ssconf, me, address } = self;
  const { checkEssentialDaemons, findOptionalDaemonProblems } = await import('../cluster/own-daemons.ts');
  const [essential, optional] = await Promise.all([
    checkEssentialDaemons(env, address, deadline),
    findOptionalDaemonProblems(env, ssconf, me, address),
  ]);

  return { ...essential, me, optional: [...essential.optional, ...optional] };
}

/** The part of the monitor's timeout that is reserved for a last probe of a daemon and for exiting. */
const MARGIN_MS = 4_000;

/**
 * Reports whether `ganeti-node` is started here. Also checks the whole cluster, unless the cached result of
 * the last check is still valid.
 *
 * With `agents.node-mode: partial`, the monitor fails only if it cannot read its own state files. Other
 * problems yield "degraded".
 */
export async function monitor(context: ActionContext): Promise<ActionResult> {
  const { env, call, simulations } = context;
  const deadline = startDeadline(env.clock, call.timeoutMs, MARGIN_MS);

  const readable = checkRunStateReadable(env);
  if (readable.kind === 'failed') return failForInaccessibleStateFile('read', readable.message);
  if (!isNodeResourceStarted(env)) return await answerNotStarted(context);

  const simulated = simulations.active('monitor-fails');
  if (simulated !== undefined) return actionFailure(Reason.simulated, simulated);

  // Only a healthy node reuses the cached result of its last check of the cluster. A faulty one can miss
  // changes: without noded, for example, it receives neither a new ssconf nor a failover's request to stop
  // luxid.
  const ssconfProblems = findSsconfProblems(context);
  const isNodedWorking = isDaemonActive(env, 'ganeti-noded');
  const sickness = findHostFault(env);
  const isHealthy = ssconfProblems.length === 0 && isNodedWorking && !sickness && !isMasterIpMissing(env);
  const unresolved = isHealthy ? readCachedNodePassProblems(env) : undefined;

  // Check the daemons in parallel with the cluster. If a slow check of the cluster ran first, it could use up
  // the deadline, and healthy daemons would seem to hang.
  const [passProblems, daemons] = await Promise.all([
    unresolved ?? runMonitorPass(context, sickness),
    checkOwnDaemons(context, deadline),
    watchDrbdIfLoaded(context, deadline),
  ]);
  if (daemons.failed !== undefined) return daemons.failed;

  // Ganeti sends no updates to an offline node, so an outdated ConfD is not worth reporting there.
  const isOffline = passProblems.some(
    ({ code, node }) => code === Reason.nodeBackButOffline && node === daemons.me,
  );
  const optional = daemons.optional.filter(({ code }) => !(isOffline && code === Reason.confdOutdated));

  const problems = [...passProblems, ...ssconfProblems, ...optional];
  if (sickness) problems.unshift(sickness.problem);
  return toMonitorResult(context, problems);
}

/** Builds the result of a monitor that found the node role running, with or without problems. */
function toMonitorResult({ env, simulations }: ActionContext, problems: readonly Problem[]): ActionResult {
  const refused = simulations.refused.map(
    (text): Problem => ({ code: Reason.simulationFileRefused, text, topic: text }),
  );
  const simulated = describeActiveSimulatedFaults(env).map(
    (text): Problem => ({ code: Reason.simulated, text, topic: text }),
  );
  const found = [...problems, ...refused, ...simulated];

  const repairProblems = readRepairState(env)?.reasons ?? [];
  const reason = mergeProblems([...problems, ...repairProblems]);
  return reason === undefined ? { ...SUCCESS, found } : { code: ExitCode.degraded, reason, found };
}

/** Runs the monitor's DRBD checks, if the DRBD kernel module is loaded. */
async function watchDrbdIfLoaded({ env }: ActionContext, deadline: Deadline): Promise<void> {
  if (env.files.read('/proc/drbd').kind !== 'ok') return;

  const { monitorLocalDrbdDevices } = await import('../drbd/monitor.ts');
  await monitorLocalDrbdDevices(limitEnvToDeadline(env, deadline));
}

async function runMonitorPass(
  context: ActionContext,
  sickness: HostFault | undefined,
): Promise<readonly Problem[]> {
  const { runNodePass } = await import('./node-pass.ts');
  return await runNodePass(context, { trigger: 'monitor', notifiedFenced: [], passWaitMs: 0, sickness });
}

async function answerNotStarted(context: ActionContext): Promise<ActionResult> {
  const { env } = context;
  if (detectGanetiInstallState(env) === 'not-installed') {
    return failForMissingGaneti('the role cannot run here');
  }

  const mayHaveGivenWay = env.files.stat(OWN_NODE_MARKED_OFFLINE_FILE).kind === 'file';
  if (mayHaveGivenWay) {
    const { updateYieldedAttributeInProbe } = await import('../master/follow.ts');
    await updateYieldedAttributeInProbe(context);
  }
  return NOT_RUNNING;
}

/**
 * Returns the problems with the local ssconf. Checks only ssconf_master_node, to keep every monitor cheap.
 */
function findSsconfProblems({ env }: ActionContext): readonly Problem[] {
  const master = readMasterNode(env.files);
  if (master.kind === 'ok') return [];

  const result = 'this node makes no decisions';
  return [
    master.kind === 'missing'
      ? describeNodeWithoutCluster(result)
      : describeBadSsconf(master.message, result),
  ];
}

/** Merges problems into the one line that Pacemaker keeps: the first problem, and the codes of the others. */
function mergeProblems(problems: readonly Problem[]): Problem | undefined {
  // Simulated problems come first, so that they are not taken for real ones.
  const [first, ...more] = problems.toSorted(
    (left, right) => Number(right.isSimulated === true) - Number(left.isSimulated === true),
  );
  if (first === undefined) return undefined;

  const codes = [...new Set(more.map(({ code }) => code))].filter((code) => code !== first.code);
  return { ...first, furtherCodes: codes };
}
