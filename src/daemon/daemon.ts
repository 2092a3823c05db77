// The loop of `ganeti-maintd`: repairs, incidents and balancing, as long as this node is the master.

import { balanceSettings, JOB_MARK } from '../balancing/rules.ts';
import { BalanceWatch } from '../balancing/watch.ts';
import { CheckWatch } from '../check/watch.ts';
import { askPeers } from '../cluster/peers.ts';
import { REPAIR_OFF } from '../cluster/rules/protection.ts';
import { majorityMaster } from '../cluster/rules/votes.ts';
import { identifyNode } from '../cluster/self.ts';
import type { Env } from '../env/env.ts';
import { messageOf, stackOf } from '../env/format.ts';
import { EVENT_LOG_FILE, MAINTD_LOG, MAINTD_PID_FILE } from '../env/paths.ts';
import { ownerLine } from '../env/process.ts';
import { listKilledJobs, listRunningOpcodes } from '../ganeti/jobs.ts';
import { GANETI_CONFIG, readClusterTags, readMasterNode, readSsconf, ssconfPath } from '../ganeti/ssconf.ts';
import { ProblemWatch } from '../health/ask-nodes.ts';
import type { SharedView } from '../health/observe.ts';
import { shareClusterView } from '../health/observe.ts';
import { NodeWatch } from '../incidents/ask-nodes.ts';
import { reactToFaults } from '../incidents/jobs.ts';
import { withdrawOverduePreference } from '../incidents/pacemaker.ts';
import type { IncidentJobs } from '../incidents/rules/plan.ts';
import { InstanceWatch } from '../instances/watch.ts';
import { ShutdownWatch } from '../maintenance/shutdown-watch.ts';
import { type MaintdView, viewOf } from '../monitoring/daemon-view.ts';
import { pendingJobs } from '../nodes/rules/jobs.ts';
import { needsHealth } from '../notify/rules.ts';
import { NotifyWatch } from '../notify/watch.ts';
import { type Parameters, readParameters } from '../ocf/call.ts';
import { roleConfiguration } from '../pacemaker/cib.ts';
import { cibIdentity, ringIdentity } from '../pacemaker/membership.ts';
import { BlockingJobWatch } from '../repair/blocking-jobs.ts';
import type { RepairNode } from '../repair/facts.ts';
import { type RepairPassReport, runRepairPass } from '../repair/pass.ts';
import { hasLastingExport } from '../repair/rules/blocking-jobs.ts';
import { hasWaitingFailovers, nextPassIn, summarizePass } from '../repair/summary.ts';
import { CrashWatch } from '../report/crash-watch.ts';
import { OwnLogbook } from '../report/logbook.ts';
import { FailureWatch } from '../report/watch.ts';
import { ShunWatch } from '../shunning/watch.ts';
import { readEntriesForPass } from '../state/event-log.ts';
import { readIncidentTags } from '../state/incident-tags.ts';
import { promiseProgress } from '../state/progress.ts';
import { NO_REPAIRS, type RepairState, writeRepairState } from '../state/repair-state.ts';
import { isMaintenanceDaemonRunning } from '../state/run-state.ts';
import { CleanupWatch } from './cleanup-watch.ts';
import { HoldWatch } from './hold-watch.ts';
import { QueueWatch } from './queue-watch.ts';
import { UpgradeWatch } from './upgrade-watch.ts';

/** The same exit codes as Ganeti's own master daemons. */
export const EXIT_NOT_MASTER = 11;

export const EXIT_FAILURE = 1;

/** How often the daemon checks for changes. Each check costs about a millisecond. */
const POLL_MS = { busy: 500, idle: 1_000 } as const;

/** The rest after a pass, compared with its duration. Jobs run meanwhile, and a pass takes CPU time from them. */
const REST_FACTOR = 3;

/** A luxid that hangs makes a pass long. The repairs must go on soon after it answers again. */
const MAX_REST_MS = 20_000;

/** How often the nodes diagnose themselves. A node with a new fault is asked again sooner. */
const DIAGNOSE_MS = { normal: 60_000, newFault: 10_000 } as const;

/**
 * After these times the monitor replaces the daemon. A pass may wait 30 s for each of several answers of luxid. Between
 * passes the promise is renewed after a third of its time.
 */
const PROGRESS_MS = { pass: 180_000, idle: 60_000 } as const;

interface DaemonOptions {
  /** The caller has made sure that this node is the master. So the other nodes need not confirm it. */
  readonly noVoting?: boolean;
  /** Receives what the daemon shows over HTTP, after each pass. */
  readonly publish?: (view: MaintdView) => void;
  /** The views that the HTTP answers use, too. */
  readonly view?: SharedView;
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
  if (isMaintenanceDaemonRunning(env))
    return fail('the maintenance daemon already runs here. Nothing was done.');
  const parameters = await configuredParameters(env);
  if (!(await isMaster(env))) {
    env.log('info', 'this node is not the Ganeti master, so the maintenance daemon ends');
    return EXIT_NOT_MASTER;
  }
  if (options.noVoting !== true && !(await isConfirmed(env))) {
    const text =
      'most nodes do not confirm that this node is the master. The maintenance daemon does not start';
    env.log('error', `${text}. If you are sure, add: --no-voting --yes-do-it`);
    return EXIT_NOT_MASTER;
  }
  const owner = ownerLine(env);
  // This comes first: the monitor replaces a daemon that has promised nothing.
  promiseProgress(env, owner, PROGRESS_MS.pass);
  // Two daemons would do no harm: only one pass runs at a time. So this file needs no lock.
  const written = env.files.write(MAINTD_PID_FILE, owner);
  if (written.kind === 'failed')
    return fail(`${written.message}. The maintenance daemon does not start. Free space under /run.`);
  const code = await workWhileMaster({ ...env, jobMark: JOB_MARK }, owner, parameters, options);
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
    const read = readSsconf(env.files);
    if (read.kind !== 'ok') continue;
    const { masterNode, nodeList } = read.ssconf;
    const peers = await askPeers(env, read.ssconf, [{ ask: 'noded', nodes: nodeList }]);
    if (majorityMaster(peers, nodeList) === masterNode) return true;
  }
  return false;
}

/** What the daemon remembers between two passes. It can be lost: the nodes and luxid report it again. */
interface Memory {
  readonly watch: NodeWatch;
  readonly instances: InstanceWatch;
  readonly queue: QueueWatch;
  readonly way: BlockingJobWatch;
  readonly holds: HoldWatch;
  readonly cleanup: CleanupWatch;
  readonly upgrade: UpgradeWatch;
  readonly shunning: ShunWatch;
  readonly shutdowns: ShutdownWatch;
  readonly problems: ProblemWatch;
  readonly check: CheckWatch;
  readonly logbook: OwnLogbook;
  readonly failures: FailureWatch;
  readonly crashes: CrashWatch;
  readonly notify: NotifyWatch;
  readonly balancing: BalanceWatch;
  readonly jobs: IncidentJobs;
  /** Nodes that can be asked, by the last pass. */
  nodes: readonly RepairNode[];
  /** When the nodes were asked last. */
  askedMs: number;
}

function createMemory(env: Env, view: SharedView): Memory {
  const logbook = new OwnLogbook(env);
  return {
    watch: new NodeWatch(env),
    instances: new InstanceWatch(env),
    queue: new QueueWatch(env),
    way: new BlockingJobWatch(env),
    holds: new HoldWatch(env),
    cleanup: new CleanupWatch(env),
    upgrade: new UpgradeWatch(env),
    shunning: new ShunWatch(env),
    shutdowns: new ShutdownWatch(env),
    problems: new ProblemWatch(env),
    check: new CheckWatch(env, view),
    logbook,
    failures: new FailureWatch(env, logbook),
    crashes: new CrashWatch(env, logbook),
    notify: new NotifyWatch(env, logbook, view),
    balancing: new BalanceWatch(env),
    jobs: new Map(),
    nodes: [],
    askedMs: Number.NEGATIVE_INFINITY,
  };
}

/** Returns the exit code. */
async function workWhileMaster(
  env: Env,
  owner: string,
  configured: Parameters,
  { publish, view = shareClusterView(env) }: DaemonOptions,
): Promise<number> {
  const { clock } = env;
  let parameters = configured;
  let state: RepairState = { ...NO_REPAIRS, atMs: clock.now() };
  let cib = cibIdentity(env);
  const memory = createMemory(env, view);
  for (;;) {
    // Read the marks first, so that no change is missed.
    const marks = readMarks(env, memory);
    if (!isWanted(env, owner)) return 0;
    promiseProgress(env, owner, PROGRESS_MS.pass);
    if (!(await isMaster(env))) return EXIT_NOT_MASTER;
    const beganMs = clock.monotonic();
    const { pass, ...result } = await runMaintdPass(env, parameters, state, memory);
    logNewReasons(env, state, result.state);
    const dead = [...(pass?.observation.answers ?? [])].flatMap(([node, { kind }]) =>
      kind === 'dead' ? [node] : [],
    );
    state = { ...result.state, dead, balancing: memory.balancing.follow(pass) };
    writeRepairState(env, owner, state);
    notePass(state, pass, memory);
    publish?.(viewOf(env, state, pass));
    // Waiting for the nodes takes no CPU time. A rest after a node that has just died would delay its failovers.
    const waitedMs = (pass?.observation.waitedMs ?? 0) + (pass?.reconciled.tookMs ?? 0);
    const tookMs = clock.monotonic() - beganMs - waitedMs;
    env.log('debug', `pass of ${Math.round(tookMs)} ms: ${JSON.stringify(state)}`);
    const restEndMs = clock.monotonic() + Math.min(MAX_REST_MS, REST_FACTOR * tookMs);
    const endMs = restEndMs + nextPassIn(state, pass);
    const isUnchanged = (): boolean =>
      clock.monotonic() < endMs && !hasNews(marks, readMarks(env, memory), pass);
    let renewMs = 0;
    do {
      if (clock.monotonic() >= renewMs) {
        promiseProgress(env, owner, PROGRESS_MS.idle);
        renewMs = clock.monotonic() + PROGRESS_MS.idle / 3;
      }
      beginDueWork(env, parameters, memory);
      await clock.sleep(POLL_MS[state.open ? 'busy' : 'idle']);
    } while (isWanted(env, owner) && (clock.monotonic() < restEndMs || isUnchanged()));
    const newCib = cibIdentity(env);
    if (newCib !== cib) parameters = await configuredParameters(env);
    cib = newCib;
  }
}

function notePass(state: RepairState, pass: RepairPassReport | undefined, memory: Memory): void {
  // GNH411: a `gnt-ha repair` had the lock, so this pass saw nothing. The last list of instances stays.
  if (!state.reasons.some(({ code }) => code === 'GNH411')) memory.check.follow(pass);
  void memory.failures.follow(state.off === true ? 'off' : pass);
  if (pass !== undefined) memory.crashes.follow(pass);
}

/** All of this runs beside the passes. */
function beginDueWork(env: Env, parameters: Parameters, memory: Memory): void {
  void memory.upgrade.followUpgrade();
  memory.holds.passIfDue(parameters);
  diagnoseNodes(env, memory);
  memory.way.clearIfDue();
  memory.queue.askIfDue();
  void memory.cleanup.lookIfDue();
  memory.shunning.askIfDue();
  memory.shutdowns.lookIfDue(memory.nodes);
  memory.instances.askIfDue();
  memory.problems.askIfDue();
  memory.balancing.requestPassIfDue();
  memory.check.checkIfDue(!needsHealth(memory.logbook.content, env.clock.now()));
  memory.notify.notifyIfDue();
  memory.failures.sendIfDue();
}

function diagnoseNodes({ clock, files }: Env, memory: Memory): void {
  const isNew = memory.nodes.some(({ name, tags }) => {
    const tagged = readIncidentTags(tags).map(({ uuid }) => uuid);
    const reports = memory.watch.reports.get(name) ?? [];
    return reports.some(({ uuid, isConfirmed }) => !isConfirmed && !tagged.includes(uuid));
  });
  if (clock.monotonic() - memory.askedMs < DIAGNOSE_MS[isNew ? 'newFault' : 'normal']) return;
  memory.askedMs = clock.monotonic();
  const read = readSsconf(files);
  if (read.kind === 'ok') memory.watch.diagnose(read.ssconf, memory.nodes);
}

/** The agent deletes the file to stop the daemon. */
function isWanted({ files }: Env, owner: string): boolean {
  const read = files.read(MAINTD_PID_FILE);
  return read.kind === 'text' && read.text === owner;
}

/** The parameters of `ganeti-node` in Pacemaker. No agent passes them to this program. */
async function configuredParameters(env: Env): Promise<Parameters> {
  return readParameters((await roleConfiguration(env))?.nodeParameters ?? {}).parameters;
}

async function isMaster(env: Env): Promise<boolean> {
  const master = readMasterNode(env.files);
  return (
    master.kind === 'ok' && (await identifyNode({ env, call: { onNode: undefined } }, master.name)) === 'ours'
  );
}

/** Repairs instances, then reacts to faults. An error in one part does not stop the other, or the daemon. */
async function runMaintdPass(
  env: Env,
  { evidence }: Parameters,
  last: RepairState,
  memory: Memory,
): Promise<{ readonly state: RepairState; readonly pass?: RepairPassReport }> {
  const atMs = env.clock.now();
  await withdrawOverduePreference(env);
  if (readClusterTags(env.files).includes(REPAIR_OFF)) return { state: { ...NO_REPAIRS, atMs, off: true } };
  try {
    const pass = await runRepairPass({
      env,
      evidence,
      trigger: 'maintd',
      unattended: true,
      offlining: offliningJobs(env),
      reachability: memory.instances,
    });
    if (pass.kind === 'refused') return { state: summarizePass(last, pass, atMs) };
    memory.instances.follow(pass.observation);
    memory.way.follow(pass);
    memory.nodes = [...pass.facts.nodes.values()].filter(({ name }) => pass.living.includes(name));
    const { watch, jobs: submitted } = memory;
    const faults = await reactToFaults(env, pass, {
      watch,
      submitted,
      before: last.incidents,
    });
    const stalled = memory.queue.problem === undefined ? [] : [memory.queue.problem];
    const reasons = [
      ...stalled,
      ...memory.way.problems,
      ...memory.shunning.problems,
      ...faults.reasons,
      ...memory.notify.problems,
      ...balanceSettings(pass.facts.clusterTags).warnings.map((text) => ({ code: 'GNH405', text }) as const),
      ...memory.crashes.listProblems(pass),
    ];
    return { state: summarizePass(last, pass, atMs, { ...faults, reasons }), pass };
  } catch (error) {
    env.log('error', `GNH011 the repair pass failed: ${stackOf(error)}`);
    const text = `The repair pass fails (${messageOf(error)}), so no instance is repaired. See ${MAINTD_LOG}`;
    return { state: summarizePass(last, { kind: 'refused', code: 'GNH011', text }, atMs) };
  }
}

function logNewReasons(env: Env, last: RepairState, state: RepairState): void {
  // GNH411 is normal while an administrator runs a repair.
  for (const { code, text } of state.reasons.filter((reason) => reason.code !== 'GNH411'))
    if (!last.reasons.some((reason) => reason.text === text)) env.log('warning', `${code} ${text}`);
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
function readMarks(env: Env, memory: Memory): Marks {
  // Ganeti writes ssconf after config.data. So a new master may be missing when config.data has changed.
  const ssconf = ['master_node', 'master_ip', 'cluster_tags'].map(ssconfPath);
  const files = [GANETI_CONFIG, ...ssconf, EVENT_LOG_FILE].map((file) => env.files.stat(file));
  const [config, ...marks] = files.map((stat) =>
    stat.kind === 'file' ? `${stat.size}:${stat.mtimeMs}` : stat.kind,
  );
  const running = listRunningOpcodes(env.files);
  const killedJobs = listKilledJobs(env);
  const { watch, instances, queue, shunning, notify } = memory;
  const answers = [
    watch.changes,
    memory.balancing.changes,
    memory.check.changes,
    memory.failures.changes,
    JSON.stringify([queue.problem?.text, shunning.problems, notify.problems, memory.way.problems]),
    running.length > 0 && hasLastingExport(running, readClusterTags(env.files)),
  ];
  return {
    ofFailovers: `${config} ${instances.changes}`,
    others: [...marks, ringIdentity(env), ...answers, ...killedJobs].join(' '),
  };
}

interface Marks {
  /** Each failover changes these. */
  readonly ofFailovers: string;
  readonly others: string;
}

/** A pass after each of many failovers would only take their CPU time. One comes every few seconds all the same. */
function hasNews(before: Marks, now: Marks, pass: RepairPassReport | undefined): boolean {
  if (now.others !== before.others) return true;
  return now.ofFailovers !== before.ofFailovers && (pass === undefined || !hasWaitingFailovers(pass));
}
