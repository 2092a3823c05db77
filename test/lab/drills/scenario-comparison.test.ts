// Tests that the comparison of a drill with its scenario can pass and can fail.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { assertMatchesScenario, outcomeInScenario } from './scenario-comparison.ts';

describe('a drill that goes as its scenario', () => {
  const title = 'a hung luxid or noded of the master is restarted in place';

  test('agrees with it, also where another host is master', async () => {
    const { decided, acted } = await outcomeInScenario(title);
    assert.deepEqual(decided, [], 'nobody has anything to decide');
    await assertMatchesScenario(title, 'h2', { decided, acted });
  });

  test('does not where Pacemaker did less, or somebody decided more', async () => {
    const { decided, acted } = await outcomeInScenario(title);
    const less = assertMatchesScenario(title, 'h1', { decided, acted: acted.slice(1) });
    await assert.rejects(less, /what was decided and done in the drill/);
    const withMoreDecisions = assertMatchesScenario(title, 'h1', {
      decided: [{ what: 'offline', hosts: ['h3'] }],
      acted,
    });
    await assert.rejects(withMoreDecisions, /what was decided and done in the drill/);
  });
});

describe('a drill that may go several ways', () => {
  const title = 'with stonith-action=reboot a failed node is fenced once and rejoins';
  const off = { what: 'offline', hosts: ['h3'] };
  const readmit = { what: 'readmit', hosts: ['h3'] };
  const ways = [[], [off], [off, readmit]];

  test('goes one of them', async () => {
    const { acted } = await outcomeInScenario(title);
    for (const decided of ways) await assertMatchesScenario(title, 'h1', { decided, acted }, ways);
    const inWrongOrder = assertMatchesScenario(title, 'h1', { decided: [readmit, off], acted }, ways);
    await assert.rejects(inWrongOrder, /is none of what the drill may decide/);
    const offlineOfH2 = { what: 'offline', hosts: ['h2'] };
    const wrongHost = assertMatchesScenario(title, 'h1', { decided: [offlineOfH2], acted }, ways);
    await assert.rejects(wrongHost, /is none of what the drill may decide/);
  });

  test('has a scenario that goes one of them', async () => {
    const { acted } = await outcomeInScenario(title);
    const never = assertMatchesScenario(title, 'h1', { decided: [], acted }, [[], [off]]);
    await assert.rejects(never, /offline: node 1; readmit: node 1 is none of what the drill may decide/);
  });

  test('has Pacemaker do what it does in the scenario, whichever way it goes', async () => {
    const idle = assertMatchesScenario(title, 'h1', { decided: [off], acted: [] }, ways);
    await assert.rejects(idle, /what was decided and done in the drill/);
  });
});
