// The loop of `ganeti-maintd`: repairs, incidents and balancing, as long as this node is the master.

import { isDeepStrictEqual } from 'node:util';
import { askPeers } from '../cluster/peers.ts';
import { readSetting } from '../cluster/rules/setting-tags.ts';
import { majorityMaster } from '../cluster/rules/votes.ts';
import { identifyMaster } from '../cluster/self.ts';
import type { Env } from '../env/env.ts';
import { messageOf, stackOf } from '../env/format.ts';
import { EVENT_LOG_FILE, MAINTD_PID_FILE } from '../env/paths.ts';
import { ownerLine, readText } from '../env/process.ts';
import { JOB_MARK } from '../ganeti/conditions.ts';
import { listKilledJobs, listRunningOpcodes } from '../ganeti/jobs.ts';
import { GANETI_CONFIG, readClusterTags, readSsconf, ssconfPath } from '../ganeti/ssconf.ts';
import { type SharedStatus, shareClusterView } from '../health/observe.ts';
import { reactToFaults } from '../incidents/jobs.ts';
import { withdrawOverduePreference } from '../incidents/pacemaker.ts';
import { type MaintdView, viewOf } from '../monitoring/daemon-view.ts';
import { pendingJobs } from '../nodes/rules/jobs.ts';
import { ringIdentity } from '../pacemaker/membership.ts';
import { MAX_SITUATION_AGE_MS } from '../permissions/rules/conditions.ts';
import { Reason } from '../problems/codes.ts';
import { formatProblem } from '../problems/problem.ts';
import { type PassRefusal, type RepairPassReport, runRepairPass } from '../repair/pass.ts';
import { hasLastingExport } from '../repair/rules/blocking-jobs.ts';
import { hasWaitingFailovers, nextPassIn, summarizePass } from '../repair/summary.ts';
import { readEntriesForPass } from '../state/event-log.ts';
import { promiseProgress } from '../state/progress.ts';
import { NO_REPAIRS, type RepairState, writeRepairState } from '../state/repair-state.ts';
import { isMaintenanceDaemonRunning } from '../state/run-state.ts';
import { createTasks, type DaemonTasks } from './tasks.ts';

/** The same exit codes as Ganeti's own master daemons. */
export const EXIT_NOT_MASTER = 11;

export const EXIT_FAILURE = 1;

/** How often the daemon checks for changes. Each check costs about a millisecond. */
export const POLL_MS = { busy: 500, idle: 1_000 } as const;

/** The rest after a pass, compared with its duration. Jobs run meanwhile, and a pass takes CPU time from them. */
const REST_FACTOR = 3;

/** A luxid that hangs makes a pass long. The repairs must go on soon after it answers again. */
const MAX_REST_MS = 20_000;

/**
 * After these times the monitor replaces the daemon. A pass may wait 30 s for each of several answers of luxid. Between
 * passes the promise is renewed after a third of its time.
 */
const PROGRESS_MS = { pass: MAX_SITUATION_AGE_MS, idle: 60_000 } as const;

interface DaemonOptions {
  /** The caller has made sure that this node is the master. So the other nodes need not confirm it. */
  readonly noVoting?: boolean;
  /** Receives what the daemon shows over HTTP, after each pass. */
  readonly publish?: (view: MaintdView) => void;
  /** The views that the HTTP answers use, too. */
  readonly view?: SharedStatus;
}

/**
 * Repairs instances and reacts to faults of nodes, as long as this node is the Ganeti master. Waits for no job: each
 * pass submits what is possible, and the next change starts the next pass. Everything that must last is in Ganeti's
 * tags and in the reasons of the jobs. So the daemon may be killed at any time. Returns the exit code.
 */
export async function runMaintenanceDaemon(env: Env, options: DaemonOptions = {}): Promise<number> {
  const fail = (text: string): number => {
    env.log('error', text);
    return EXIT_FAILURE;
  };
  if (isMaintenanceDaemonRunning(env)) {
    return fail('the maintenance daemon already runs here. Nothing was done.');
  }
  if (!(await isMaster(env))) {
    env.log('info', 'this node is not the Ganeti master, so the maintenance daemon ends');
    return EXIT_NOT_MASTER;
  }
  if (options.noVoting !== true && !(await isConfirmed(env))) {
    const text =
      'most nodes do not confirm that this node is the master. The maintenance daemon does not start';
    env.log(
      'error',
      `${text}. Compare gnt-cluster getmaster on all nodes. Only if no other master can run, add: --no-voting --yes-do-it`,
    );
    return EXIT_NOT_MASTER;
  }
  const owner = ownerLine(env);
  // This comes first: the monitor replaces a daemon that has promised nothing.
  promiseProgress(env, owner, PROGRESS_MS.pass);
  // Two daemons would do no harm: only one pass runs at a time. So this file needs no lock.
  const written = env.files.write(MAINTD_PID_FILE, owner);
  if (written.kind === 'failed') {
    return fail(`${written.message}. The maintenance daemon does not start. Free space under /run.`);
  }
  const code = await workWhileMaster({ ...env, jobMark: JOB_MARK }, owner, options);
  const why = code === 0 ? 'it was stopped' : 'this node is not master';
  env.log('info', `the maintenance daemon ends: ${why}`);
  return code;
}

/** As Ganeti's own master daemons do it (Daemon/Utils.hs). */
const VOTES = { rounds: 6, pauseMs: 10_000 } as const;

/** Asks all nodes which master they know. More than half of them must name this one. */
async function isConfirmed(env: Env): Promise<boolean> {
  for (let round = 0; round < VOTES.rounds; round++) {
    if (round > 0) await env.clock.sleep(VOTES.pauseMs);
    const { ssconf } = readSsconf(env.files);
    if (ssconf === undefined) continue;
    const { masterNode, nodeList } = ssconf;
    const peers = await askPeers(env, ssconf, [{ ask: 'noded', nodes: nodeList }]);
    if (majorityMaster(peers, nodeList) === masterNode) return true;
  }
  return false;
}

/** Returns the exit code. */
async function workWhileMaster(
  env: Env,
  owner: string,
  { publish, view = shareClusterView(env) }: DaemonOptions,
): Promise<number> {
  const { clock } = env;
  let state: RepairState = { ...NO_REPAIRS, atMs: clock.now() };
  const tasks = createTasks(env, view);
  const { runner } = tasks;
  for (;;) {
    // Read the marks first, so that no change is missed.
    const marks = readMarks(env, tasks);
    if (!isWanted(env, owner)) return 0;
    promiseProgress(env, owner, PROGRESS_MS.pass);
    if (!(await isMaster(env))) return EXIT_NOT_MASTER;
    const beganMs = clock.monotonic();
    const { pass, problems, ...result } = await runMaintdPass(env, state, tasks);
    logNewReasons(env, state, result.state);
    state = result.state;
    publish?.(viewOf(env, state, pass));
    // Waiting for the nodes takes no CPU time. A rest after a node that has just died would delay its failovers.
    const waitedMs = (pass?.observation.waitedMs ?? 0) + (pass?.reconciled.tookMs ?? 0);
    const tookMs = clock.monotonic() - beganMs - waitedMs;
    env.log('debug', `pass of ${Math.round(tookMs)} ms: ${JSON.stringify(state)}`);
    const restEndMs = clock.monotonic() + Math.min(MAX_REST_MS, REST_FACTOR * tookMs);
    const endMs = restEndMs + nextPassIn(state, pass);
    const isUnchanged = (): boolean =>
      clock.monotonic() < endMs &&
      isDeepStrictEqual(problems, runner.listProblems()) &&
      !hasNews(marks, readMarks(env, tasks), pass);
    const isResting = (): boolean => clock.monotonic() < restEndMs || isUnchanged();
    await runTasksWhile(isResting, { env, owner, state, runner });
  }
}

type Rest = Pick<DaemonTasks, 'runner'> & Readonly<{ env: Env; owner: string; state: RepairState }>;

/** The time between two passes. It begins with writing `state`, and the tasks get at least one turn. */
async function runTasksWhile(isResting: () => boolean, { env, owner, state, runner }: Rest): Promise<void> {
  const { clock } = env;
  let renewMs = 0;
  do {
    if (clock.monotonic() >= renewMs) {
      promiseProgress(env, owner, PROGRESS_MS.idle);
      writeRepairState(env, owner, { ...state, taskSuccesses: runner.successes });
      renewMs = clock.monotonic() + PROGRESS_MS.idle / 3;
    }
    runner.startDue();
    await clock.sleep(POLL_MS[state.open ? 'busy' : 'idle']);
  } while (isWanted(env, owner) && isResting());
}

/** The agent deletes the file to stop the daemon. */
function isWanted(env: Env, owner: string): boolean {
  return readText(env, MAINTD_PID_FILE) === owner;
}

async function isMaster(env: Env): Promise<boolean> {
  return (await identifyMaster({ env, call: { onNode: undefined } })) === 'ours';
}

/** Runs one pass, and lets the tasks follow it. `pass` is undefined if it has learned nothing. */
async function runMaintdPass(env: Env, last: RepairState, tasks: DaemonTasks) {
  const atMs = env.clock.now();
  const { outcome, faults, repairs } = await repairAndReact(env, last, tasks);
  tasks.runner.follow(repairs ?? outcome);
  const problems = tasks.runner.listProblems();
  const pass = outcome.kind === 'done' ? outcome : undefined;
  const found = faults && { ...faults, reasons: [...problems, ...faults.reasons] };
  const summary =
    outcome.kind === 'off'
      ? { ...NO_REPAIRS, atMs, off: true as const }
      : summarizePass(last, outcome, atMs, found);
  const dead = [...(pass?.observation.answers ?? [])].flatMap(([node, { kind }]) =>
    kind === 'dead' ? [node] : [],
  );
  return { state: { ...summary, dead, balancing: tasks.balancing.status }, pass, problems };
}

/** Repairs instances, then reacts to faults. An error does not stop the daemon, and the tasks still get `repairs`. */
async function repairAndReact(env: Env, last: RepairState, tasks: DaemonTasks) {
  await withdrawOverduePreference(env);
  if (!readSetting(readClusterTags(env.files), 'repairs.enabled')) {
    return { outcome: { kind: 'off' } as const };
  }
  let repairs: RepairPassReport | PassRefusal | undefined;
  try {
    repairs = await runRepairPass({
      env,
      trigger: 'maintd',
      unattended: true,
      offlining: offliningJobs(env),
      reachability: tasks.instances,
    });
    if (repairs.kind === 'refused') return { outcome: repairs };
    return { outcome: repairs, faults: await reactToFaults(env, repairs, tasks.faults, last.incidents) };
  } catch (error) {
    env.log('error', `GNH011 the repair pass failed: ${stackOf(error)}`);
    const text = `The repair pass fails (${messageOf(error)}), so no instance is repaired.`;
    return { outcome: { kind: 'refused', code: Reason.internalError, text } as const, repairs };
  }
}

function logNewReasons(env: Env, last: RepairState, state: RepairState): void {
  // GNH411 is normal while an administrator runs a repair.
  for (const problem of state.reasons.filter((reason) => reason.code !== Reason.repairsAlreadyRunning)) {
    if (!last.reasons.some((reason) => reason.text === problem.text)) {
      env.log('warning', formatProblem(problem));
    }
  }
}

/** Returns the offline jobs of this host that have not ended, by node. */
function offliningJobs(env: Env): ReadonlyMap<string, number> {
  const pending = pendingJobs(readEntriesForPass(env));
  return new Map(pending.flatMap(({ what, node, job }) => (what === 'offline' ? [[node, job]] : [])));
}

/**
 * Changes when there may be work: with Ganeti's configuration, with Corosync's membership, and with each decision of
 * the agents. Also with each new answer of a node, and with a job that is killed.
 * Scenario: `a-killed-job-does-not-hold-up-a-maintenance`.
 */
function readMarks(env: Env, { runner, instances }: DaemonTasks) {
  const running = listRunningOpcodes(env.files);
  // Ganeti writes ssconf after config.data. So a new master may be missing when config.data has changed.
  const files = [...['master_node', 'master_ip', 'cluster_tags'].map(ssconfPath), EVENT_LOG_FILE];
  return {
    // Each failover changes Ganeti's configuration, and the guests that the nodes report.
    ofFailovers: { config: env.files.stat(GANETI_CONFIG), instanceChanges: instances.changes },
    others: {
      files: files.map((file) => env.files.stat(file)),
      ring: ringIdentity(env),
      taskChanges: runner.changes - instances.changes,
      hasLastingExport: running.length > 0 && hasLastingExport(running, readClusterTags(env.files)),
      killedJobs: listKilledJobs(env),
    },
  };
}

type Marks = ReturnType<typeof readMarks>;

/** A pass after each of many failovers would only take their CPU time. One comes every few seconds all the same. */
function hasNews(before: Marks, now: Marks, pass: RepairPassReport | undefined): boolean {
  if (!isDeepStrictEqual(now.others, before.others)) return true;
  return (
    !isDeepStrictEqual(now.ofFailovers, before.ofFailovers) &&
    (pass === undefined || !hasWaitingFailovers(pass))
  );
}
