// Tests how Pacemaker's configuration and its fence devices are read.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Command, CommandOutcome } from '../../../src/env/env.ts';
import { deleteAttributeOnNode } from '../../../src/pacemaker/changes/attributes.ts';
import {
  CIB_FILE,
  findPacemakerMasters,
  isMasterResourceConfigured,
  queryResourcePlacement,
  readAgentConfiguration,
  readGanetiNameAttributes,
} from '../../../src/pacemaker/cib.ts';
import { listUsableFenceDevices, queryFenceDeviceStates } from '../../../src/pacemaker/fencing.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { capture, placementIn, printed } from './fixtures.ts';

const machine = scopedMachine();

describe('the configuration of the roles', () => {
  it('is read from the CIB on disk through templates and groups when Pacemaker is stopped', async () => {
    machine.put(CIB_FILE, capture('cib/templates.xml').replace(/<clone id="old-clone">.*?<\/clone>/s, ''));
    const roles = await readAgentConfiguration(machine.env);
    assert.partialDeepStrictEqual(roles, {
      notify: true,
      hasRemoteNodes: false,
      promotable: false,
    });
    assert.ok(await isMasterResourceConfigured(machine.env));
  });

  it('has no master role when only an unused template defines it', async () => {
    const unused = capture('cib/templates.xml').replace('template="master-template"', 'type="Dummy"');
    machine.put(CIB_FILE, unused);
    assert.ok(!(await isMasterResourceConfigured(machine.env)));
  });
});

it('the permanent attribute ganeti-name is unknown when the CIB is truncated, empty or missing', async () => {
  for (const text of [capture('cib/ganeti-name.xml').slice(0, -200), '']) {
    machine.put(CIB_FILE, text);
    assert.deepEqual(await readGanetiNameAttributes(machine.env), new Map());
  }
  assert.deepEqual(await readGanetiNameAttributes(scopedMachine().env), new Map());
});

it('an attribute is deleted on the named node', async ({ mock }) => {
  const run = mock.fn(async (_: Command) => printed(''));
  assert.deepEqual(await deleteAttributeOnNode({ ...machine.env, run }, 'h1', 'ganeti-moved'), {
    kind: 'done',
  });
  assert.equal(run.mock.calls[0]?.arguments[0].args.join(' '), '--name ganeti-moved --delete --node h1');
});

const RECORDED = capture('crm_mon/resources.xml');

async function mastersIn(xml: string, code = 0): Promise<readonly string[] | undefined> {
  const placement = await placementIn(xml, code);
  return placement && findPacemakerMasters(placement);
}

for (const [agent, role, masters] of [
  ['ganeti-master', 'Started', ['h1']],
  ['ganeti-master', 'Stopped', []],
  ['ganeti-master-promotable', 'Promoted', ['h1']],
  ['ganeti-master-promotable', 'Master', ['h1']],
  ['ganeti-master-promotable', 'Unpromoted', []],
] as const) {
  it(`the master role is on ${masters[0] ?? 'no node'} if ${agent} is ${role} on h1`, async () => {
    const xml = RECORDED.replace(':ganeti-master" role="Started"', `:${agent}" role="${role}"`);
    assert.deepEqual(await mastersIn(xml), masters);
  });
}

it('a failed or invalid answer is unknown, not an empty list', async () => {
  assert.equal(await mastersIn(RECORDED, 102), undefined);
  assert.equal(await mastersIn('<pacemaker-result/>'), undefined);
  assert.equal(await mastersIn('garbage'), undefined);
});

describe('the fence devices', () => {
  const RESOURCES = `<pacemaker-result><nodes><node name="h1" online="true" feature_set="3.16.1"/></nodes><resources>
    <resource id="fence-h1" resource_agent="stonith:fence_lab" role="Started" failed="false"/>
    <group id="g"><resource id="fence-h2" resource_agent="stonith:fence_lab" role="Stopped" failed="false"/></group>
    <resource id="x" resource_agent="ocf:ganeti:ganeti-master" role="Started"/></resources></pacemaker-result>`;
  const answering = (list: CommandOutcome) => ({
    ...machine.env,
    run: async ({ program }: Command) => (program === 'crm_mon' ? printed(RESOURCES) : list),
  });

  it('have the state that Pacemaker reports, also inside a group', async () => {
    const list = printed('<list><item name="device">fence-h1</item></list>');
    const answer = await queryFenceDeviceStates(answering(list), 1_000);
    assert.ok(answer.kind === 'ok');
    const devices = Object.fromEntries(answer.value.devices);
    assert.deepEqual(devices, { 'fence-h1': 'started', 'fence-h2': 'stopped' });
    assert.deepEqual(await listUsableFenceDevices(answering(list), 'h1', 1_000), ['fence-h1']);
  });

  it('are broken if Pacemaker has given them up or they are disabled, but not while they move', async () => {
    const device = (id: string, rest: string) =>
      `<resource id="${id}" resource_agent="stonith:fence_lab" ${rest}/>`;
    const failed = (id: string) =>
      `<resource_history id="${id}" migration-threshold="1000000" fail-count="1000000"/>`;
    const xml = `<pacemaker-result><resources>${device('dead', 'role="Stopped"')}${device('moves', 'role="Stopped"')}
      ${device('off', 'role="Stopped" target_role="Stopped"')}${device('moved', 'role="Started"')}</resources>
      <node_history><node name="h1">${failed('dead')}${failed('moved')}</node></node_history></pacemaker-result>`;
    const placement = await queryResourcePlacement({ ...machine.env, run: async () => printed(xml) }, 1_000);
    assert.deepEqual(placement?.brokenDevices, ['dead', 'off']);
  });

  it('are unknown if the fencer does not answer', async () => {
    assert.equal(await listUsableFenceDevices(answering(printed('', 102)), 'h1', 1_000), undefined);
  });
});
