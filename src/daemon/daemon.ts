// The loop of `ganeti-maintd`: repairs, incidents and balancing, as long as this node is the master.

import { isDeepStrictEqual } from 'node:util';
import { invalidateNodePassCache } from '../cluster/node-pass-cache.ts';
import { askPeersAboutMaster } from '../cluster/peers.ts';
import { findMajorityMaster } from '../cluster/rules/votes.ts';
import { checkIfMasterIsSelf } from '../cluster/self.ts';
import type { Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { errorMessageOf, errorStackOf } from '../env/format.ts';
import { EVENT_LOG_FILE, MAINTD_PID_FILE } from '../env/paths.ts';
import { formatProcessIdentity, readFileOrEmpty } from '../env/process.ts';
import { MAINTD_REASON_TRAIL_TEXT } from '../ganeti/job-preconditions.ts';
import { listKilledJobs, listRunningOpcodes } from '../ganeti/jobs.ts';
import { GANETI_CONFIG_FILE, readClusterTags, readSsconf, ssconfPath } from '../ganeti/ssconf.ts';
import { createStatusCache, type StatusCache } from '../health/observe.ts';
import { runNextStepForFaultyNodes } from '../incidents/jobs.ts';
import { type MaintdStatusApiData, toMaintdStatusApiData } from '../monitoring/daemon-view.ts';
import { listPendingJobs } from '../nodes/rules/jobs.ts';
import { readCorosyncRingFingerprint } from '../pacemaker/membership.ts';
import { MAX_PERMISSION_CONTEXT_AGE_MS } from '../permissions/rules/conditions.ts';
import { Reason } from '../problems/codes.ts';
import { formatProblem, type Problem } from '../problems/problem.ts';
import { type RepairPassFailure, type RepairPassReport, runRepairPass } from '../repair/pass.ts';
import { hasUninterruptibleExport } from '../repair/rules/blocking-jobs.ts';
import { findNeededNodes } from '../repair/rules/needed-nodes.ts';
import {
  computeNextPassDelayMs,
  hasFailoverBacklog,
  hasFailoverWaitingForDrbd,
  type NodeFaultSummary,
  summarizeRepairPass,
} from '../repair/summary.ts';
import { writeDaemonHeartbeat } from '../state/daemon-progress.ts';
import { readRecentLogEntries } from '../state/event-log.ts';
import { IDLE_REPAIR_STATE, type RepairState, writeRepairState } from '../state/repair-state.ts';
import { isMaintenanceDaemonRunning } from '../state/run-state.ts';
import { createTasks, type DaemonTasks } from './tasks.ts';

/** The exit code on a node that is not the master. Ganeti's own master daemons use the same one. */
export const EXIT_NOT_MASTER = 11;

export const EXIT_FAILURE = 1;

/** How often the daemon checks for changes. Each check costs about a millisecond. */
export const POLL_MS = { busy: 500, idle: 1_000 } as const;

/**
 * The minimum idle time after a repair pass, as a multiple of the pass's duration. It keeps the daemon from
 * taking too much CPU time from Ganeti's jobs.
 */
const REST_FACTOR = 3;

/**
 * The maximum idle time after a slow repair pass, so that repairs continue soon after a hung luxid answers
 * again.
 */
const MAX_REST_MS = 20_000;

/**
 * How long the daemon's heartbeat is valid, during a repair pass and while idle. If the heartbeat expires,
 * the resource agent's monitor restarts the daemon.
 *
 * A repair pass gets more time, because each of its queries to luxid may take 30 s.
 */
const PROGRESS_MS = { pass: MAX_PERMISSION_CONTEXT_AGE_MS, idle: 60_000 } as const;

interface DaemonOptions {
  /** Whether to start without asking the nodes who the master is. The caller has already checked that. */
  readonly noVoting?: boolean;
  /** A callback that receives the data for the daemon's HTTP server after each repair pass. */
  readonly publish?: (view: MaintdStatusApiData) => void;
  /** The cluster status that the tasks share with the HTTP server. */
  readonly view?: StatusCache;
}

/**
 * Repairs instances and reacts to faults of nodes, as long as this node is the Ganeti master.
 *
 * The daemon waits for no job: each repair pass submits the jobs that can run now, and the next change in the
 * cluster starts the next pass. All lasting state is in Ganeti's tags and in the reason trails of jobs, so
 * the daemon may be killed at any time.
 *
 * @returns The exit code.
 */
export async function runMaintenanceDaemon(env: Env, options: DaemonOptions = {}): Promise<number> {
  if (isMaintenanceDaemonRunning(env)) {
    env.log('error', 'the maintenance daemon already runs here. Nothing was done.');
    return EXIT_FAILURE;
  }

  const isMaster = await isThisNodeMaster(env);
  if (!isMaster) {
    env.log('info', 'this node is not the Ganeti master, so the maintenance daemon ends');
    return EXIT_NOT_MASTER;
  }

  const isConfirmed = options.noVoting === true || (await isConfirmedByVote(env));
  if (!isConfirmed) {
    const text =
      'most nodes do not confirm that this node is the master. The maintenance daemon does not start';
    env.log(
      'error',
      `${text}. Compare gnt-cluster getmaster on all nodes. Only if no other master can run, add: --no-voting --yes-do-it`,
    );
    return EXIT_NOT_MASTER;
  }

  // Write the heartbeat before the PID file, because the resource agent's monitor restarts a daemon that has
  // a PID file but no heartbeat.
  const owner = formatProcessIdentity(env);
  writeDaemonHeartbeat(env, owner, PROGRESS_MS.pass);

  // The PID file needs no lock. Two daemons would do no harm, since a separate lock lets only one repair pass
  // run at a time.
  const written = env.files.write(MAINTD_PID_FILE, owner);
  if (written.kind === 'failed') {
    env.log('error', `${written.message}. The maintenance daemon does not start. Free space under /run.`);
    return EXIT_FAILURE;
  }

  const code = await workWhileMaster({ ...env, jobMark: MAINTD_REASON_TRAIL_TEXT }, owner, options);
  const why = code === 0 ? 'it was stopped' : 'this node is not master';
  env.log('info', `the maintenance daemon ends: ${why}`);
  return code;
}

/**
 * How many times the starting daemon asks the nodes who the master is, and the pause between attempts. The
 * values are those of Ganeti's master daemons (Daemon/Utils.hs).
 */
const VOTES = { rounds: 6, pauseMs: 10_000 } as const;

/** Asks all nodes for their master, and returns whether more than half of them name this node. */
async function isConfirmedByVote(env: Env): Promise<boolean> {
  for (let round = 0; round < VOTES.rounds; round++) {
    if (round > 0) await env.clock.sleep(VOTES.pauseMs);

    const ssconf = readSsconf(env.files).value;
    if (ssconf === undefined) continue;

    const { masterNode, nodeList } = ssconf;
    const peers = await askPeersAboutMaster(env, ssconf, [{ ask: 'noded', nodes: nodeList }]);
    if (findMajorityMaster(peers, nodeList) === masterNode) return true;
  }
  return false;
}

/**
 * Runs repair passes and background tasks until the daemon is stopped or the master changes, and returns the
 * exit code.
 */
async function workWhileMaster(env: Env, owner: string, options: DaemonOptions): Promise<number> {
  const { clock } = env;
  let state: RepairState = { ...IDLE_REPAIR_STATE, atMs: clock.now() };
  const tasks = createTasks(env, options.view ?? createStatusCache(env));
  const { runner } = tasks;

  for (;;) {
    // Read the change markers before the repair pass. If the cluster changes during the pass, they will
    // differ afterwards and trigger another pass.
    const markers = readChangeMarkers(env, tasks);
    const offlineJobs = readOfflineJobs(env);
    if (!ownsPidFile(env, owner)) return 0;

    writeDaemonHeartbeat(env, owner, PROGRESS_MS.pass);
    const isMaster = await isThisNodeMaster(env);
    if (!isMaster) return EXIT_NOT_MASTER;

    const beganMs = clock.monotonic();
    const { pass, problems, state: newState } = await runMaintdPass(env, state, tasks);
    logNewReasons(env, state, newState);
    state = newState;
    options.publish?.(toMaintdStatusApiData(env, state, pass));

    // The idle time after a repair pass grows with the duration of the pass, to limit CPU use. Exclude the
    // time spent waiting for nodes: it costs no CPU, and a dead node's timeouts would delay the failovers.
    const waitedMs = (pass?.instancesSnapshot.waitedMs ?? 0) + (pass?.reconciled.tookMs ?? 0);
    const tookMs = clock.monotonic() - beganMs - waitedMs;
    env.log('debug', `pass of ${Math.round(tookMs)} ms: ${JSON.stringify(state)}`);

    // After a minimum idle time, the next repair pass begins when the cluster changes or the regular interval
    // ends. The guests of a node that has just died do not wait for the end of that idle time.
    // Scenario: `a-slow-pass-does-not-delay-the-guests-of-the-next-dead-node`.
    const { restEndMs, nextPassMs } = scheduleNextPass(env, state, pass, tookMs);
    const isPassDue = (): boolean =>
      clock.monotonic() >= nextPassMs ||
      !isDeepStrictEqual(problems, runner.listProblems()) ||
      hasRelevantChange(markers, readChangeMarkers(env, tasks), pass);
    const isResting = (): boolean =>
      clock.monotonic() < restEndMs ? !hasNewOfflineJob(env, offlineJobs) : !isPassDue();
    await runTasksWhile(isResting, { env, owner, state, runner });
  }
}

/** Returns the monotonic times at which the next repair pass may begin, and at which it is due. */
function scheduleNextPass(
  { clock }: Env,
  state: RepairState,
  pass: RepairPassReport | undefined,
  tookMs: number,
): Record<'restEndMs' | 'nextPassMs', number> {
  const nowMs = clock.monotonic();

  // Guests whose jobs were canceled stay down until the next pass.
  if (pass?.hasCanceledJobs === true) return { restEndMs: nowMs, nextPassMs: nowMs };

  // A guest that waits for DRBD stays down too, usually for less time than the rest would take.
  // Scenario: `a-slow-pass-does-not-delay-a-failover-that-waits-for-drbd`.
  const restMs = hasFailoverWaitingForDrbd(pass) ? 0 : Math.min(MAX_REST_MS, REST_FACTOR * tookMs);
  const restEndMs = nowMs + restMs;
  return { restEndMs, nextPassMs: restEndMs + computeNextPassDelayMs(state, pass) };
}

interface RestContext extends Pick<DaemonTasks, 'runner'> {
  readonly env: Env;
  readonly owner: string;
  readonly state: RepairState;
}

/**
 * Runs the background tasks between two repair passes, and keeps the daemon's heartbeat and state file fresh.
 *
 * Due tasks are started even if the next pass follows immediately.
 */
async function runTasksWhile(isResting: () => boolean, context: RestContext): Promise<void> {
  const { env, owner, state, runner } = context;
  const { clock } = env;
  let renewMs = 0;

  do {
    if (clock.monotonic() >= renewMs) {
      writeDaemonHeartbeat(env, owner, PROGRESS_MS.idle);
      writeRepairState(env, owner, { ...state, taskSuccesses: runner.successes });
      renewMs = clock.monotonic() + PROGRESS_MS.idle / 3;
    }

    runner.startDue();
    await clock.sleep(state.open ? POLL_MS.busy : POLL_MS.idle);
  } while (ownsPidFile(env, owner) && isResting());
}

/** Whether the PID file still names this process. The master agent deletes the file to stop the daemon. */
function ownsPidFile(env: Env, owner: string): boolean {
  return readFileOrEmpty(env, MAINTD_PID_FILE) === owner;
}

async function isThisNodeMaster(env: Env): Promise<boolean> {
  const master = await checkIfMasterIsSelf({ env, call: { onNode: undefined } });
  return master === 'ours';
}

interface MaintdPassResult {
  readonly state: RepairState;
  /** The report of the repair pass, or undefined if the pass could not run. */
  readonly pass: RepairPassReport | undefined;
  /** The problems that the background tasks reported at the end of the repair pass. */
  readonly problems: readonly Problem[];
}

/** Runs one repair pass, hands its outcome to the background tasks, and returns the new repair state. */
async function runMaintdPass(env: Env, last: RepairState, tasks: DaemonTasks): Promise<MaintdPassResult> {
  const atMs = env.clock.now();
  const { outcome, faults, repairs } = await repairAndReact(env, last, tasks);
  tasks.runner.follow(repairs ?? outcome);

  const problems = tasks.runner.listProblems();
  const faultsWithProblems = faults && { ...faults, reasons: [...problems, ...faults.reasons] };
  const summary = summarizeRepairPass(last, outcome, atMs, faultsWithProblems);

  const pass = outcome.value;
  const answers = [...(pass?.instancesSnapshot.answers ?? [])];
  const dead = answers.filter(([, answer]) => answer.kind === 'dead').map(([node]) => node);

  // The node agent brings the needed nodes back, and would not notice a new need while it uses its cache.
  const needs = pass && findNeedsOfPass(pass);
  const hasNewNeeds = Boolean(needs?.nodes.length) && !isDeepStrictEqual(needs, last.needs);
  if (hasNewNeeds) invalidateNodePassCache(env);

  return { state: { ...summary, dead, needs, balancing: tasks.balancing.status }, pass, problems };
}

function findNeedsOfPass({ plan, facts, instancesSnapshot }: RepairPassReport): RepairState['needs'] {
  const offline = instancesSnapshot.cluster.nodes.filter((node) => node.offline).map(({ name }) => name);
  return findNeededNodes(plan, facts, offline);
}

interface RepairsAndFaults {
  readonly outcome: Result<RepairPassReport, RepairPassFailure>;
  readonly faults?: NodeFaultSummary;
  /**
   * The result of the instance repairs. It is set only if the next step, the handling of node faults, threw
   * an exception. `outcome` then holds that error instead of this result.
   */
  readonly repairs?: Result<RepairPassReport, RepairPassFailure> | undefined;
}

/**
 * Repairs instances, then handles the hardware faults that nodes report. An exception in either step is
 * logged, and returned as an outcome of kind `refused`.
 */
async function repairAndReact(env: Env, last: RepairState, tasks: DaemonTasks): Promise<RepairsAndFaults> {
  let repairs: Result<RepairPassReport, RepairPassFailure> | undefined;
  try {
    repairs = await runRepairPass({
      env,
      trigger: 'maintd',
      isUnattended: true,
      offlineJobs: readOfflineJobs(env),
      reachability: tasks.instances,
      failedStarts: tasks.diskLocks,
    });
    if (repairs.kind === 'refused') return { outcome: repairs };

    const faults = await runNextStepForFaultyNodes(env, repairs.value, tasks.faults, last.incidents);
    return { outcome: repairs, faults };
  } catch (error) {
    env.log('error', `GNH011 the repair pass failed: ${errorStackOf(error)}`);
    const text = `The repair pass fails (${errorMessageOf(error)}), so no instance is repaired.`;
    return { outcome: { kind: 'refused', code: Reason.internalError, text }, repairs };
  }
}

function logNewReasons(env: Env, last: RepairState, state: RepairState): void {
  for (const problem of state.reasons) {
    // A busy repair lock is normal while an administrator runs `gnt-ha repair`.
    if (problem.code === Reason.repairsAlreadyRunning) continue;

    const isNew = !last.reasons.some((reason) => reason.text === problem.text);
    if (isNew) env.log('warning', formatProblem(problem));
  }
}

/** Returns the unfinished jobs with which this host marks nodes offline, by node. */
function readOfflineJobs(env: Env): ReadonlyMap<string, number> {
  const jobs = listPendingJobs(readRecentLogEntries(env)).filter(({ what }) => what === 'offline');
  return new Map(jobs.map(({ node, job }) => [node, job]));
}

/** Whether this host has submitted a job to mark a node offline since `known` was read. */
function hasNewOfflineJob(env: Env, known: ReadonlyMap<string, number>): boolean {
  return [...readOfflineJobs(env)].some(([node, job]) => known.get(node) !== job);
}

/**
 * Values, such as file timestamps and counters, that change whenever the daemon may have new work. Two
 * readings are only compared for equality.
 */
interface ChangeMarkers {
  /**
   * The markers of Ganeti's configuration and of the running guests. Every instance failover changes them.
   */
  readonly ofFailovers: object;
  readonly others: object;
}

/**
 * Reads the values by which the daemon detects changes in Ganeti's configuration, Corosync's membership, the
 * resource agents' event log, the nodes' reports and the list of killed jobs.
 * Scenario: `a-killed-job-does-not-hold-up-a-maintenance`.
 */
function readChangeMarkers(env: Env, { runner, instances }: DaemonTasks): ChangeMarkers {
  const running = listRunningOpcodes(env.files);

  // Watch the ssconf files too. Ganeti writes them after config.data, so a repair pass triggered by
  // config.data alone could still read the old master's name.
  const files = [...['master_node', 'master_ip', 'cluster_tags'].map(ssconfPath), EVENT_LOG_FILE];

  return {
    ofFailovers: { config: env.files.stat(GANETI_CONFIG_FILE), instanceChanges: instances.changes },
    others: {
      files: files.map((file) => env.files.stat(file)),
      ring: readCorosyncRingFingerprint(env),
      taskChanges: runner.changes - instances.changes,
      hasLastingExport: running.length > 0 && hasUninterruptibleExport(running, readClusterTags(env.files)),
      killedJobs: listKilledJobs(env),
    },
  };
}

/** Whether the cluster has changed in a way that calls for a new repair pass. */
function hasRelevantChange(
  before: ChangeMarkers,
  now: ChangeMarkers,
  pass: RepairPassReport | undefined,
): boolean {
  if (!isDeepStrictEqual(now.others, before.others)) return true;
  if (isDeepStrictEqual(now.ofFailovers, before.ofFailovers)) return false;

  // While more failovers are waiting, a finished failover triggers no repair pass. Extra passes would take
  // CPU time from the failover jobs. A pass runs every few seconds anyway.
  return pass === undefined || !hasFailoverBacklog(pass);
}
