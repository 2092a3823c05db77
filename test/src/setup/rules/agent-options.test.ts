// The options that setup adds for a fence agent, and those that it leaves out.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { findNodesSharingFencePlug, findWhyDevicesAreUnsafeToQuery } from '../../../../src/fencing/rules.ts';
import { completeAgentOptions } from '../../../../src/setup/rules/agent-options.ts';

for (const [title, agent, typed, wanted] of [
  ['a power strip is reached by ssh', 'fence_apc', {}, { ssh: '1', ssh_options: '-2' }],
  ['so is any other device that would use telnet', 'fence_wti', {}, { ssh: '1' }],
  ['telnet remains a choice', 'fence_wti', { ssh: '0' }, {}],
  ['telnet can also be chosen by the old name', 'fence_wti', { secure: 'false' }, {}],
  ['"ssl_insecure: no" does not end the verification', 'fence_redfish', { ssl_insecure: 'no' }, {}],
  ['an iDRAC is reached with encryption', 'fence_idrac', {}, { lanplus: '1' }],
  ['IPMI 1.5 remains a choice', 'fence_ipmilan', { lanplus: '0' }, { lanplus: '0' }],
] as const) {
  it(title, () => {
    const options = completeAgentOptions(agent, typed);
    assert.deepEqual(options, wanted);
    assert.equal(findWhyDevicesAreUnsafeToQuery([{ node: 'h1', agent, options }]), undefined);
  });
}

for (const [agent, first, second] of [
  ['fence_ipmilan', { ip: 'fd00::1' }, { ip: 'FD00:0::01' }],
  ['fence_redfish', { ip: 'bmc.example.org' }, { ip: 'BMC.example.org.' }],
  ['fence_apc', { ip: 'strip', plug: '1' }, { ip: 'strip', plug: '01' }],
] as const) {
  it(`${JSON.stringify(first)} and ${JSON.stringify(second)} switch the same machine`, () => {
    const devices = [first, second].map((options, index) => ({ node: `h${index}`, agent, options }));
    assert.match(findNodesSharingFencePlug(devices) ?? '', /h0 and h1 have the same fence device/);
  });
}
