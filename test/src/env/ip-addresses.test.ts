// Which texts are addresses and networks, and which addresses a network contains.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { isValidValue } from '../../../src/cluster/rules/setting-tags.ts';
import { SETTINGS } from '../../../src/cluster/rules/settings.ts';
import { createNetworkFilter, normalizePeerAddress } from '../../../src/env/ip-addresses.ts';

for (const [network, inside, outside] of [
  ['192.0.2.7', '192.0.2.7', '192.0.2.70'],
  ['192.0.2.0/25', '192.0.2.127', '192.0.2.128'],
  ['192.0.2.7/24', '192.0.2.200', '192.0.3.7'],
  ['192.0.2.0/24', '::ffff:192.0.2.1', '::192.0.2.1'],
  ['::ffff:192.0.2.0/120', '192.0.2.1', '192.0.3.1'],
  ['0.0.0.0/0', '203.0.113.1', '2001:db8::1'],
  ['2001:DB8:0::1', '2001:db8::1', '2001:db8::10'],
  ['2001:db8::/32', '2001:db8:ffff::1', '32.1.13.184'],
  ['::/0', '2001:db8::1', ''],
] as const) {
  it(`${network} is valid in web.allow, and contains ${inside} but not "${outside}"`, () => {
    assert.ok(isValidValue(SETTINGS['web.allow'], network));
    assert.deepEqual([inside, outside].map(createNetworkFilter([network])), [true, false]);
  });
}

it('a mistyped address or network is refused, and matches nothing', () => {
  const mistakes = `192.0.2.010 192.0.2 192.0.2.256 3221225985 192.0.2.0/ 192.0.2.0/33 192.0.2.0/024 /0 ::/129
    192.0.2.0/255.255.255.0 192.0.2.0/24/0 192.0.2.* 192.0.2.1:1816 [::1] ::1::1 : cafe all`.split(/\s+/);

  for (const text of [...mistakes, '', 'fe80::1%eth0']) {
    assert.equal(isValidValue(SETTINGS['web.allow'], text), false, text);
    assert.equal(isValidValue(SETTINGS['web.address'], text), false, text);
  }
  assert.deepEqual(['192.0.2.1', '192.0.2.8', '::1'].filter(createNetworkFilter(mistakes)), []);
});

it('the address of a peer loses its interface and its IPv4 mapping', () => {
  const peers = ['::ffff:192.0.2.1', 'fe80::1%eth0', '::ffff:1'];
  assert.deepEqual(peers.map(normalizePeerAddress), ['192.0.2.1', 'fe80::1', '::ffff:1']);
});
