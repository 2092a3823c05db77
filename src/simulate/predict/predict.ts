import { observeForCommand } from '../../cluster/observe.ts';
import type { ObservedNodeState } from '../../cluster/rules/node-state.ts';
import {
  activePauses,
  formatOverride,
  liftedLimitProperty,
  nodesWithLiftedLimit,
  type Overrides,
  type Pause,
  pauseProperty,
  pauseText,
  timeOfDay,
} from '../../cluster/rules/overrides.ts';
import { findOwnName } from '../../cluster/self.ts';
import { readOverrides, UPSTREAM_PAUSE_FILE } from '../../cluster/stored-overrides.ts';
import type { Env } from '../../env/env.ts';
import { EVENT_LOG_FILE } from '../../env/paths.ts';
import { pacemakerNameOf, resolveName } from '../../ganeti/names.ts';
import { pendingJobs, submittedOfflineJobs } from '../../nodes/rules/jobs.ts';
import type { OfflineEvent } from '../../nodes/rules/limits.ts';
import { setProperty } from '../../pacemaker/cib.ts';
import type { Evidence } from '../../state/event-log.ts';
import { type LogEntry, readEntriesForPass } from '../../state/event-log.ts';
import type { ScenarioCommand, SimCluster } from '../scenario/cluster.ts';
import { type GntHa, runScenario, type Scenario } from '../scenario/scenario.ts';
import { SCENARIO_START_MS } from '../world/process.ts';
import { internalErrorIn, type SimHost, type World } from '../world/world.ts';
import { copyLiveCluster } from './live-cluster.ts';
import { type PredictedStep, predictSteps } from './steps.ts';

/** State of the live cluster, as scenario commands that lead to it from a healthy cluster. */
interface LiveState {
  /** Scenario commands: a verb and its hosts, by Ganeti's names. */
  readonly happened: readonly (readonly string[])[];
  /** Nodes that are not online, by Ganeti's names. */
  readonly down: readonly string[];
  /** Pacemaker's name of each node, by Ganeti's name. */
  readonly pacemakerNames: ReadonlyMap<string, string>;
  /** Facts that could not be queried. The prediction assumes them. */
  readonly assumed: readonly string[];
}

const TIMEOUT_MS = 5_000;

/** Asks Pacemaker for the current state. Changes nothing and stores nothing. */
async function readLiveState(env: Env, ganetiNodes: readonly string[]): Promise<LiveState> {
  const { answer, names, states } = await observeForCommand(env, ganetiNodes);
  if (answer.kind === 'unavailable') {
    const assumed = [`all nodes are online (${answer.message})`];
    return { happened: [], down: [], pacemakerNames: new Map(), assumed };
  }
  const { state } = answer;
  const seen = ganetiNodes.flatMap((ganeti) => {
    const node = state.nodes.find(({ name }) => name === pacemakerNameOf(names, ganeti));
    return node === undefined ? [] : [{ ganeti, node }];
  });
  const namesWhere = (is: (node: (typeof state.nodes)[number]) => boolean): readonly string[] =>
    seen.flatMap(({ ganeti, node }) => (is(node) ? [ganeti] : []));
  const gone = namesWhere(({ online, pending }) => !online && !pending);
  const nodeStateOf = (node: string): ObservedNodeState | undefined =>
    states.find((state) => state.node === node);
  const crashed = new Set([
    ...namesWhere(({ unclean, expectedUp }) => unclean || expectedUp),
    // After fencing, Pacemaker shows a node like one that was shut down cleanly. The node state tells them apart.
    ...gone.filter((node) => ['fenced', 'lost'].includes(nodeStateOf(node)?.state ?? '')),
  ]);
  const doubtful = gone.filter((node) => !crashed.has(node) && nodeStateOf(node)?.state === 'unknown');
  const joining = namesWhere(({ pending }) => pending);
  const unseen = ganetiNodes.filter((node) => !seen.some(({ ganeti }) => ganeti === node));
  const happened = [
    ['shutdown', ...gone.filter((node) => !crashed.has(node))],
    ['power-off', ...gone.filter((node) => crashed.has(node))],
    ['standby', ...namesWhere(({ online, standby }) => online && standby)],
    ['maintenance', ...namesWhere(({ online, maintenance }) => online && maintenance)],
  ].filter(({ length }) => length > 1);
  return {
    happened: state.maintenanceMode ? [...happened, ['maintenance-mode', 'on']] : happened,
    down: gone,
    pacemakerNames: new Map(seen.map(({ ganeti, node }) => [ganeti, node.name])),
    assumed: [
      ...unseen.map((node) => `${node} is online, although Pacemaker does not list it`),
      ...joining.map((node) => `${node} is online, although it has not finished joining`),
      ...doubtful.map((node) => assumeCleanShutdown(node, nodeStateOf(node))),
    ],
  };
}

function assumeCleanShutdown(node: string, state: ObservedNodeState | undefined): string {
  const why = state?.reasons.map(({ text }) => text).join('; ') ?? '';
  return `${node} was shut down cleanly, although this is not known: ${why}`;
}

/**
 * Returns the event log with all times shifted into the scenario. The jobs of the live cluster do not exist there, so
 * unfinished jobs are logged as ended.
 */
function shiftedLogText(entries: readonly LogEntry[], nowMs: number, shiftMs: number): string {
  const ended = pendingJobs(entries).map(
    ({ job, node, what }): LogEntry => ({
      ...{ at: nowMs, trigger: 'simulate', event: 'job-ended', node, job, what },
      ...{ outcome: 'gone', text: 'not simulated' },
    }),
  );
  return [...entries, ...ended].map((entry) => `${JSON.stringify(shiftEntry(entry, shiftMs))}\n`).join('');
}

function shiftEntry(entry: LogEntry, ms: number): unknown {
  const chain = 'evidence' in entry ? entry.evidence : undefined;
  return {
    ...entry,
    at: entry.at + ms,
    ...(chain === undefined
      ? {}
      : { evidence: chain.map((one): Evidence => ({ ...one, atMs: one.atMs + ms })) }),
  };
}

/** Offline nodes that this host marked offline, with times from its event log. Used if luxid cannot be asked. */
function findOwnOfflinings(
  entries: readonly LogEntry[],
  offline: readonly string[],
): readonly OfflineEvent[] {
  return submittedOfflineJobs(entries).filter(({ node }) => offline.includes(node));
}

/** A pause or a release, as a property in Pacemaker's configuration. */
interface ClusterProperty {
  readonly name: string;
  readonly value: string;
}

/** Pauses and releases that are still active, with their end times shifted into the scenario. */
interface ShiftedOverrides {
  readonly pauses: readonly ClusterProperty[];
  readonly releases: readonly ClusterProperty[];
  /** The pause file of upstream's agent exists on this host. */
  readonly upstream: boolean;
}

/** `shiftMs`: scenario time minus real time, in milliseconds. */
function shiftOverrides(overrides: Overrides, nowMs: number, shiftMs: number): ShiftedOverrides {
  if (overrides.kind === 'unknown') return { pauses: [], releases: [], upstream: false };
  const sinceMs = nowMs + shiftMs;
  const active = activePauses(overrides.pauses, nowMs);
  const exempt = nodesWithLiftedLimit(overrides, nowMs);
  return {
    pauses: active
      .filter(({ id }) => id !== UPSTREAM_PAUSE_FILE)
      .map(({ id, who, why, untilMs }) => ({
        name: pauseProperty(id),
        // A pause without an end has an unreadable value. It is copied unchanged.
        value:
          untilMs === undefined ? why : formatOverride({ untilMs: untilMs + shiftMs, sinceMs, who, why }),
      })),
    releases: overrides.releases
      .filter(({ node }) => exempt.has(node))
      .map(({ node, who, untilMs }) => ({
        name: liftedLimitProperty(node),
        value: formatOverride({ untilMs: untilMs + shiftMs, sinceMs, who, why: '' }),
      })),
    upstream: active.some(({ id }) => id === UPSTREAM_PAUSE_FILE),
  };
}

/**
 * Writes the properties as `gnt-ha` does, from a process on a simulated host. A failed write ends that process with
 * an error in the scenario log, and the prediction is refused.
 */
function writeOverrides(world: World, host: SimHost, properties: readonly ClusterProperty[]): void {
  if (properties.length === 0) return;
  world.start(host, {
    vars: {},
    timeoutMs: TIMEOUT_MS * properties.length,
    run: async (env: Env) => {
      for (const { name, value } of properties) {
        const written = await setProperty(env, name, value, TIMEOUT_MS);
        if (written.kind === 'failed') throw new Error(written.message);
      }
    },
  });
}

/** Facts about the live cluster that its simulated copy needs. Nodes have Ganeti's names. */
interface PredictionFacts {
  readonly nowMs: number;
  /** Scenario time of the failure, in milliseconds after the start. It corresponds to the present. */
  readonly failsAtMs: number;
  /** The node that gets the event log and the pause file. Undefined if unknown: then the master gets them. */
  readonly me: string | undefined;
  readonly entries: readonly LogEntry[];
  readonly overrides: Overrides;
  readonly offlinings: readonly OfflineEvent[];
  readonly down: readonly string[];
  readonly failing: readonly string[];
}

/** Ganeti's data directory in the simulator. */
const DATA_DIR = '/var/lib/ganeti';

/**
 * Copies the event log, pauses and offline times into the simulated cluster. All times are shifted, so that time
 * limits end when they would end in reality. Returns the shift: scenario time minus real time, in milliseconds.
 */
function copyFactsToScenario({ world, ganeti }: SimCluster, facts: PredictionFacts): number {
  const { nowMs, failsAtMs, down, failing } = facts;
  const shiftMs = SCENARIO_START_MS + world.clock.now() + failsAtMs - nowMs;
  const overrides = shiftOverrides(facts.overrides, nowMs, shiftMs);
  const me = world.host(facts.me ?? ganeti.masterByConfig());
  me?.disk.put(EVENT_LOG_FILE, shiftedLogText(facts.entries, nowMs, shiftMs));
  if (overrides.upstream) me?.disk.put(`${DATA_DIR}/${UPSTREAM_PAUSE_FILE}`, '');
  for (const [node, atMs] of latestOfflinings(facts.offlinings)) ganeti.setChanged(node, atMs + shiftMs);
  // These nodes are down in the live cluster. With stonith-action=reboot the simulated fencing would start them.
  world.hooks.push({ booted: (host) => down.includes(host.name) && world.powerOff(host) });
  const living = world.hosts.filter(({ name }) => !down.includes(name));
  const survivor = living.find(({ name }) => !failing.includes(name));
  if (living[0] !== undefined) writeOverrides(world, survivor ?? living[0], overrides.pauses);
  // Releases are written only when the nodes fail. The agents remove a release if its node is online.
  if (survivor !== undefined)
    world.clock.after(failsAtMs, () => writeOverrides(world, survivor, overrides.releases));
  return shiftMs;
}

function latestOfflinings(offlinings: readonly OfflineEvent[]): ReadonlyMap<string, number> {
  const last = new Map<string, number>();
  for (const { node, atMs } of offlinings) last.set(node, Math.max(atMs, last.get(node) ?? atMs));
  return last;
}

/** Returns a function that converts scenario times in a text to real times. `shiftMs`: scenario minus real time. */
export function makeTimeConverter(shiftMs: number, pauses: readonly Pause[]): (text: string) => string {
  const ends = pauses.flatMap((pause) => {
    if (pause.untilMs === undefined) return [];
    // Pacemaker's configuration stores the end of a pause in whole seconds.
    const untilMs = Math.floor((pause.untilMs + shiftMs) / 1000) * 1000;
    return [{ inScenario: pauseText([{ ...pause, untilMs }]), real: pauseText([pause]) }];
  });
  return (text) => {
    const converted = ends.reduce(
      (before, { inScenario, real }) => before.replaceAll(inScenario, () => real),
      text,
    );
    return converted
      .replace(TIMESTAMP, (timestamp) => {
        const real = new Date(Date.parse(timestamp) - shiftMs).toISOString();
        return timestamp.includes('.') ? real : `${real.slice(0, 19)}Z`;
      })
      .replace(TIME_OF_DAY, (_, time: string) => {
        // Only the time of day is used, so any date works.
        return timeOfDay(Date.parse(`2026-01-02T${time}Z`) - shiftMs);
      });
  };
}

const TIMESTAMP = /\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{3})?Z/g;

const TIME_OF_DAY = /\b(\d\d:\d\d:\d\d) UTC\b/g;

/** Result of `gnt-ha simulate --fail`. This is also its JSON format. */
export interface Prediction {
  readonly failing: readonly string[];
  /** Assumptions about facts that are not known. */
  readonly assumed: readonly string[];
  readonly steps: readonly PredictedStep[];
  readonly end: {
    readonly master: string;
    readonly offline: readonly string[];
    readonly drained: readonly string[];
  };
}

type PredictionResult =
  | { readonly kind: 'predicted'; readonly prediction: Prediction }
  | { readonly kind: 'refused'; readonly message: string };

const FAILS_AFTER_MS = 10_000;

/** Scenario time of the failure if earlier events are replayed first. Their effects must be over by then. */
const SETTLED_AFTER_MS = 180_000;

/** Long enough for all effects of the failure, and short enough that nothing unrelated happens. */
const RUN_AFTER_FAILURE_MS = 300_000;

/** Simulates a power failure of these nodes in a copy of this cluster. Asks only this host and changes nothing. */
export async function predict(
  env: Env,
  dataDir: string,
  typed: readonly string[],
  gntHa: GntHa,
): Promise<PredictionResult> {
  const live = await copyLiveCluster(env, dataDir);
  if (live.kind === 'unavailable') return { kind: 'refused', message: live.message };
  const { cluster } = live;
  const resolved = resolveNodes(typed, cluster.hosts);
  if (resolved.kind === 'refused') return resolved;
  const { failing } = resolved;
  const state = await readLiveState(env, cluster.hosts);
  const dead = failing.filter((host) => state.down.includes(host));
  if (dead.length > 0) return { kind: 'refused', message: `${dead.join(', ')}: already down.` };
  const overrides = await readOverrides(env, dataDir);
  const entries = readEntriesForPass(env);
  const own = await findOwnName(env, { onNode: undefined }, cluster.hosts);
  // If luxid answered here, this host is the master. luxid runs only there.
  const here = live.offlinings !== undefined ? cluster.master : undefined;
  const me = own.kind === 'known' ? own.name : here;
  const happened = [...state.happened, ...(live.queueDrained ? [['drain-queue', 'on']] : [])];
  const failsAtMs = happened.length === 0 ? FAILS_AFTER_MS : SETTLED_AFTER_MS;
  const commands = [
    ...happened.map((words) => commandAt(0, words)),
    commandAt(failsAtMs, ['power-off', ...failing]),
    commandAt(failsAtMs + RUN_AFTER_FAILURE_MS, ['end']),
  ];
  const offlinings = live.offlinings ?? findOwnOfflinings(entries, cluster.offline);
  const facts = { nowMs: env.clock.now(), failsAtMs, me, entries, overrides, offlinings, failing };
  const unknown = listUnknownFacts(overrides, me === cluster.master, cluster.master);
  const assumed = [...live.assumed, ...state.assumed, ...unknown];
  return await runPrediction(
    { cluster, commands, gntHa },
    { ...facts, down: state.down },
    { ...state, assumed },
  );
}

/** Runs the scenario, and reports its steps with the times and names of the live cluster. */
async function runPrediction(
  scenario: Scenario,
  facts: PredictionFacts,
  { pacemakerNames, assumed }: LiveState,
): Promise<PredictionResult> {
  const { overrides, failing, failsAtMs } = facts;
  let shiftMs = 0;
  const { simCluster, beganMs, text } = await runScenario(scenario, (simulated) => {
    shiftMs = copyFactsToScenario(simulated, facts);
  });
  const internalError = internalErrorIn(text);
  if (internalError !== undefined)
    return {
      kind: 'refused',
      message: `The simulation ended with an internal error. Please report it: ${internalError}.`,
    };
  const inRealTime = makeTimeConverter(shiftMs, overrides.kind === 'known' ? overrides.pauses : []);
  const ended = Object.values(simCluster.ganeti.newestConfig().nodes);
  const steps = predictSteps(
    simCluster.world.lines,
    beganMs + failsAtMs,
    (host) => pacemakerNames.get(host) ?? host,
  ).map((step) => ({ ...step, what: inRealTime(step.what) }));
  const end = {
    master: simCluster.ganeti.masterByConfig(),
    offline: ended.filter(({ offline }) => offline).map(({ name }) => name),
    drained: ended.filter(({ drained }) => drained).map(({ name }) => name),
  };
  return { kind: 'predicted', prediction: { failing, assumed, steps, end } };
}

type ResolvedNodes = { readonly kind: 'named'; readonly failing: readonly string[] };

function resolveNodes(
  typed: readonly string[],
  hosts: readonly string[],
): ResolvedNodes | Extract<PredictionResult, { kind: 'refused' }> {
  const failing = new Set<string>();
  for (const name of typed) {
    const host = resolveName(name, hosts);
    if (host === undefined) {
      const many = hosts.some((one) => one.split('.')[0] === name) ? 'several nodes' : 'no node';
      return {
        kind: 'refused',
        message: `"${name}" matches ${many} of this Ganeti cluster (${hosts.join(', ')}).`,
      };
    }
    failing.add(host);
  }
  return { kind: 'named', failing: [...failing] };
}

function listUnknownFacts(overrides: Overrides, onMaster: boolean, master: string): readonly string[] {
  return [
    ...(overrides.kind === 'known'
      ? []
      : [`no pause is active, and no node was released from the offline limit (${overrides.message})`]),
    ...(onMaster
      ? []
      : [
          `no other host has marked or blocked a node recently, and no file on the master pauses ganeti-ha: only ${master} knows this`,
        ]),
  ];
}

function commandAt(atMs: number, [verb = '', ...words]: readonly string[]): ScenarioCommand {
  return { atMs, verb, words, line: 0, text: [verb, ...words].join(' ') };
}
