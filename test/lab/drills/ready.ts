// What a cluster promises after its setup: `gnt-ha check` finds nothing, and instances survive their node.

import assert from 'node:assert/strict';
import * as v from 'valibot';
import { CHECK_EXIT_CODES } from '../../../src/cli/check.ts';
import { CHECK_SHAPE } from '../../../src/cli/json-shapes.ts';
import { instances } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { ranTwice, runsOn } from '../running.ts';

export async function check(lab: Lab): Promise<v.InferOutput<typeof CHECK_SHAPE>> {
  const { code, stdout } = await lab.exec('h1', 'gnt-ha check -o json', { check: false, timeoutMs: 60_000 });
  const report = v.parse(CHECK_SHAPE, JSON.parse(stdout));
  assert.equal(code, CHECK_EXIT_CODES[report.status]);
  return report;
}

export async function waitUntilReady(lab: Lab): Promise<void> {
  await lab.waitFor(
    'gnt-ha check finds no problem',
    async () => {
      const { results } = await check(lab);
      const bad = results.filter(({ status }) => status !== 'ok');
      return bad.length === 0 || new NotYet(JSON.stringify(bad));
    },
    90_000,
    500,
  );
}

/** Ganeti's own tag. Without it no instance is moved. */
export const MAY_FAIL_OVER = 'ganeti:watcher:autorepair:failover';

/** Waits until the instance runs on another host, where Ganeti has it. `sinceSeconds`: when `dead` died. */
export async function waitUntilMoved(
  lab: Lab,
  name: string,
  dead: string,
  sinceSeconds: number,
): Promise<void> {
  await lab.waitFor(
    `${name} on another host than ${dead}`,
    () => runsOn(lab, name).some((host) => host !== dead),
    120_000,
  );
  assert.deepEqual(runsOn(lab, name), [(await instances(lab)).get(name)?.host]);
  assert.deepEqual(ranTwice(lab, sinceSeconds), [], 'instances that ran on two hosts at once');
}
