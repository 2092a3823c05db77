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
import {
  type CommandState,
  commandKey,
  type Fault,
  type IncidentFacts,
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
export interface NodeWatch extends Pick<IncidentFacts, 'commands' | 'problems'> {
  readonly reports: Map<string, readonly FaultReport[]>;
  /** Increases with each answer that differs from the last one. */
  readonly changes: number;
  /** Asks these nodes for their faults. Earlier reports of all other nodes are forgotten. */
  diagnose(ssconf: Ssconf, nodes: readonly RepairNode[]): void;
  /** Starts a repair command, or asks how far it is. */
  command(ssconf: Ssconf, node: string, step: Extract<IncidentStep, { kind: 'command' }>): void;
}

export function watchNodes(env: Env, dataDir: string): NodeWatch {
  const reports = new Map<string, readonly FaultReport[]>();
  const commands = new Map<string, CommandState>();
  const problems = new Map<string, readonly string[]>();
  const ask = oneQuestionAtATime(env);
  let changes = 0;
  const save = <Value>(into: Map<string, Value>, key: string, value: Value): void => {
    if (JSON.stringify(into.get(key)) === JSON.stringify(value)) return;
    into.set(key, value);
    changes += 1;
  };
  return {
    reports,
    commands,
    problems,
    get changes() {
      return changes;
    },
    diagnose: ({ primaryIps }, nodes) => {
      const names = nodes.map(({ name }) => name);
      for (const map of [reports, problems])
        for (const node of [...map.keys()]) if (!names.includes(node)) map.delete(node);
      for (const { name: node, tags } of nodes)
        ask(node, async () => {
          const address = primaryIps.get(node);
          if (address === undefined) return;
          const answer = await runHookOn(env, dataDir, address, 'maintd-diagnose', {}, DIAGNOSE_TIMEOUT_MS);
          const read = answer.kind === 'failed' ? answer : readReports(env, node, answer.output);
          if (read.kind === 'failed')
            return save(problems, node, [
              `${read.message}. New faults are not known. Check noded on that node`,
            ]);
          save(problems, node, read.problems);
          save(reports, node, mergeReports(reports.get(node) ?? [], read, tags));
        });
    },
    command: ({ primaryIps }, node, step) => {
      const key = commandKey(step.incident);
      ask(key, async () => {
        const state = await askCommand(env, dataDir, primaryIps.get(node), step);
        if (state !== undefined) save(commands, key, state);
      });
    },
  };
}

/**
 * A confirmation starts only one incident. After the removal of its tag, the node has to report the fault again.
 * Scenario: `a-node-that-is-repaired-at-once-is-not-emptied-again`.
 */
export function dropUsedConfirmations({ reports }: NodeWatch, nodes: ReadonlyMap<string, RepairNode>): void {
  for (const [node, nodeReports] of reports) {
    const tagged = readIncidentTags(nodes.get(node)?.tags).map(({ uuid }) => uuid);
    reports.set(
      node,
      nodeReports.map((report) =>
        tagged.includes(report.uuid) ? { ...report, isConfirmed: false } : report,
      ),
    );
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
  return { uuid, action, command: name, original };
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
