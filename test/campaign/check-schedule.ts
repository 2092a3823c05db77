// Runs one random schedule and checks the invariants.

import { formatLog, runScenario } from '../simulator/scenario/scenario.ts';
import { findInternalError } from '../simulator/world/world.ts';
import { parseSchedule, type Schedule } from './schedule.ts';
import type { Violation } from './violation.ts';
import { rulesOf, type Watch, watch } from './watch.ts';
import { compareFates, type Fates, watchFates } from './watch-isolation.ts';
import { tryProtection } from './watch-reported-health.ts';

/** Continues after the last event, for longer than the agents may take to react (`BOUND_MS`). */
const QUIET_END = '+200s end\n';

export interface Checked {
  readonly violations: readonly Violation[];
  readonly text: string;
}

/** Runs a schedule and returns its violations. A crash of our own code is reported as invariant 0. */
export async function checkSchedule({ cluster, commands, control, ...promises }: Schedule): Promise<Checked> {
  const scenario = {
    ...parseSchedule({ cluster, commands: commands + QUIET_END }),
  };
  let watching: Watch | undefined;
  let fates: Fates = [];
  const { text, simCluster: ended } = await runScenario(scenario, (simCluster) => {
    watching = watch(simCluster, rulesOf(scenario.cluster, promises), scenario.commands.at(-1)?.atMs);
    if (control !== undefined) fates = watchFates(simCluster);
  });
  const crash = findInternalError(text);
  const crashed: readonly Violation[] = crash === undefined ? [] : [{ invariant: 0, atMs: 0, text: crash }];
  const worse = control === undefined ? [] : compareFates(fates, await runControl(control), control.compared);
  const violations = [...crashed, ...(watching?.conclude() ?? []), ...worse];
  if (violations.length > 0) return { violations, text };
  const endMs = ended.world.clock.now();
  const broken = await tryProtection(ended);
  return {
    violations: broken,
    text: broken.length === 0 ? text : `${text}--- afterwards\n${formatLog(ended.world.lines, endMs)}`,
  };
}

async function runControl({ cluster, commands }: Schedule): Promise<Fates> {
  let fates: Fates = [];
  await runScenario(parseSchedule({ cluster, commands: commands + QUIET_END }), (simCluster) => {
    fates = watchFates(simCluster);
  });
  return fates;
}

/** Formats a failed schedule as a scenario, to read, keep and run again. */
export function asScenario({ cluster, commands }: Schedule, { violations, text }: Checked): string {
  const broken = violations.map(
    ({ invariant, atMs, text: what }) => `invariant ${invariant} at ${atMs} ms: ${what}`,
  );
  const sections = [
    '--- cluster',
    cluster.trim(),
    '--- commands',
    commands.trim(),
    '--- expected',
    '--- log',
  ];
  return ['Given a random schedule that breaks an invariant.', ...broken, ...sections, text].join('\n');
}
