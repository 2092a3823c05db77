// Loads recorded output of Pacemaker's tools, for tests.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { CommandOutcome } from '../../../src/env/env.ts';
import { createRealEnv } from '../../../src/env/real.ts';
import { queryResourcePlacement } from '../../../src/pacemaker/cib.ts';
import { type ClusterState, parseClusterState } from '../../../src/pacemaker/crm-mon.ts';

const FIXTURES = join(import.meta.dirname, '..', '..', 'fixtures');

/**
 * Returns a recorded output, for example `crm_mon/fenced.xml`. test/fixtures/crm_mon/README.md describes how the
 * files were made.
 */
export function capture(name: string): string {
  return readFileSync(join(FIXTURES, name), 'utf8');
}

/** Returns the cluster state from a recorded output of crm_mon. Throws if the output cannot be used. */
export async function recordedState(name: string): Promise<ClusterState> {
  const answer = await parseClusterState(capture(`crm_mon/${name}.xml`));
  if (answer.kind === 'unavailable') throw new Error(answer.message);
  return answer.value;
}

export function printed(stdout: string, code = 0, stderr = ''): CommandOutcome {
  return { kind: 'exited', code, stdout, stderr, durationMs: 1 };
}

/** Returns where resources run, if crm_mon prints this. */
export function placementIn(xml: string, code = 0): ReturnType<typeof queryResourcePlacement> {
  return queryResourcePlacement(
    { ...createRealEnv({}, () => {}), run: async () => printed(xml, code) },
    1_000,
  );
}
