// Tests which OSDs and Ceph clients are attributed to a node, and so may be named after its fencing.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { findCephOwners } from '../../../../src/ceph/rules/owners.ts';

const A = 'a.example.org';
const B = 'b.example.org';

const OF_A = '192.0.2.1:0/11';
const OF_B = '192.0.2.2:0/22';

const OSD = { id: 4, address: '192.0.2.1:6800/7', upFrom: 90 };

/** Returns what belongs to node a, which runs the instance of the first image. Node b runs that of the second. */
function findOfA({
  watchers = [[OF_A], [OF_B]],
  osds = [{ ...OSD, host: 'a' }],
  addresses = { [A]: ['127.0.0.1', '192.0.2.1'], [B]: ['127.0.0.1', '192.0.2.2'] },
  members = [A, B],
} = {}) {
  const owners = findCephOwners({
    disks: [A, B].map((node) => ({ pool: 'rbd', image: `of-${node}`, node })),
    listing: { osds, watchers },
    addresses: new Map(Object.entries(addresses)),
    members: new Set(members),
  });
  return owners.find(({ node }) => node === A);
}

it('a node owns its OSD and the client of its guest, and nothing of another node', () => {
  assert.deepEqual(findOfA(), { node: A, osds: [OSD], clients: [OF_A] });
});

it('a node that is no member gets no entry, because it may have been fenced before the listing', () => {
  assert.equal(findOfA({ members: [B] }), undefined);
});

describe('a client', () => {
  it('is named once, however many images it has open', () => {
    assert.deepEqual(findOfA({ watchers: [[OF_A, OF_A], []] })?.clients, [OF_A]);
  });

  it('may have an IPv6 address, and the node may report an address twice', () => {
    const addresses = { [A]: ['2001:db8::1', '2001:db8::1'], [B]: ['2001:db8::2'] };
    const watchers = [['[2001:db8::1]:0/5', '[2001:db8::2]:0/6'], []];
    assert.deepEqual(findOfA({ addresses, watchers })?.clients, ['[2001:db8::1]:0/5']);
  });

  it('on the target of a migration does not belong to the source', () => {
    assert.deepEqual(findOfA({ watchers: [[OF_A, OF_B], []] })?.clients, [OF_A]);
  });

  it('on a host outside the cluster belongs to no node', () => {
    assert.deepEqual(findOfA({ watchers: [['192.0.2.99:0/1'], []] })?.clients, []);
  });

  it('belongs to no node if two nodes share its address', () => {
    const addresses = { [A]: ['192.0.2.1'], [B]: ['192.0.2.2', '192.0.2.1'] };
    assert.deepEqual(findOfA({ addresses })?.clients, []);
  });

  it("of another node cannot be claimed by reporting that node's address", () => {
    const addresses = { [A]: ['192.0.2.1', '192.0.2.2'], [B]: ['192.0.2.2'] };
    assert.deepEqual(findOfA({ addresses, watchers: [[OF_A, OF_B], [OF_B]] })?.clients, [OF_A]);
  });

  it("that has only another node's image open cannot be claimed", () => {
    const addresses = { [A]: ['192.0.2.1', '192.0.2.99'], [B]: ['192.0.2.2'] };
    assert.deepEqual(findOfA({ addresses, watchers: [[], ['192.0.2.99:0/1']] })?.clients, []);
  });

  for (const address of ['192.0.2.1:0/0', '192.0.2.1', '192.0.2.1/24', '192.0.2.1:0/1 x', '']) {
    it(`is never "${address}", which is not one process or kernel`, () => {
      const addresses = { [A]: ['192.0.2.1', ''], [B]: [] };
      assert.deepEqual(findOfA({ addresses, watchers: [[address], []] })?.clients, []);
    });
  }
});

describe('an OSD', () => {
  it("may name its host by the node's full name", () => {
    assert.deepEqual(findOfA({ osds: [{ ...OSD, host: A }] })?.osds, [OSD]);
  });

  for (const host of ['b', 'storage7', 'a.elsewhere.org', '']) {
    it(`on the host "${host}" cannot be claimed by reporting its address`, () => {
      assert.deepEqual(findOfA({ osds: [{ ...OSD, host }] })?.osds, []);
    });
  }

  it('of an external host with the same name does not belong to the node', () => {
    assert.deepEqual(findOfA({ osds: [{ ...OSD, address: '192.0.2.99:6800/7', host: 'a' }] })?.osds, []);
  });
});
