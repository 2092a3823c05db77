// How setup disarms and arms a cluster: what rests, in which order the tag and the fencing change, and what it refuses.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { NodeStateName } from '../../../../src/cluster/rules/node-state.ts';
import { parseXml } from '../../../../src/pacemaker/tools.ts';
import { fencingConfiguration, ROLE_CONFIGURATION, remoteConfiguration } from '../../../../src/setup/cib.ts';
import {
  applyMode,
  findArmingObstacle,
  findModeObstacle,
  planMode,
} from '../../../../src/setup/rules/mode.ts';
import { describeMembershipStep } from '../../../../src/setup/rules/plan.ts';
import { clusterStateOf, joinAnswer, pacemakerNode } from '../../cluster/rules/small-snapshot.ts';
import { FIRST_LINE, Site } from '../sites.ts';
import { facts, SBD } from './hosts.ts';

const ARMED = { ...facts({ h1: {}, h2: {}, h3: {} }), isObserving: false };

const OBSERVING = { ...ARMED, isObserving: true };

describe('observe-only in the file of setup', () => {
  it('stays in later runs, and keeps the devices for the day on which --fence ends it', async (t) => {
    const site = new Site(t);
    const { entries } = await site.setUp(FIRST_LINE);
    await site.setUp('--observe-only');
    assert.deepEqual((await site.setUp('--user admin')).entries, { ...entries, observeOnly: true });
    assert.deepEqual((await site.setUp('--fence ipmilan')).entries, entries);
  });

  it('contradicts a fence agent on the same line, but its end does not', async (t) => {
    const site = new Site(t);
    assert.match(
      await site.refusal(`--observe-only ${FIRST_LINE}`),
      /^--observe-only: It contradicts --fence/,
    );
    assert.equal((await site.setUp(`--no-observe-only ${FIRST_LINE}`)).entries.observeOnly, undefined);
  });

  it('switches off the fencing, and a watchdog that runs, whatever the other entries say', () => {
    const entries = { observeOnly: true, fence: 'ipmilan', watchdog: true };
    assert.deepEqual(applyMode(entries, {}, ARMED), { ...entries, fencing: false, watchdog: undefined });
    assert.equal(
      applyMode(entries, {}, { ...ARMED, ...facts({ h1: {}, h2: { sbd: SBD } }) }).watchdog,
      false,
    );
    assert.equal(
      applyMode({}, {}, { ...OBSERVING, ...facts({ h1: { watchdogSeconds: 30 } }) }).watchdog,
      false,
    );
  });

  it('ends only by false or by an option, and not by a file that lacks it', () => {
    const devices = { fence: 'ipmilan' };
    assert.equal(applyMode(devices, {}, OBSERVING).observeOnly, true);
    assert.deepEqual(applyMode(devices, {}, ARMED), devices);
    assert.deepEqual(applyMode(devices, devices, OBSERVING), devices);
    assert.equal(applyMode({ ...devices, observeOnly: false }, {}, OBSERVING).fencing, undefined);
  });
});

describe('the change of the mode', () => {
  it('sets the tag before anything else, and only once', () => {
    const { first, last } = planMode(ARMED, { observeOnly: true });
    assert.deepEqual(
      [first.map(describeMembershipStep), last],
      [['gnt-cluster add-tags ocf:observe-only'], []],
    );
    assert.deepEqual(planMode(OBSERVING, { observeOnly: true }), { outline: [], first: [], last: [] });
  });

  it('removes the tag only when the fencing is on, and then admits the other candidates', () => {
    const { first, last } = planMode(OBSERVING, {});
    assert.deepEqual(first, []);
    assert.deepEqual(last.map(describeMembershipStep), [
      'crm_attribute --name stonith-enabled --update true',
      'gnt-cluster remove-tags ocf:observe-only',
      'attrd_updater --name ganeti-master-candidate --update true --node h2',
    ]);
  });

  it('leaves the fencing off after --no-fencing', () => {
    assert.doesNotMatch(
      planMode(OBSERVING, { fencing: false }).last.map(describeMembershipStep).join(),
      /stonith/,
    );
  });
});

describe('observe-only in a Pacemaker cluster that exists', () => {
  const find = async (xml: string, entries = {}): Promise<string> =>
    findModeObstacle(entries, await parseXml(xml)) ?? '';
  const beside = (primitive: string): string =>
    ROLE_CONFIGURATION.replace('<resources>', `<resources><primitive class="ocf" ${primitive}/>`);

  it('accepts all that setup has made', async () => {
    const devices = fencingConfiguration([{ node: 'h1', agent: 'fence_ipmilan', options: {} }]);
    const remote = remoteConfiguration([{ name: 'h4', address: 'h4' }]);
    for (const xml of [ROLE_CONFIGURATION, devices, remote]) assert.equal(await find(xml), '');
  });

  it('takes the fencing from other resources only with --no-fencing', async () => {
    const xml = beside('id="nfs" provider="heartbeat" type="nfsserver"');
    assert.match(await find(xml), /also for nfs/);
    assert.equal(await find(xml, { fencing: false }), '');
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
      state: clusterStateOf({ stonithEnabled, nodes: [pacemakerNode(known)] }),
    } as const;
    return findArmingObstacle(['h3'], joinAnswer(answer, [{ node: 'h3', state, reasons: [] }]));
  }

  it('must be back, or confirmed to be off', () => {
    for (const state of ['lost', 'left', 'unknown'] as const)
      assert.match(find(state) ?? '', /cut the power of h3\..*gnt-ha recover h3$/);
    for (const state of ['member', 'fenced'] as const) assert.equal(find(state), undefined);
  });

  it('stops no setup if Pacemaker does not know it, or fences already', () => {
    assert.equal(find('unknown', { known: 'h1' }), undefined);
    assert.equal(find('lost', { stonithEnabled: true }), undefined);
  });
});
