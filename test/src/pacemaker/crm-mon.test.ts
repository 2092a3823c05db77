// Tests how the output of crm_mon is read, with recordings of real clusters.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { CommandOutcome } from '../../../src/env/env.ts';
import {
  parseClusterState,
  parseFencingCompletionTime,
  queryClusterState,
} from '../../../src/pacemaker/crm-mon.ts';
import { goneNode } from '../cluster/rules/offline-node.ts';
import { summary } from '../env/results.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { capture, printed, recordedState } from './fixtures.ts';

const OFF = goneNode('h3');
const UP = { ...OFF, online: true, expectedUp: true };

describe('the flags of a node are read from the crm_mon output of Pacemaker 2.1.5', () => {
  const cases: readonly [string, typeof OFF][] = [
    ['healthy', UP],
    ['fencing-pending', { ...OFF, unclean: true, expectedUp: true }],
    ['fencing-failed', { ...OFF, unclean: true, expectedUp: true }],
    ['fenced', OFF],
    ['clean-shutdown', OFF],
    ['joining', OFF],
    ['rebooted', UP],
    ['pacemaker-stopped', { ...OFF, online: true, standby: true, pending: true }],
    ['pacemaker-killed', { ...UP, unclean: true }],
    ['standby', { ...UP, standby: true }],
    ['maintenance', { ...UP, maintenance: true }],
    ['lost-no-fencing', { ...OFF, expectedUp: true }],
    ['confirmed-by-hand', OFF],
  ];
  for (const [name, flags] of cases) {
    it(`${name}`, async () => {
      const node = (await recordedState(name)).nodes.find((candidate) => candidate.name === 'h3');
      assert.partialDeepStrictEqual(node, { ...flags, id: '3' });
    });
  }
});

describe('the cluster state from crm_mon', () => {
  it('has quorum, a DC and fencing enabled when the cluster is healthy', async () => {
    const { nodes: _, fenceEvents: __, ...cluster } = await recordedState('healthy');
    assert.deepEqual(cluster, {
      quorum: true,
      dc: 'h2',
      stonithEnabled: true,
      maintenanceMode: false,
      fenceHistoryKnown: true,
    });
  });

  it('has no quorum in a minority, even if there is a DC', async () => {
    const { quorum, dc } = await recordedState('no-quorum');
    assert.deepEqual({ quorum, dc }, { quorum: false, dc: 'h2' });
  });

  it('has no quorum when no DC is known', async () => {
    const xml = capture('crm_mon/healthy.xml').replace(/<current_dc [^>]*>/, '<current_dc present="false"/>');
    const answer = await parseClusterState(xml);
    assert.partialDeepStrictEqual(answer, { kind: 'ok', value: { quorum: false, dc: undefined } });
  });

  it('accepts the name of the fencing option since Pacemaker 3.0.2', async () => {
    const xml = capture('crm_mon/healthy.xml').replace('stonith-enabled="true"', 'fencing-enabled="true"');
    assert.partialDeepStrictEqual(await parseClusterState(xml), { value: { stonithEnabled: true } });
  });

  it('spells the target of a fencing like the node name, whatever was typed', async () => {
    const { fenceEvents } = await recordedState('confirmed-as-H3');
    const confirmed = fenceEvents.find(({ delegate }) => delegate === 'a human');
    assert.equal(confirmed?.target, 'h3');
  });

  it('has the attributes of online nodes', async () => {
    const { nodes } = await recordedState('healthy');
    assert.deepEqual(
      nodes.map(({ attributes }) => attributes),
      [{ tr: '1' }, { foo: 'bar', 'ganeti-name': 'h2.lab.test' }, {}],
    );
  });
});

describe('invalid crm_mon output', () => {
  const broken: readonly [string, string][] = [
    ['no output', ''],
    ['a text that is not XML', 'Connection to cluster failed'],
    ['truncated XML', capture('crm_mon/healthy.xml').slice(0, 900)],
    ['XML of another program', '<html><body/></html>'],
    ['no connection to the cluster', capture('crm_mon/disconnected.xml')],
    ['no list of nodes', capture('crm_mon/healthy.xml').replaceAll(/<(\/?)nodes>/g, '<$1n>')],
    ['no cluster options', capture('crm_mon/healthy.xml').replace('<cluster_options ', '<other ')],
    ['a missing flag', capture('crm_mon/fenced.xml').replace('unclean="false"', '')],
    ['an unknown flag value', capture('crm_mon/fenced.xml').replace('online="false"', 'online="perhaps"')],
    ['a node without a name', capture('crm_mon/fenced.xml').replace('<node name="h3"', '<node name=""')],
  ];
  for (const [title, xml] of broken) {
    it(`is unavailable, with a reason: ${title}`, async () => {
      assert.match(summary(await parseClusterState(xml)), /^unavailable: .*could not be used: ./);
    });
  }
});

describe('the query with crm_mon on this host', () => {
  const machine = scopedMachine();
  const query = (outcome: CommandOutcome) =>
    queryClusterState({ ...machine.env, run: async () => outcome }, 500);

  it('adds the ganeti-name of an offline node from the CIB, because crm_mon leaves it out', async () => {
    machine.put('/var/lib/pacemaker/cib/cib.xml', capture('cib/ganeti-name.xml'));
    const swap = (name: string): string => (name === '"h2"' ? '"h3"' : '"h2"');
    const answer = await query(printed(capture('crm_mon/fenced.xml').replaceAll(/"h[23]"/g, swap)));
    const dead = answer.kind === 'ok' && answer.value.nodes.find(({ online }) => !online);
    assert.partialDeepStrictEqual(dead, { name: 'h2', attributes: { 'ganeti-name': 'h2.lab.test' } });
  });

  for (const [title, outcome, message] of [
    ['fails', printed('', 1, 'no cluster\n'), /^unavailable: .*exit code 1 \(no cluster\)/],
    ['prints garbage', printed('garbage'), /^unavailable: .*could not be used/],
    ['is not installed', { kind: 'not-found', program: 'crm_mon' }, /^unavailable: .*pacemaker-cli-utils/],
  ] as const) {
    it(`says why there is no state if crm_mon ${title}`, async () => {
      assert.match(summary(await query(outcome)), message);
    });
  }
});

async function idsOf(xml: string): Promise<readonly string[]> {
  const answer = await parseClusterState(xml);
  return answer.kind === 'ok' ? answer.value.fenceEvents.map(({ id }) => id) : [];
}

describe('the fencing history', () => {
  it('has all details of a successful fencing', async () => {
    const [event] = (await recordedState('fenced')).fenceEvents;
    assert.deepEqual(event, {
      id: `h3|off|h2|pacemaker-controld.119|${Date.parse('2026-11-21T02:34:50Z') / 1000}`,
      target: 'h3',
      action: 'off',
      status: 'success',
      client: 'pacemaker-controld.119',
      origin: 'h2',
      delegate: 'h1',
      completed: '2026-11-21 02:34:50Z',
      completedMs: Date.parse('2026-11-21T02:34:50Z'),
    });
  });

  it('distinguishes pending, failed and successful attempts', async () => {
    const { fenceEvents } = await recordedState('fencing-failed');
    assert.deepEqual(
      fenceEvents.slice(0, 5).map(({ status }) => status),
      ['pending', 'failed', 'failed', 'failed', 'success'],
    );
    assert.equal(fenceEvents[0]?.completed, undefined);
  });

  it('omits a pending request of a DC that is gone', async () => {
    const countPending = async (recording: string, client: string): Promise<number | undefined> => {
      const request = `<fence_event action="off" target="h1" client="${client}" origin="h3" status="pending"/>`;
      const xml = capture(`crm_mon/${recording}.xml`).replace('</fence_history>', `${request}$&`);
      const { value } = await parseClusterState(xml);
      return value?.fenceEvents.filter(({ target, status }) => target === 'h1' && status === 'pending')
        .length;
    };

    assert.equal(await countPending('fenced', 'pacemaker-controld.1'), 0);
    assert.equal(await countPending('fenced', 'stonith_admin.1'), 1);
    assert.equal(await countPending('fencing-failed', 'pacemaker-controld.1'), 1);
    assert.equal(await countPending('rebooted', 'pacemaker-controld.1'), 1);
  });

  it('is known and empty when crm_mon prints none', async () => {
    const { fenceEvents, fenceHistoryKnown } = await recordedState('lost-no-fencing');
    assert.deepEqual({ fenceEvents, fenceHistoryKnown }, { fenceEvents: [], fenceHistoryKnown: true });
  });

  it('is unknown when the fencer did not answer', async () => {
    const xml = capture('crm_mon/lost-no-fencing.xml').replace(
      '</nodes>',
      '</nodes><fence_history status="102"/>',
    );
    assert.partialDeepStrictEqual(await parseClusterState(xml), { value: { fenceHistoryKnown: false } });
  });

  it('gives an event the same id in another time zone and with fractions of a second', async () => {
    const utc = capture('crm_mon/fenced.xml');
    const berlin = utc.replace('2026-11-21 02:34:50Z', '2026-11-21 03:34:50 +01:00');
    const fractions = utc.replace('2026-11-21 02:34:50Z', '2026-11-21 02:34:50.123456Z');
    assert.notEqual(berlin, utc);
    assert.deepEqual(await idsOf(berlin), await idsOf(utc));
    assert.deepEqual(await idsOf(fractions), await idsOf(utc));
  });

  it('gives each event its own id', async () => {
    const ids = await idsOf(capture('crm_mon/fencing-failed.xml'));
    assert.equal(new Set(ids).size, ids.length);
  });

  it('skips events without a target, an action or a known status', async () => {
    const whole = capture('crm_mon/fenced.xml');
    for (const [title, by] of [
      ['target="h3"', 'target=""'],
      ['action="off"', ''],
      ['status="success"', 'status="perhaps"'],
    ] as const) {
      assert.equal((await idsOf(whole.replace(title, by))).length, (await idsOf(whole)).length - 1);
    }
  });
});

it('the time of a fencing is undefined when it cannot be parsed', () => {
  assert.equal(parseFencingCompletionTime('Sat Nov 21 02:34:50 2026'), undefined);
  assert.equal(parseFencingCompletionTime('2026-11-21 02:34:50'), undefined);
  assert.equal(parseFencingCompletionTime('2026-13-45 02:34:50Z'), undefined);
});
