// Checks that an action ends in time, also on a busy machine.

import assert from 'node:assert/strict';
import { MAX_OVERLOAD } from '../lab/backend.ts';
import type { AgentRun } from './agent-run.ts';
import type { AgentName, World } from './world.ts';

/** A machine that needs longer to start the program is slow or busy. */
const USUAL_START_MS = 100;

/**
 * Runs an action that must end within `limitMs`, not counting the time to start the program. That time is measured
 * before each attempt, and a slow start extends the limit in proportion. A hang exceeds the limit every time, a short
 * stall does not, so there are three attempts, each from the same state. The campaign checks the exact limit.
 */
export async function withinLimit(
  world: World,
  agent: AgentName,
  limitMs: number,
  attempt: () => Promise<AgentRun>,
): Promise<AgentRun> {
  const durations: string[] = [];
  for (let tries = 0; tries < 3; tries++) {
    const bare = await world.run(agent, 'usage');
    const run = await attempt();
    const overload = Math.min(MAX_OVERLOAD, Math.max(1, bare.ms / USUAL_START_MS));
    if (run.ms - bare.ms < limitMs * overload) return run;
    durations.push(`${Math.round(run.ms)} ms (bare start ${Math.round(bare.ms)} ms)`);
  }
  return assert.fail(`over the limit of ${limitMs} ms each time: ${durations.join(', ')}`);
}
