// The fence devices that the entries of the file describe, and what they change in those that Pacemaker has.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  BMC_PASSWORD_FILE,
  BMC_PASSWORD_SCRIPT_PATH,
  FENCE_OPTIONS_FILE,
} from '../../../../src/env/paths.ts';
import { type FenceDevice, findWhyDevicesAreUnsafeToQuery } from '../../../../src/fencing/rules.ts';
import { parseXml } from '../../../../src/pacemaker/xml.ts';
import { buildFenceDevicesXml } from '../../../../src/setup/cib.ts';
import type { ConfigStringMap, FenceDeviceSettings } from '../../../../src/setup/rules/config-values.ts';
import {
  compareFenceDeviceWithCib,
  listMissingFencingCliOptions,
  planDevicesForNewNodes,
  planFenceDeviceResources,
} from '../../../../src/setup/rules/fence-devices.ts';
import { facts, planned } from './hosts.ts';

const TWO = facts({ h1: {}, h2: {} });

const REDFISH = {
  agent: 'redfish',
  nodes: { h1: 'b1', h2: 'b2:8443' },
  user: 'admin',
  'password-file': '/root/bmc',
};

function told(device: FenceDeviceSettings, contents: ConfigStringMap = {}) {
  const copies = Object.entries(contents).map(
    ([path, content]) => [path, { source: path, content, hash: '' }] as const,
  );
  return { entries: { devices: [device] }, copies: new Map(copies) };
}

function devicesOf(plan: ReturnType<typeof planFenceDeviceResources>): readonly FenceDevice[] {
  return plan.kind === 'planned' ? plan.devices : assert.fail(plan.message);
}

it('a BMC with a login of its own gets that, and the others the common one', () => {
  const given = told(
    { ...REDFISH, 'node-users': { 'h2.lab.test': 'root' } },
    { [`${BMC_PASSWORD_FILE}.b2:8443`]: 'own' },
  );
  const devices = devicesOf(planFenceDeviceResources(given, TWO, undefined));
  assert.deepEqual(
    devices.map(({ options }) => [options.username, options.password_script]),
    [
      ['admin', BMC_PASSWORD_SCRIPT_PATH],
      ['root', `${BMC_PASSWORD_SCRIPT_PATH} b2:8443`],
    ],
  );
  assert.equal(findWhyDevicesAreUnsafeToQuery(devices), undefined);
});

it('the program for the password takes an address, and no command', () => {
  const options = { password_script: `${BMC_PASSWORD_SCRIPT_PATH} b2;reboot` };
  assert.match(
    findWhyDevicesAreUnsafeToQuery([{ node: 'h1', agent: 'fence_redfish', options }]) ?? '',
    /more than ask/,
  );
});

describe('an entry that would be ignored is refused:', () => {
  for (const [title, entries, options, key] of [
    ['a second user', { ...REDFISH, options: { username: 'a' } }, '', 'options.username'],
    ['a second address', { ...REDFISH, options: { ip: 'a' } }, '', 'options.ip'],
    [
      'an option that is also in the file',
      { ...REDFISH, options: { delay: '1' } },
      'delay=2',
      'options.delay',
    ],
    ['a password among the options', REDFISH, 'password=a', 'options-file'],
    ["a BMC for Ganeti's own program", { ...REDFISH, agent: 'ganeti-oob' }, '', 'nodes'],
  ] as const) {
    it(title, () => {
      const plan = planFenceDeviceResources(told(entries, { [FENCE_OPTIONS_FILE]: options }), TWO, undefined);
      assert.equal(plan.kind === 'failed' && plan.key, `fencing.devices.0.${key}`);
    });
  }
});

it('of two nodes only one has a head start, also after a move of the master role', async () => {
  const first = devicesOf(planFenceDeviceResources(told(REDFISH), TWO, undefined));
  const present = await parseXml(buildFenceDevicesXml(first));
  const later = devicesOf(planFenceDeviceResources(told(REDFISH), { ...TWO, self: 'h2.lab.test' }, present));
  const changes = later.map((device) => compareFenceDeviceWithCib(device, present, []));
  assert.deepEqual(
    changes.map(({ device, isChanged }) => [device.options.pcmk_delay_base, isChanged]),
    [
      ['5s', false],
      [undefined, false],
    ],
  );
});

it('a hook takes the device of a new node from the file, and changes no other', async () => {
  const present = await parseXml(
    buildFenceDevicesXml(devicesOf(planFenceDeviceResources(told(REDFISH), TWO, undefined))),
  );
  const three = facts({ h1: {}, h2: {}, h3: {} });
  const described = devicesOf(
    planFenceDeviceResources(told({ ...REDFISH, nodes: { ...REDFISH.nodes, h3: 'b3' } }), three, present),
  );
  assert.deepEqual(devicesOf(planDevicesForNewNodes(three, present, described)), described.slice(2));
  assert.equal(planDevicesForNewNodes(three, present).kind, 'failed');
});

it('a hook gives a new machine under an old name the address from the file, but no member', async () => {
  const present = await parseXml(
    buildFenceDevicesXml(devicesOf(planFenceDeviceResources(told(REDFISH), TWO, undefined))),
  );
  const replaced = facts({ h1: { corosyncConf: planned(TWO).conf }, h2: {} });
  const described = devicesOf(
    planFenceDeviceResources(told({ ...REDFISH, nodes: { h1: 'new1', h2: 'new2' } }), replaced, present),
  );
  assert.deepEqual(
    devicesOf(planDevicesForNewNodes(replaced, present, described)).map(({ options }) => options.ip),
    ['new2'],
  );
});

describe('a new node', () => {
  const first = devicesOf(planFenceDeviceResources(told(REDFISH), TWO, undefined));
  const xml = buildFenceDevicesXml([...first, { node: 'h1', agent: 'fence_apc', cord: 1, options: {} }]);
  const entries = [REDFISH, { agent: 'apc', nodes: { h1: 'a/1' } }];

  it('is told each option that it lacks, for one command', async () => {
    const present = await parseXml(xml);
    const options = ['--bmc h3.test=ADDRESS', '--set fencing.devices.1.nodes.h3.test=ADDRESS/PLUG'];
    assert.deepEqual(listMissingFencingCliOptions(entries, present, 'h3.test'), options);
    const given = [{ nodes: { h3: 'b3' } }, { nodes: { 'h3.test': 'a/3' } }];
    assert.deepEqual(listMissingFencingCliOptions(given, present, 'h3.test'), []);
  });

  it('needs no option if its BMC is accepted, and otherwise one with the address that it reports', async () => {
    const present = await parseXml(xml);
    const listFor = (isAccepted: boolean) =>
      listMissingFencingCliOptions([REDFISH], present, 'h3', { address: '10.0.9.3', isAccepted });
    assert.deepEqual([listFor(true), listFor(false)], [[], ['--bmc h3=10.0.9.3']]);
  });

  it('needs no device while the devices rest', async () => {
    const present = await parseXml(xml.replace('"true"', '"false"'));
    assert.deepEqual(listMissingFencingCliOptions(entries, present, 'h3.test'), []);
    assert.deepEqual(devicesOf(planDevicesForNewNodes(facts({ h1: {}, h2: {}, h3: {} }), present)), []);
  });
});

describe('a device that Pacemaker has', () => {
  const old = { ip: 'a', ipport: '1', cipher: '3', by_hand: '1', pcmk_off_retries: '1' };
  const removedBy = async (agent: string): Promise<readonly string[]> => {
    const present = await parseXml(
      buildFenceDevicesXml([{ node: 'h1', agent: 'fence_ipmilan', options: old }]),
    );
    const { removals } = compareFenceDeviceWithCib({ node: 'h1', agent, options: { ip: 'a' } }, present, [
      'cipher',
    ]);
    return removals.map((step) => ('args' in step && step.args.at(-1)) || '');
  };

  it('loses the options that have left the file, and keeps those of a person', async () =>
    assert.deepEqual(await removedBy('fence_ipmilan'), ['ipport', 'cipher']));

  it('loses all options of its old agent', async () =>
    assert.deepEqual(await removedBy('fence_redfish'), ['ipport', 'cipher', 'by_hand']));

  it('counts as changed while fencing is off, so that it is tried before it is used again', async () => {
    const device = { node: 'h1', agent: 'fence_ipmilan', options: { ip: 'a' } };
    const present = await parseXml(buildFenceDevicesXml([device]).replace('"true"', '"false"'));
    assert.equal(compareFenceDeviceWithCib(device, present, []).isChanged, true);
  });
});
