// Runs the file of a scenario under the campaign's watchers, and checks the outcome that its author has stated.

import assert from 'node:assert/strict';
import type { Violation } from '../campaign/violation.ts';
import { rulesOf, type Watch, watch } from '../campaign/watch.ts';
import type { SimCluster } from '../simulator/scenario/cluster.ts';
import { formatLog, runScenario, type Scenario } from '../simulator/scenario/scenario.ts';
import { findInternalError } from '../simulator/world/world.ts';

export interface ScenarioRun {
  /** The complete log, with all times and sentences. */
  readonly text: string;
  /** In the form of the section `expected`. */
  readonly outcome: readonly string[];
  readonly violations: readonly Violation[];
  /** The first internal error of ganeti-ha, also from before the scenario began. */
  readonly crash: string | undefined;
}

export async function runWatched(scenario: Scenario): Promise<ScenarioRun> {
  let watching: Watch | undefined;
  const { text, simCluster, beganMs } = await runScenario(scenario, (started) => {
    watching = watch(started, rulesOf(scenario.cluster));
  });
  const violations = (watching?.conclude() ?? []).map((found) => ({ ...found, atMs: found.atMs - beganMs }));
  const crash = findInternalError(formatLog(simCluster.world.lines, 0)) ?? findInternalError(text);
  return { text, outcome: describeOutcome(simCluster, violations), violations, crash };
}

/** A fact without any name is left out. So damage and a broken invariant fail each scenario that does not name them. */
export function describeOutcome(
  { world, ganeti }: SimCluster,
  violations: readonly Violation[],
): readonly string[] {
  const short = (name: string): string => world.host(name)?.name ?? name.replace(/\..*/, '');
  const nodes = Object.values(ganeti.validConfig().nodes);
  const instances = ganeti.instances().map((found) => ({ ...found, name: short(found.entry.name) }));
  const listLogged = (pattern: RegExp) => world.lines.flatMap(({ text }) => pattern.exec(text)?.[1] ?? []);
  const masters = ganeti.hostsWithLuxid();
  const facts: Readonly<Record<string, readonly (string | { readonly name: string })[]>> = {
    master: masters.length === 0 ? ['none'] : masters,
    fenced: listLogged(/^fencing: (?:off|reboot) (\S+) done$/),
    offline: nodes.filter(({ offline }) => offline),
    drained: nodes.filter(({ drained }) => drained),
    ...Object.fromEntries(
      world.hosts.map(({ name }) => [
        `runs on ${name}`,
        instances.filter(({ runsOn }) => runsOn.includes(name)),
      ]),
    ),
    'runs nowhere': instances.filter(({ runsOn }) => runsOn.length === 0),
    'lost writes': listLogged(/^(\S+): DAMAGE: acknowledged/),
    'two writers': listLogged(/^(\S+): DAMAGE: (?!acknowledged)/),
    'broken invariants': violations.map(({ invariant }) => String(invariant)),
  };
  return Object.entries(facts).flatMap(([fact, values]) => {
    const names = new Set(values.map((value) => short(typeof value === 'string' ? value : value.name)));
    return names.size === 0 ? [] : [`${fact}: ${[...names].sort().join(' ')}`];
  });
}

/** Throws AssertionError. An internal error is never correct, so no scenario can declare one. */
export function assertOutcome(
  { outcome, violations, crash }: ScenarioRun,
  expected: readonly string[],
): void {
  assert.equal(crash, undefined, `an internal error:\n${crash}`);
  const lines = [
    'the outcome is not the expected one',
    ...expected.filter((line) => !outcome.includes(line)).map((line) => `expected: ${line}`),
    ...outcome.filter((line) => !expected.includes(line)).map((line) => `found:    ${line}`),
  ];
  const details = violations.map(
    ({ invariant, atMs, text }) => `invariant ${invariant} at ${atMs} ms: ${text}`,
  );
  assert.ok(lines.length === 1, [...lines, ...details].join('\n'));
}
