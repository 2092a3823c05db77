// Tests what fails a scenario, and what its reviewed log keeps.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Scenario } from '../simulator/scenario/scenario.ts';
import { readScenarioFile } from '../simulator/scenario/scenario-file.ts';
import { findScenario } from './files.ts';
import { listHeldWordings, reduceLog } from './golden-log.ts';
import { assertOutcome, runWatched } from './run.ts';

const read = (name: string) => readScenarioFile(findScenario(name));

const TWO_WRITERS = read('a-second-copy-on-a-node-that-returns-is-the-first-problem');

describe('a scenario fails', () => {
  it('for damage and for a broken invariant, unless it declares both', async () => {
    const { scenario, expected } = TWO_WRITERS;
    const run = await runWatched(scenario);
    assertOutcome(run, expected);
    for (const fact of ['two writers', 'broken invariants']) {
      const undeclared = expected.filter((line) => !line.startsWith(fact));
      assert.throws(() => assertOutcome(run, undeclared), new RegExp(`found: +${fact}: `));
    }
    assert.throws(() => assertOutcome(run, [...expected, 'fenced: h2']), /expected: fenced: h2/);
  });

  const crashes: Readonly<Record<string, NonNullable<Scenario['gntHa']>>> = {
    'an error that nobody has caught': () => Promise.reject(new RangeError('nobody caught it')),
    GNH011: async () => ({ code: 1, output: 'GNH011 internal error in monitor: RangeError\n' }),
  };
  for (const [title, gntHa] of Object.entries(crashes)) {
    it(`for ${title}, whatever it declares`, async () => {
      const run = await runWatched({ ...TWO_WRITERS.scenario, gntHa });
      assert.throws(() => assertOutcome(run, run.outcome), /an internal error/);
    });
  }
});

describe('the reviewed log', () => {
  const FILE = { ...TWO_WRITERS, log: '', hasTimes: false };
  const formatRun = (second: number, job: number, remedy: string): string =>
    `  ${second}.5  h1    job ${job} submitted: INSTANCE_STARTUP(shop.lab.test)
  ${second}.7  h1    warning: GNH433 shop.lab.test is down since 00:01:${second} UTC. ${remedy}
  ${second}.9  h1    job ${job} success\n`;
  const RUN = formatRun(12, 3, 'Start h3.lab.test');
  const EVENTS = 'h1 job N submitted: INSTANCE_STARTUP(shop)\nh1 warning: GNH433';

  it('has no times, job numbers or sentences that another log holds', () => {
    for (const text of [RUN, formatRun(40, 17, 'Boot h3.lab.test')]) {
      assert.equal(
        reduceLog(FILE, text, () => true),
        `${EVENTS}\n`,
      );
    }
  });

  it('has the seconds if they are the point', () => {
    assert.match(
      reduceLog({ ...FILE, hasTimes: true }, RUN, () => true),
      /^ +12 h1 job N/,
    );
  });

  it('holds each wording that no other log has, for whatever node', () => {
    const others = listHeldWordings({ ...FILE, log: 'h2 warning: | Start h2\n' });
    const log = reduceLog(FILE, RUN, (wording) => others.has(wording));
    assert.equal(log, `${EVENTS} | shop is down since | TIME\n`);
  });

  it('keeps a wording that its author has put there', () => {
    const log = `${EVENTS} | Start h3\n`;
    assert.equal(
      reduceLog({ ...FILE, log }, RUN, () => true),
      log,
    );
  });
});
