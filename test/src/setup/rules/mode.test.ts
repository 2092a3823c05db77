// How setup disarms and arms a cluster: what rests, in which order the tag and the fencing change, and what it refuses.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { NodeStateName } from '../../../../src/cluster/rules/node-state.ts';
import { parseXml } from '../../../../src/pacemaker/xml.ts';
import { AGENT_RESOURCES_XML, buildFenceDevicesXml, buildRemoteNodesXml } from '../../../../src/setup/cib.ts';
import {
  findObserveModeObstacle,
  findReasonNotToEnableFencing,
  isArmedModeWanted,
  planObserveOrArmedModeSwitch,
} from '../../../../src/setup/rules/mode.ts';
import { describeSetupStep } from '../../../../src/setup/rules/plan.ts';
import { clusterStateOf, joinAnswer, pacemakerNode } from '../../cluster/rules/small-snapshot.ts';
import { FIRST_LINE, Site } from '../sites.ts';
import { facts } from './hosts.ts';

const ARMED = facts({ h1: {}, h2: {}, h3: {} });

const OBSERVING = { ...ARMED, tags: ['ocf:observe-only'] };

describe('observe mode in the configuration file', () => {
  it('stays in later runs, and keeps the devices for the day on which --fence ends it', async (t) => {
    const site = new Site(t);
    const { entries } = await site.setUp(FIRST_LINE);
    await site.setUp('--mode observe');
    assert.deepEqual((await site.setUp('--user admin')).entries, { ...entries, mode: 'observe' });
    assert.deepEqual((await site.setUp('--fence ipmilan')).entries, entries);
  });

  it('wins over a fence agent on the same line', async (t) => {
    assert.equal((await new Site(t).setUp(`--mode observe ${FIRST_LINE}`)).entries.mode, 'observe');
  });

  it('is not ended by a file without the key', () => {
    assert.deepEqual([isArmedModeWanted({}, OBSERVING), isArmedModeWanted({}, ARMED)], [false, true]);
    assert.equal(isArmedModeWanted({ mode: 'armed' }, OBSERVING), true);
  });
});

describe('the change of the mode', () => {
  it('sets the tag before anything else, and only once', () => {
    const { first, last } = planObserveOrArmedModeSwitch(ARMED, { mode: 'observe' });
    assert.deepEqual([first.map(describeSetupStep), last], [['gnt-cluster add-tags ocf:observe-only'], []]);
    assert.deepEqual(planObserveOrArmedModeSwitch(OBSERVING, { mode: 'observe' }), {
      outline: [],
      first: [],
      disable: [],
      last: [],
    });
  });

  it('removes the tag only when the fencing is on, and then admits the other candidates', () => {
    const { first, last } = planObserveOrArmedModeSwitch(OBSERVING, { mode: 'armed' });
    assert.deepEqual(first, []);
    assert.deepEqual(last.map(describeSetupStep), [
      'crm_attribute --name stonith-enabled --update true',
      'gnt-cluster remove-tags ocf:observe-only',
      'attrd_updater --name ganeti-master-candidate --update true --node h2',
    ]);
  });

  it('corrects a fencing that was switched by hand against the mode of the file', async () => {
    const xml = buildFenceDevicesXml([{ node: 'h1', agent: 'fence_ipmilan', options: {} }]);
    const { disable } = planObserveOrArmedModeSwitch(OBSERVING, { mode: 'observe' }, await parseXml(xml));
    const { last } = planObserveOrArmedModeSwitch(
      ARMED,
      { mode: 'armed' },
      await parseXml(xml.replace('"true"', '"false"')),
    );
    assert.deepEqual(
      [...disable, ...last].map(({ text }) => text),
      ['switch fencing off', 'switch fencing on'],
    );
  });
});

describe('observe mode in a Pacemaker cluster that exists', () => {
  const find = async (xml: string): Promise<string> => findObserveModeObstacle(await parseXml(xml)) ?? '';
  const beside = (primitive: string): string =>
    AGENT_RESOURCES_XML.replace('<resources>', `<resources><primitive class="ocf" ${primitive}/>`);

  it('accepts all that setup has made', async () => {
    const devices = buildFenceDevicesXml([{ node: 'h1', agent: 'fence_ipmilan', options: {} }]);
    const remote = buildRemoteNodesXml([{ name: 'h4', address: 'h4' }]);
    for (const xml of [AGENT_RESOURCES_XML, devices, remote]) assert.equal(await find(xml), '');
  });

  it('does not take the fencing from other resources', async () => {
    const xml = beside('id="nfs" provider="heartbeat" type="nfsserver"');
    assert.match(await find(xml), /also for nfs/);
    assert.equal(
      await find(xml.replace('"stonith-action" value="off"', '"stonith-enabled" value="false"')),
      '',
    );
  });

  it('refuses the promotable form', async () => {
    assert.match(
      await find(beside('id="role" provider="ganeti" type="ganeti-master-promotable"')),
      /: role$/,
    );
  });
});

describe('a node that is offline when the fencing is switched on', () => {
  function find(state: NodeStateName, { known = 'h3', stonithEnabled = false } = {}): string | undefined {
    const answer = {
      kind: 'ok',
      value: clusterStateOf({ stonithEnabled, nodes: [pacemakerNode(known)] }),
    } as const;
    return findReasonNotToEnableFencing(['h3'], joinAnswer(answer, [{ node: 'h3', state, reasons: [] }]));
  }

  it('must be back, or confirmed to be off', () => {
    for (const state of ['lost', 'left', 'unknown'] as const) {
      assert.match(find(state) ?? '', /cut the power of h3\..*\n {2}gnt-ha recover h3$/);
    }
    for (const state of ['member', 'fenced'] as const) assert.equal(find(state), undefined);
  });

  it('stops no setup if Pacemaker does not know it, or fences already', () => {
    assert.equal(find('unknown', { known: 'h1' }), undefined);
    assert.equal(find('lost', { stonithEnabled: true }), undefined);
  });
});

it('a setup that starts an armed cluster says that it arms it', () => {
  const outline = (isRunning: boolean) =>
    planObserveOrArmedModeSwitch(facts({ h1: { isRunning } }), {}).outline.join();
  assert.match(outline(false), /^ARM the cluster/);
  assert.equal(outline(true), '');
});
