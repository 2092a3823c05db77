// Which fence devices setup refuses, what their trial sends, and what the plan shows of them.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  type FenceDevice,
  findWhyDevicesAreUnsafeToQuery,
  formatFenceAgentStatusInput,
  parsePowerStatus,
  redactCibSecrets,
} from '../../../src/fencing/rules.ts';
import { buildFenceDevicesXml } from '../../../src/setup/cib.ts';

type Options = FenceDevice['options'];

function devicesOf(agent: string, ...all: readonly Options[]): readonly FenceDevice[] {
  return all.map((options, index) => ({ node: `h${index + 1}`, agent: `fence_${agent}`, options }));
}

function withMap(map: string, ...addresses: readonly string[]): readonly FenceDevice[] {
  return devicesOf('apc', ...addresses.map((ip) => ({ ip, pcmk_host_map: map })));
}

describe('setup refuses', () => {
  for (const [title, devices, reason] of [
    ['an action', devicesOf('ipmilan', { action: 'off' }), /action could switch/],
    ['an action for the monitor', devicesOf('ipmilan', { pcmk_monitor_action: 'off' }), /could switch/],
    ['a second line in a password', devicesOf('ipmilan', { password: 'p\naction=off' }), /line break/],
    ['arguments in a value', devicesOf('ipmilan', { cipher: '3 chassis power off' }), /has a blank/],
    ['another program', devicesOf('ipmilan', { ipmitool_path: '/sbin/poweroff' }), /more than ask/],
    [
      'a password that ipmitool gets as an argument',
      devicesOf('ipmilan', { password: 'p' }),
      /each user can read/,
    ],
    ['a user who may not switch', devicesOf('ipmilan', { privlvl: 'user' }), /refuses to cut/],
    ['an agent that cuts only storage', devicesOf('scsi', {}), /does not cut the power/],
    ['one BMC for two nodes', devicesOf('ipmilan', { ip: 'a' }, { ip: 'b' }, { ip: 'b' }), /^h2 and h3 /],
    [
      'one BMC with and without its port',
      devicesOf('ipmilan', { ip: 'a' }, { ip: 'A', ipport: '623' }),
      /^h1 and h2 /,
    ],
    [
      'one plug for two nodes',
      devicesOf('apc', { ip: 'a', plug: '1' }, { ip: 'a', port: '1' }),
      /^h1 and h2 /,
    ],
    [
      'an address under its new and its old name',
      devicesOf('ipmilan', { ip: 'a', ipaddr: 'b' }),
      /ip and ipaddr differ/,
    ],
    ['a BMC that claims all nodes', devicesOf('ipmilan', { pcmk_host_list: 'h1 h2' }), /used for another/],
    ['a BMC that claims any node', devicesOf('ipmilan', { pcmk_host_check: 'none' }), /used for another/],
    ['a map with one plug for two nodes', withMap('h1:1;h2:1', 'a', 'a'), /^h1 and h2 /],
    ['one map for two power strips', withMap('h1:1;h2:2', 'a', 'b'), /nodes of the others/],
    [
      'one BMC by its name and by its address',
      devicesOf('ipmilan', { ip: 'a' }, { ip: '192.0.2.1' }).map((device) => ({
        ...device,
        addresses: ['192.0.2.1'],
      })),
      /^h1 and h2 /,
    ],
  ] as const) {
    it(title, () => assert.match(findWhyDevicesAreUnsafeToQuery(devices) ?? '', reason));
  }
});

describe('setup accepts', () => {
  for (const [title, devices] of [
    ['BMCs on different ports', devicesOf('ipmilan', { ip: 'a', ipport: '1' }, { ip: 'a', ipport: '2' })],
    ['one device that knows the nodes by name', devicesOf('apc', { ip: 'a' }, { ip: 'a' })],
    ['the out-of-band program of Ganeti', devicesOf('ganeti', {}, {})],
    ['a power strip with a map', withMap('h1:1;h2:2', 'a', 'a')],
    ['a password with blanks', devicesOf('redfish', { password: 'two words' })],
  ] as const) {
    it(title, () => assert.equal(findWhyDevicesAreUnsafeToQuery(devices), undefined));
  }
});

it('a trial asks for the status last, whatever the options say', () => {
  assert.match(
    formatFenceAgentStatusInput({ node: 'h1', agent: 'fence_x', options: { action: 'off' } }),
    /\naction=status\n$/,
  );
});

it('a trial asks for the plug that Pacemaker will switch', () => {
  assert.match(
    withMap('h1:7;h2:8', 'a', 'a').map(formatFenceAgentStatusInput).join(''),
    /^plug=7$.*^plug=8$/ms,
  );
});

it('a device that says "off" is not taken for one that says "on"', () => {
  const answers = [0, 1, 2].map((code) =>
    parsePowerStatus({ kind: 'exited', code, stdout: '', stderr: '', durationMs: 1 }),
  );
  assert.deepEqual(answers, ['on', 'no-answer', 'off']);
});

it('the plan shows addresses and properties, and no option of an unknown kind', () => {
  const secrets = { password: 'Secret"1', community: 'Secret2', snmp_priv_passwd: 'Secret3' };
  const plan = redactCibSecrets(
    buildFenceDevicesXml(devicesOf('apc_snmp', { ip: 'a', ...secrets }, secrets)),
  );
  assert.doesNotMatch(plan, /Secret/);
  assert.match(plan, /name="stonith-enabled" value="true".*name="ip" value="a"/s);
});
