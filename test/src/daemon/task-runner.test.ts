// How the maintenance daemon runs its tasks: isolation of errors, the limit of a run, and the last success.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { TASK_HUNG_AFTER_MS, TaskRunner } from '../../../src/daemon/task-runner.ts';
import type { Env } from '../../../src/env/env.ts';
import { readUnexpiredProblemFiles } from '../../../src/state/problems.ts';
import type { PeriodicTask } from '../../../src/state/task.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';

/** Runs these tasks, and after them the task `good`. Each is always due and succeeds, unless it says otherwise. */
function start(...tasks: readonly (Partial<PeriodicTask> & Pick<PeriodicTask, 'name'>)[]) {
  let nowMs = 0;
  const logged: string[] = [];
  const real = scopedMachine().env;
  const sleepers: { readonly untilMs: number; readonly wake: () => void }[] = [];
  const sleep = (ms: number) => new Promise<void>((wake) => sleepers.push({ untilMs: nowMs + ms, wake }));
  const clock = { now: () => nowMs, monotonic: () => nowMs, sleep };
  const env: Env = { ...real, clock, log: (_, text) => logged.push(text.split('\n')[0] ?? '') };
  const all = [...tasks, { name: 'good' }].map((task) => ({
    isDue: () => true,
    run: async () => true,
    ...task,
  }));
  const runner = new TaskRunner(env, all);
  const tick = async (afterMs = 1_000): Promise<void> => {
    nowMs += afterMs;
    for (const { untilMs, wake } of sleepers) if (untilMs <= nowMs) wake();
    await settle();
    runner.startDue();
    await settle();
  };
  const listReported = () =>
    readUnexpiredProblemFiles(env).flatMap(({ problems }) =>
      problems.map(({ code, topic }) => `${code} ${topic}`),
    );
  return { runner, tick, logged, listReported };
}

function fail(): never {
  throw new Error('a bug');
}

for (const method of ['isDue', 'listSubjects', 'run', 'follow']) {
  it(`an error in ${method} is logged once, and does not stop the other tasks`, async () => {
    const { runner, tick, logged } = start({ name: 'bad', run: async () => false, [method]: fail });
    for (const _ of [1, 2]) {
      runner.follow({ kind: 'refused', code: 'GNH400' });
      await tick();
    }
    assert.deepEqual(logged, ['GNH011 the task "bad" failed: Error: a bug']);
    assert.equal(runner.successes.good, 2_000);
  });
}

it('a run that has thrown is repeated after a pause, and its error is logged again after a success', async () => {
  const runs = [fail, async () => true, fail];
  const { tick, logged } = start({ name: 'flaky', run: () => (runs.shift() ?? fail)() });
  await tick();
  await tick(9_000);
  assert.equal(runs.length, 2);
  await tick();
  await tick();
  assert.deepEqual([runs.length, logged.length], [0, 2]);
});

it('a run that hangs is reported after the limit, is not started again, and holds up no other task', async () => {
  const runs: PromiseWithResolvers<boolean>[] = [];
  const run = () => runs[runs.push(Promise.withResolvers()) - 1]?.promise ?? fail();
  const { runner, tick, listReported } = start({ name: 'slow', run });
  await tick(0);
  await tick(TASK_HUNG_AFTER_MS - 1);
  assert.deepEqual(listReported(), []);
  await tick(1);
  assert.deepEqual(
    [listReported(), runs.length, runner.successes],
    [['GNH011 slow'], 1, { good: TASK_HUNG_AFTER_MS }],
  );
  runs[0]?.resolve(true);
  await settle();
  await tick();
  assert.deepEqual([runs.length, runner.successes.slow], [2, TASK_HUNG_AFTER_MS]);
});

it('a task with a limit of its own is reported only after that limit', async () => {
  const { tick, listReported } = start({
    name: 'long',
    limitMs: 2 * TASK_HUNG_AFTER_MS,
    run: () => new Promise(() => {}),
  });
  await tick(0);
  await tick(TASK_HUNG_AFTER_MS);
  assert.deepEqual(listReported(), []);
  await tick(TASK_HUNG_AFTER_MS);
  assert.deepEqual(listReported(), ['GNH011 long']);
});

it('a subject that hangs does not hold up the other subjects of its task', async () => {
  const asked: string[] = [];
  const run = (node: string): Promise<boolean> => {
    asked.push(node);
    return node === 'h1' ? new Promise(() => {}) : Promise.resolve(true);
  };
  const { tick } = start({ name: 'nodes', listSubjects: () => ['h1', 'h2'], run });
  await tick();
  await tick();
  assert.deepEqual(asked, ['h1', 'h2', 'h2']);
});

it('only a run that has done its work counts as a success', async () => {
  const results = [true, false];
  const { runner, tick } = start(
    { name: 'once', run: async () => results.shift() ?? fail() },
    { name: 'idle', isDue: () => false },
  );
  for (const _ of [1, 2, 3]) await tick();
  assert.deepEqual(runner.successes, { once: 1_000, good: 3_000 });
});
