// How the master asks the nodes for their faults and starts their repair commands, in the background.

import * as v from 'valibot';
import { type Failure, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { NODE_REPAIRS_DIR } from '../env/paths.ts';
import { parseJson } from '../ganeti/json.ts';
import { runHookOn } from '../ganeti/noded.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import type { RepairNode } from '../repair/facts.ts';
import {
  type FaultReport,
  formatIncidentId,
  INCIDENT_ACTIONS,
  readIncidentTags,
} from '../state/incident-tags.ts';
import { type KeptReport, ReportCopies } from './kept-reports.ts';
import {
  type CommandState,
  commandKey,
  type Fault,
  type IncidentStep,
  mergeReports,
  type ReportedFaults,
} from './rules.ts';

/** The diagnose scripts of a node have 20 s, see node-hook.ts. */
const DIAGNOSE_TIMEOUT_MS = 30_000;

/** A repair command may run for minutes. Its node answers later calls at once, so nobody waits for the first one. */
const COMMAND_TIMEOUT_MS = 5_000;

/**
 * The conversation with the nodes about their faults. It goes on in the background, because a node may need many
 * seconds for an answer. A node that does not answer changes nothing.
 */
export class NodeWatch {
  readonly reports = new Map<string, readonly FaultReport[]>();
  readonly commands = new Map<string, CommandState>();
  readonly problems = new Map<string, readonly string[]>();
  readonly #env: Env;
  readonly #dataDir: string;
  readonly #ask: ReturnType<typeof oneQuestionAtATime>;
  readonly #copies: ReportCopies;
  #changes = 0;

  constructor(env: Env, dataDir: string) {
    this.#env = env;
    this.#dataDir = dataDir;
    this.#ask = oneQuestionAtATime(env);
    this.#copies = new ReportCopies(env, dataDir);
  }

  /** Increases with each answer that differs from the last one. */
  get changes(): number {
    return this.#changes + this.#copies.changes;
  }

  get kept(): readonly KeptReport[] {
    return this.#copies.kept;
  }

  /** Asks these nodes for their faults. Earlier reports of all other nodes are forgotten. */
  diagnose({ primaryIps }: Ssconf, nodes: readonly RepairNode[]): void {
    const names = nodes.map(({ name }) => name);
    for (const map of [this.reports, this.problems])
      for (const node of [...map.keys()]) if (!names.includes(node)) map.delete(node);
    for (const node of nodes) {
      const address = primaryIps.get(node.name);
      if (address !== undefined) this.#ask(node.name, () => this.#diagnose(node, address));
    }
  }

  async #diagnose({ name, tags }: RepairNode, address: string): Promise<void> {
    const env = this.#env;
    const answer = await runHookOn(env, this.#dataDir, address, 'maintd-diagnose', {}, DIAGNOSE_TIMEOUT_MS);
    const read = answer.kind === 'failed' ? answer : readReports(env, name, answer.output);
    if (read.kind === 'failed') {
      this.#save(this.problems, name, [
        `${read.message}. New faults are not known. Check noded on that node`,
      ]);
      return;
    }
    this.#save(this.problems, name, read.problems);
    this.#save(this.reports, name, mergeReports(this.reports.get(name) ?? [], read, tags));
  }

  /**
   * Keeps the present reports of these incidents, here and on the `candidates`, and learns what those have kept.
   * Scenario: `an-incident-still-names-its-part-under-the-next-master`.
   */
  keep({ primaryIps }: Ssconf, candidates: readonly string[], uuids: readonly string[]): void {
    this.#copies.add([...this.reports.values()].flat().filter(({ uuid }) => uuids.includes(uuid)));
    for (const address of candidates.flatMap((node) => primaryIps.get(node) ?? []))
      this.#ask(`copy ${address}`, () => this.#copies.exchangeWith(address));
  }

  /** Starts a repair command, or asks how far it is. */
  command({ primaryIps }: Ssconf, node: string, step: Extract<IncidentStep, { kind: 'command' }>): void {
    const key = commandKey(step.incident);
    this.#ask(key, async () => {
      const state = await askCommand(this.#env, this.#dataDir, primaryIps.get(node), step);
      if (state !== undefined) this.#save(this.commands, key, state);
    });
  }

  /**
   * A confirmation starts only one incident. After the removal of its tag, the node has to report the fault again.
   * Scenario: `a-node-that-is-repaired-at-once-is-not-emptied-again`.
   */
  dropUsedConfirmations(nodes: ReadonlyMap<string, RepairNode>): void {
    for (const [node, reports] of this.reports) {
      const tagged = readIncidentTags(nodes.get(node)?.tags).map(({ uuid }) => uuid);
      this.reports.set(
        node,
        reports.map((report) => (tagged.includes(report.uuid) ? { ...report, isConfirmed: false } : report)),
      );
    }
  }

  #save<Value>(into: Map<string, Value>, key: string, value: Value): void {
    if (JSON.stringify(into.get(key)) === JSON.stringify(value)) return;
    into.set(key, value);
    this.#changes += 1;
  }
}

/** noded runs a hook to its end, even if nobody waits. So a node gets no second call before the first has ended. */
function oneQuestionAtATime(env: Env): (key: string, question: () => Promise<void>) => void {
  const asked = new Set<string>();
  return (key, question) => {
    if (asked.has(key)) return;
    asked.add(key);
    const answered = question().catch((error: unknown) => env.log('error', `GNH011 ${String(error)}`));
    void answered.finally(() => asked.delete(key));
  };
}

async function askCommand(
  env: Env,
  dataDir: string,
  address: string | undefined,
  { incident, report }: Extract<IncidentStep, { kind: 'command' }>,
): Promise<CommandState | undefined> {
  if (address === undefined) return undefined;
  const vars = {
    GANETI_MAINTD_EVENT: commandKey(incident),
    ...(report?.command === undefined ? {} : { GANETI_MAINTD_COMMAND: report.command }),
    ...(report === undefined ? {} : { GANETI_MAINTD_INPUT: JSON.stringify(report.original) }),
  };
  const answer = await runHookOn(env, dataDir, address, 'maintd-repair', vars, COMMAND_TIMEOUT_MS);
  return answer.kind === 'ok' ? readCommandState(answer.output, commandKey(incident)) : undefined;
}

const DIAGNOSIS = v.object({
  reports: v.array(v.object({ script: v.string(), original: v.record(v.string(), v.unknown()) })),
  problems: v.array(v.string()),
});

/** A node without our hook reports no faults. */
function readReports(env: Env, node: string, output: string | undefined): ReportedFaults | Failure {
  if (output === undefined || output === '') return { kind: 'answered', reports: [], problems: [] };
  const read = v.safeParse(DIAGNOSIS, parseJson(output));
  if (!read.success) return failure(`its answer cannot be read: ${output.slice(0, 200)}`);
  const { reports, problems } = read.output;
  return {
    kind: 'answered',
    problems,
    reports: reports.flatMap((report) => toReport(env, node, report) ?? []),
  };
}

function toReport(
  env: Env,
  node: string,
  { script, original }: { readonly script: string; readonly original: Readonly<Record<string, unknown>> },
): Fault | undefined {
  const { status, command } = original;
  const action = INCIDENT_ACTIONS.find((candidate) => candidate === status);
  if (action === undefined) return undefined;
  const name = action === 'live-repair' && typeof command === 'string' ? command : undefined;
  // Without `details`: a temperature or a counter may change while the fault stays the same.
  const uuid = formatIncidentId(env.host.hmacSha1('', JSON.stringify([node, script, action, name])), action);
  return { uuid, script, action, command: name, original };
}

const COMMAND_STATE = v.variant('state', [
  v.object({ state: v.literal('running') }),
  v.object({ state: v.literal('unknown') }),
  v.object({ state: v.literal('interrupted') }),
  v.object({ state: v.literal('refused'), problem: v.string() }),
  v.object({
    state: v.literal('ended'),
    code: v.optional(v.number()),
    problem: v.optional(v.string()),
  }),
]);

/** Undefined if the answer cannot be read. Then the node is asked again. */
function readCommandState(output: string | undefined, key: string): CommandState | undefined {
  const read = v.safeParse(COMMAND_STATE, parseJson(output ?? ''));
  if (!read.success) return undefined;
  const answer = read.output;
  switch (answer.state) {
    case 'running':
    case 'unknown':
      return { kind: answer.state };
    case 'interrupted':
      return { kind: 'ended', success: false, text: 'its repair command was interrupted' };
    case 'refused':
      return { kind: 'ended', success: false, text: `its repair command was not started: ${answer.problem}` };
    case 'ended': {
      const { code, problem = `its repair command ended with code ${code}` } = answer;
      // The output may have a secret. This text goes into Ganeti's jobs, which other users can read.
      const text = `${problem.replace(/\.$/, '')}. Its output is there in ${NODE_REPAIRS_DIR}/${key}.json`;
      return { kind: 'ended', success: code === 0, text };
    }
    default:
      return answer satisfies never;
  }
}
