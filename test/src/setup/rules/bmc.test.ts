// Which BMC addresses setup proposes, and what confirms them.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { confirmBmcAddresses } from '../../../../src/cli/setup-fencing.ts';
import type { CommandIo } from '../../../../src/env/env.ts';
import { proposeBmcAddresses } from '../../../../src/setup/rules/bmc.ts';
import type { FenceDeviceSettings } from '../../../../src/setup/rules/config-values.ts';
import { facts } from './hosts.ts';

/** h1 is in the file, h2 reports `bmcAddresses`, and h3 is offline. */
function propose(bmcAddresses: readonly string[], more: FenceDeviceSettings = {}) {
  const device = { agent: 'ipmilan', nodes: { h1: '10.0.9.1:623' }, ...more };
  return proposeBmcAddresses(
    device,
    facts({ h1: { bmcAddresses: ['10.0.8.1'] }, h2: { bmcAddresses }, h3: undefined }),
  );
}

function proposalsFor(more: FenceDeviceSettings) {
  const found = propose(['10.0.9.2'], more);
  return found.kind === 'proposed' ? found.proposals : assert.fail(found.message);
}

it('setup proposes an address only for a node without one, and only for the agent of a BMC', () => {
  assert.deepEqual(
    proposalsFor({}).map(({ node, address }) => [node, address]),
    [['h2.lab.test', '10.0.9.2']],
  );
  assert.deepEqual(proposalsFor({ agent: 'apc' }), []);
});

describe('setup proposes nothing for a node that reports', () => {
  for (const [title, reported, cause] of [
    ['no address', [], /shows none/],
    ['two addresses', ['10.0.9.2', '10.0.9.3'], /has several/],
    ['the BMC of another node in the file', ['10.0.9.1'], /is also the address/],
    ['what another node reports', ['10.0.8.1'], /is also the address/],
    ['the address of a node', ['192.0.2.3'], /is also the address/],
    ['the master IP', ['192.0.2.100'], /is also the address/],
    ...['127.0.0.1', '169.254.0.1', '255.255.255.255', '10.0.9.01', '10.0.9', '10.0.9.2;id', 'a.test'].map(
      (text) => [text, [text], /is not usable/] as const,
    ),
  ] as const) {
    it(title, () => {
      const found = propose(reported, { network: '10.0.0.0/8' });
      const message = found.kind === 'failed' ? found.message : '';
      assert.match(message, cause);
      assert.match(message, /Add: --bmc h2.lab.test=ADDRESS$/);
    });
  }
});

describe('a proposed address', () => {
  const ADDRESS = { 'fencing.devices.0.nodes.h2.lab.test': '10.0.9.2' };

  async function confirm(more: FenceDeviceSettings, yes: boolean, answers: boolean[]) {
    const io = { print: () => {}, confirm: async () => answers.shift() ?? assert.fail('it asks') };
    const flags = { yes, hasNetwork: 'network' in more };
    const answer = await confirmBmcAddresses(proposalsFor(more), flags, io as unknown as CommandIo);
    return answer.kind === 'confirmed' ? answer.edits : answer.message.replace(/.*: /, '');
  }

  it('is used after a yes, and its network only after a second one', async () => {
    assert.deepEqual(await confirm({}, false, [true, false]), ADDRESS);
    assert.deepEqual(await confirm({}, false, [true, true]), {
      ...ADDRESS,
      'fencing.devices.0.network': '10.0.9.0/24',
    });
  });

  it('is not used after a no, or with --yes alone', async () => {
    assert.equal(await confirm({}, false, [false]), '--bmc 10.0.9.0/24');
    assert.equal(await confirm({}, true, []), '--bmc 10.0.9.0/24');
  });

  it('needs no answer only inside the accepted network', async () => {
    assert.deepEqual(await confirm({ network: '10.0.8.0/23' }, true, []), ADDRESS);
    assert.equal(await confirm({ network: '10.0.8.0/24' }, true, []), '--bmc h2.lab.test=10.0.9.2');
  });
});
