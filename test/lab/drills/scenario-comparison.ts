// Compares each drill with the scenario of the same title. Real and simulated hosts must decide and do the
// same.

import assert from 'node:assert/strict';
import { findScenario } from '../../scenarios/files.ts';
import type { Scenario } from '../../simulator/scenario/scenario.ts';
import { summarizeActions } from './compared-actions.ts';
import {
  areEquivalent,
  type Decision,
  type EventLine,
  extractDecisions,
  formatDecisions,
} from './decisions.ts';
import { actionsInScenario, powerCutsInScenario } from './pacemaker-actions.ts';

/** Returns the scenario's file. Its name is the title in lower case, with dashes for all other characters. */
function findScenarioFile(title: string): string {
  const slug = title.toLowerCase().replace(/[^a-z0-9]+/g, '-');
  return findScenario(slug.replace(/^-|-$/g, ''));
}

/** What happened in a drill or a scenario. */
export interface Outcome {
  /** The decisions of our agents, from their event logs. */
  readonly decided: readonly Decision[];
  /** The actions of Pacemaker. */
  readonly acted: readonly Decision[];
}

/**
 * Throws AssertionError if a drill and its scenario differ. The scenario starts with the same `master` as the
 * drill, because Pacemaker chooses between equal hosts by their order. `alternatives` is for drills whose
 * result depends on timing. The decisions of the drill and of the scenario must then each be in this list.
 */
export async function assertMatchesScenario(
  title: string,
  master: string | undefined,
  drilled: Outcome,
  alternatives?: readonly (readonly Decision[])[],
): Promise<void> {
  const simulated = await outcomeInScenario(title, master);
  const scenario = `scenario: ${findScenarioFile(title)}`;
  if (alternatives === undefined) {
    assertAgree(flattenOutcome(drilled), flattenOutcome(simulated), scenario);
    return;
  }

  const allowed = alternatives.map((alternative) => JSON.stringify(alternative));
  assert.ok(
    allowed.includes(JSON.stringify(drilled.decided)),
    `${JSON.stringify(drilled.decided)} is none of what the drill may decide: ${allowed.join(' or ')}`,
  );
  assert.ok(
    alternatives.some((alternative) => areEquivalent(simulated.decided, alternative)),
    `${formatDecisions(simulated.decided).join('; ')} is none of what the drill may decide: ${allowed.join(' or ')}\n${scenario}`,
  );

  assertAgree(drilled.acted, simulated.acted, scenario);
}

function assertAgree(drilled: readonly Decision[], simulated: readonly Decision[], scenario: string): void {
  if (areEquivalent(drilled, simulated)) return;

  assert.deepEqual(
    formatDecisions(drilled),
    formatDecisions(simulated),
    `what was decided and done in the drill (actual) and in its scenario (expected)\n${scenario}`,
  );
  assert.fail(
    `in the drill and its scenario other hosts did the same: ${formatDecisions(drilled).join('; ')}`,
  );
}

function flattenOutcome({ decided, acted }: Outcome): readonly Decision[] {
  return [...decided, ...acted];
}

/** Runs the scenario with the given title and master, and returns its outcome. */
export async function outcomeInScenario(title: string, master?: string): Promise<Outcome> {
  // The simulator is imported lazily, because only a finished drill needs it.
  const { EVENT_LOG_FILE } = await import('../../../src/env/paths.ts');
  const { SCENARIO_START_MS } = await import('../../simulator/world/process.ts');
  const { runScenario } = await import('../../simulator/scenario/scenario.ts');
  const { readScenarioFile } = await import('../../simulator/scenario/scenario-file.ts');

  const { scenario } = readScenarioFile(findScenarioFile(title));
  const { simCluster, beganMs } = await runScenario(withMaster(scenario, master));

  const entries = simCluster.world.hosts.flatMap(({ disk }) => {
    const read = disk.read(EVENT_LOG_FILE);
    const lines = read.kind === 'ok' ? read.value.split('\n') : [];
    return lines.filter((line) => line.endsWith('}')).map((line) => JSON.parse(line) as EventLine);
  });
  const lines = simCluster.world.lines.filter(({ ms }) => ms >= beganMs);

  return {
    decided: extractDecisions(entries.filter(({ at }) => at >= SCENARIO_START_MS + beganMs)),
    acted: summarizeActions(actionsInScenario(lines), powerCutsInScenario(lines)),
  };
}

/** Returns the scenario with another master. The two hosts swap their roles. */
function withMaster(scenario: Scenario, master: string | undefined): Scenario {
  const { cluster, commands } = scenario;
  if (master === undefined || !cluster.hosts.includes(master)) return scenario;

  const others = new Map([
    [master, cluster.master],
    [cluster.master, master],
  ]);
  const swapHost = (word: string): string => {
    // Full names in Ganeti are changed, too.
    const [name = '', ...domain] = word.split('.');
    return [others.get(name) ?? name, ...domain].join('.');
  };

  return {
    cluster: {
      ...cluster,
      master,
      candidates: cluster.candidates.map(swapHost),
      drained: cluster.drained.map(swapHost),
      offline: cluster.offline.map(swapHost),
      not_master_capable: cluster.not_master_capable.map(swapHost),
      instances: cluster.instances.map(({ primary, secondary, ...instance }) => ({
        ...instance,
        primary: swapHost(primary),
        ...(secondary === undefined ? {} : { secondary: swapHost(secondary) }),
      })),
    },
    commands: commands.map((command) => ({ ...command, words: command.words.map(swapHost) })),
  };
}
