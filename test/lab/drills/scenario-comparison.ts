// Compares each drill with the scenario of the same title. Real and simulated hosts must decide and do the same.

import assert from 'node:assert/strict';
import { findScenario } from '../../scenarios/files.ts';
import type { Scenario } from '../../simulator/scenario/scenario.ts';
import { actedOn } from './compared-actions.ts';
import { agree, type Decision, decisionLines, decisionsOf, type EventLine } from './decisions.ts';
import { actionsInScenario, powerCutsInScenario } from './pacemaker-actions.ts';

/** Returns the scenario's file. Its name is the title in lower case, with dashes for all other characters. */
function scenarioOf(title: string): string {
  const slug = title.toLowerCase().replace(/[^a-z0-9]+/g, '-');
  return findScenario(slug.replace(/^-|-$/g, ''));
}

/** `decided`: decisions of our agents, from their event logs. `acted`: actions of Pacemaker. */
export interface Outcome {
  readonly decided: readonly Decision[];
  readonly acted: readonly Decision[];
}

/**
 * Throws AssertionError if a drill and its scenario differ. The scenario starts with the same `master` as the drill,
 * because Pacemaker chooses between equal hosts by their order. `ways` is for drills whose result depends on timing.
 * The decisions of the drill and of the scenario must then each be in this list.
 */
export async function agreesWithScenario(
  title: string,
  master: string | undefined,
  drilled: Outcome,
  ways?: readonly (readonly Decision[])[],
): Promise<void> {
  const simulated = await outcomeInScenario(title, master);
  const scenario = `scenario: ${scenarioOf(title)}`;
  if (ways === undefined) {
    assertAgree(all(drilled), all(simulated), scenario);
    return;
  }
  const allowed = ways.map((way) => JSON.stringify(way));
  assert.ok(
    allowed.includes(JSON.stringify(drilled.decided)),
    `${JSON.stringify(drilled.decided)} is none of what the drill may decide: ${allowed.join(' or ')}`,
  );
  assert.ok(
    ways.some((way) => agree(simulated.decided, way)),
    `${decisionLines(simulated.decided).join('; ')} is none of what the drill may decide: ${allowed.join(' or ')}\n${scenario}`,
  );
  assertAgree(drilled.acted, simulated.acted, scenario);
}

function assertAgree(drilled: readonly Decision[], simulated: readonly Decision[], scenario: string): void {
  if (agree(drilled, simulated)) return;
  assert.deepEqual(
    decisionLines(drilled),
    decisionLines(simulated),
    `what was decided and done in the drill (actual) and in its scenario (expected)\n${scenario}`,
  );
  assert.fail(`in the drill and its scenario other hosts did the same: ${decisionLines(drilled).join('; ')}`);
}

function all({ decided, acted }: Outcome): readonly Decision[] {
  return [...decided, ...acted];
}

export async function outcomeInScenario(title: string, master?: string): Promise<Outcome> {
  // Imported here, because only a finished drill needs the simulator.
  const { EVENT_LOG_FILE } = await import('../../../src/env/paths.ts');
  const { SCENARIO_START_MS } = await import('../../simulator/world/process.ts');
  const { runScenario } = await import('../../simulator/scenario/scenario.ts');
  const { readScenarioFile } = await import('../../simulator/scenario/scenario-file.ts');
  const { scenario } = readScenarioFile(scenarioOf(title));
  const { simCluster, beganMs } = await runScenario(withMaster(scenario, master));
  const entries = simCluster.world.hosts.flatMap(({ disk }) => {
    const read = disk.read(EVENT_LOG_FILE);
    const lines = read.kind === 'text' ? read.text.split('\n') : [];
    return lines.filter((line) => line.endsWith('}')).map((line) => JSON.parse(line) as EventLine);
  });
  const lines = simCluster.world.lines.filter(({ ms }) => ms >= beganMs);
  return {
    decided: decisionsOf(entries.filter(({ at }) => at >= SCENARIO_START_MS + beganMs)),
    acted: actedOn(actionsInScenario(lines), powerCutsInScenario(lines)),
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
  const swapped = (word: string): string => {
    // Full names in Ganeti are changed, too.
    const [name = '', ...domain] = word.split('.');
    return [others.get(name) ?? name, ...domain].join('.');
  };
  return {
    cluster: {
      ...cluster,
      master,
      candidates: cluster.candidates.map(swapped),
      drained: cluster.drained.map(swapped),
      offline: cluster.offline.map(swapped),
      not_master_capable: cluster.not_master_capable.map(swapped),
      instances: cluster.instances.map(({ primary, secondary, ...instance }) => ({
        ...instance,
        primary: swapped(primary),
        ...(secondary === undefined ? {} : { secondary: swapped(secondary) }),
      })),
    },
    commands: commands.map((command) => ({ ...command, words: command.words.map(swapped) })),
  };
}
