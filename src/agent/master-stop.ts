import { stopMaintenanceDaemon } from '../apply/maintenance-daemon.ts';
import { masterReportText } from '../core/master.ts';
import type { Env } from '../env/env.ts';
import { hasInvalidPidFile, isSuspended, readDaemonState } from '../ganeti/daemons.ts';
import {
  endStartingDaemons,
  MASTER_DAEMONS,
  stopLeftoverMasterDaemons,
  stopMasterDaemons,
} from '../ganeti/master-daemons.ts';
import { readMasterNode } from '../ganeti/ssconf.ts';
import { forgetUnchanged } from '../observe/changes.ts';
import { identifyNode } from '../observe/self.ts';
import { type Deadline, deadlineIn } from '../ocf/deadline.ts';
import { type ActionResult, failure, SUCCESS } from '../ocf/result.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { appendEvents } from '../state/event-log.ts';
import { markSteppedDown, readRunState } from '../state/run-state.ts';

/** A stop should take at most 1 s. The quorum query gets half of it. */
const STOP_QUORUM_TIMEOUT_MS = 500;

/** Used if master daemons run here. They are stopped if no answer comes, so a busy host gets more time. */
const QUORUM_TIMEOUT_WITH_DAEMONS_MS = 1_500;

/**
 * Longest wait for master daemons that are still starting. After they are stopped, Ganeti's init script still runs
 * for about 3 s.
 */
const STOP_STARTING_TIMEOUT_MS = 15_000;

/**
 * Steps down as master, in every state of the host. With quorum the daemons may go on: the failover on the next
 * master stops them. It cannot find daemons that are still starting, so those are stopped here. If quorum is lost or
 * unknown, the daemons and the master IP are stopped here, to prevent a split brain.
 */
export async function stop(context: ActionContext): Promise<ActionResult> {
  const { env, call, parameters, simulations } = context;
  const deadline = deadlineIn(env.clock, call.timeoutMs);
  const simulated = simulations.active('stop-fails');
  if (simulated !== undefined) return failure('GNH009', simulated);
  stopMaintenanceDaemon(env);
  const before = readRunState(env);
  const master = readMasterNode(env.files, parameters.dataDir);
  const steppedDown = markSteppedDown(env, parameters.stopMode === 'release');
  if (steppedDown.kind === 'failed')
    env.log('warning', `GNH116 stepped down, but this could not be recorded: ${steppedDown.message}`);
  forgetUnchanged(env);
  const activeDaemons = MASTER_DAEMONS.filter(
    (daemon) => readDaemonState(env, parameters.runDir, daemon).kind === 'running',
  );
  // No Ganeti here, or another node is certainly master. Then no master daemon may run here, even with quorum.
  if (before !== 'started' && master.kind === 'missing' && activeDaemons.length === 0) return SUCCESS;
  if (before !== 'started' && master.kind === 'ok') {
    if ((await identifyNode(context, master.name)) === 'another') {
      await stopLeftovers(context, activeDaemons, master.name, deadline);
      return SUCCESS;
    }
  }
  const why =
    (activeDaemons.length > 0 ? await reasonIfReplaced(context) : undefined) ??
    (await reasonToStopDaemons(context, activeDaemons.length > 0));
  const ended = activeDaemons.includes('ganeti-luxid') ? '' : await stopBootingMaster(context, deadline);
  const goOn = 'this partition has quorum; the daemons run until the next failover stops them';
  const text = why ?? (ended === '' ? goOn : `this partition has quorum; ${ended}`);
  if (before === 'started') appendEvents(env, 'master-stop', [{ event: 'master-stepped-down', text }]);
  if (why !== undefined) await stopDaemons(context, why, deadline);
  return SUCCESS;
}

/**
 * Stops master daemons that are still starting, for example during boot. The failover on the next master cannot find
 * them. They would win their vote after it, and cause a split brain.
 */
async function stopBootingMaster({ env, parameters }: ActionContext, deadline: Deadline): Promise<string> {
  if (parameters.stopMode === 'release') return '';
  const budgetMs = Math.min(STOP_STARTING_TIMEOUT_MS, deadline.left() / 2);
  const ended = await endStartingDaemons(env, parameters.runDir, budgetMs);
  if (ended.kind === 'done') return ended.how;
  env.log('error', `GNH117 master daemons not all stopped: ${ended.message}`);
  return ended.message;
}

async function reasonToStopDaemons(
  { env, parameters }: ActionContext,
  daemonsToLose: boolean,
): Promise<string | undefined> {
  switch (parameters.stopMode) {
    case 'release':
      return undefined;
    case 'daemons':
      return 'stop_mode=daemons';
    case 'auto': {
      const { queryQuorum } = await import('../pacemaker/membership.ts');
      const quorumTimeoutMs = daemonsToLose ? QUORUM_TIMEOUT_WITH_DAEMONS_MS : STOP_QUORUM_TIMEOUT_MS;
      const quorum = await queryQuorum(env, quorumTimeoutMs);
      if (quorum.kind === 'unavailable') return `quorum unknown (${quorum.message})`;
      if (!quorum.quorum) return 'this partition has no quorum';
      return daemonsToLose ? reasonFailoverCannotStop(env, parameters.runDir) : undefined;
    }
    default:
      return parameters.stopMode satisfies never;
  }
}

/**
 * Returns why the failover on the next master cannot stop the daemons here, or undefined if it can. It reaches them
 * only through noded, which calls daemon-util.
 */
function reasonFailoverCannotStop(env: Env, runDir: string): string | undefined {
  const noded = readDaemonState(env, runDir, 'ganeti-noded');
  const works = noded.kind === 'unknown' || (noded.kind === 'running' && !isSuspended(env, noded.pid));
  if (!works) return 'ganeti-noded does not work here, so the next master cannot stop the daemons';
  const strange = MASTER_DAEMONS.find((daemon) => hasInvalidPidFile(env, runDir, daemon));
  return strange === undefined
    ? undefined
    : `${runDir}/${strange}.pid is not a file, so the next master cannot stop the daemons`;
}

/**
 * Returns a reason if the other nodes already have another master. Then no further failover comes that would stop the
 * daemons here.
 */
async function reasonIfReplaced(context: ActionContext): Promise<string | undefined> {
  if (context.parameters.stopMode === 'release') return undefined;
  const { determineRole } = await import('../observe/master-role.ts');
  const role = await determineRole(context);
  return role.kind === 'stale' ? `${masterReportText(role)} as master` : undefined;
}

/**
 * Stops master daemons on a node that is not master. They can come from a killed failover: its wconfd keeps running,
 * and was started without a vote.
 */
async function stopLeftovers(
  { env, parameters }: ActionContext,
  activeDaemons: readonly string[],
  master: string,
  deadline: Deadline,
): Promise<void> {
  if (activeDaemons.length === 0) return;
  env.log('warning', `stopping ${activeDaemons.join(', ')} on this node: ssconf names ${master} as master`);
  const stopped = await stopLeftoverMasterDaemons(env, parameters.runDir, deadline.left());
  if (stopped.kind === 'failed')
    env.log('error', `GNH117 master daemons not all stopped: ${stopped.message}`);
}

async function stopDaemons(
  { env, parameters }: ActionContext,
  why: string,
  deadline: Deadline,
): Promise<void> {
  env.log('warning', `stopping the master daemons and the master IP: ${why}`);
  const stopped = await stopMasterDaemons(env, parameters, deadline.left());
  if (stopped.kind === 'failed')
    env.log('error', `GNH117 master daemons not all stopped: ${stopped.message}`);
}
