import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type CorosyncMembership, hasQuorum, SimCorosync } from '../../../src/simulate/corosync.ts';
import { type Hosts, makeHosts } from './hosts.ts';

interface Rig extends Hosts {
  readonly corosync: SimCorosync;
  /** The memberships as `MS SEQUENCE: NAMES`. A `!` at the end means that there is no quorum. */
  readonly rings: string[];
}

async function rig(
  size: number,
  options: { twoNode?: boolean; lastManStanding?: boolean } = {},
): Promise<Rig> {
  const hosts = makeHosts(size);
  const { world } = hosts;
  const rings: string[] = [];
  const formed = ({ sequence, hosts, quorate }: CorosyncMembership): void => {
    rings.push(
      `${world.clock.now()} ${sequence}: ${hosts.map(({ name }) => name).join(' ')}${quorate ? '' : ' !'}`,
    );
  };
  const { twoNode = false, lastManStanding = false } = options;
  const corosync = new SimCorosync(
    world,
    { twoNode, waitForAll: twoNode || lastManStanding, lastManStanding, tokenMs: 3_650 },
    { formed },
  );
  for (const host of world.hosts) {
    world.powerOn(host);
    corosync.start(host);
  }
  await world.runUntil(1_000);
  assert.equal(rings.length, 1);
  rings.length = 0;
  return { ...hosts, corosync, rings };
}

describe('simulated corosync', () => {
  it('detects a second failed host together with the first', async () => {
    const { world, host, rings } = await rig(5);
    world.powerOff(host('h4'));
    await world.runUntil(2_000);
    world.powerOff(host('h5'));
    await world.runUntil(30_000);
    assert.deepEqual(rings, ['9030 8: h1 h2 h3']);
  });

  it('makes a host that joins during a detection wait for the consensus timeout', async () => {
    const { world, host, corosync, rings } = await rig(3);
    world.powerOff(host('h1'));
    await world.runUntil(12_000);
    world.powerOff(host('h2'));
    await world.runUntil(13_000);
    world.powerOn(host('h1'));
    corosync.start(host('h1'));
    await world.runUntil(30_000);
    assert.deepEqual(rings, ['9030 8: h2 h3', '17380 12: h1 h3']);
  });

  it('does not notice a partition that heals before the consensus timeout', async () => {
    const { world, host, rings } = await rig(3);
    world.cut([host('h3')]);
    await world.runUntil(6_000);
    world.heal([host('h3')]);
    await world.runUntil(30_000);
    assert.deepEqual(rings, []);
  });

  it('splits into two memberships, and merges them soon after the network heals', async () => {
    const { world, host, rings } = await rig(3);
    world.cut([host('h3')]);
    await world.runUntil(20_000);
    world.heal([host('h3')]);
    await world.runUntil(21_000);
    assert.deepEqual(rings, ['9030 8: h1 h2', '9030 8: h3 !', '20150 12: h1 h2 h3']);
  });

  it('treats a host that restarts within the token timeout as a new one', async () => {
    const { world, host, corosync, rings } = await rig(3);
    world.powerOff(host('h2'));
    await world.runUntil(3_000);
    world.powerOn(host('h2'));
    corosync.start(host('h2'));
    await world.runUntil(30_000);
    assert.deepEqual(rings, ['3150 8: h1 h2 h3']);
  });

  it('stores the ring sequence number on the disk of a host, in eight bytes', async () => {
    const { host } = await rig(2);
    const file = host('h2').disk.readBase64('/var/lib/corosync/ringid_2');
    assert.equal(file.kind === 'text' && Buffer.from(file.text, 'base64').readBigUInt64LE(0), 4n);
  });

  it('with two_node gives a restarted host quorum only after it has seen the other', async () => {
    const { world, host, corosync, rings } = await rig(2, { twoNode: true });
    world.powerOff(host('h2'));
    await world.runUntil(20_000);
    assert.deepEqual(rings.splice(0), ['9030 8: h1']);
    world.powerOff(host('h1'));
    world.powerOn(host('h1'));
    corosync.start(host('h1'));
    await world.runUntil(30_000);
    assert.deepEqual(rings, ['20150 12: h1 !']);
  });

  it('with last_man_standing keeps quorum while hosts fail one by one', async () => {
    const { world, host, rings } = await rig(4, { lastManStanding: true });
    world.powerOff(host('h4'));
    await world.runUntil(30_000);
    world.powerOff(host('h3'));
    await world.runUntil(60_000);
    assert.deepEqual(rings, ['9030 8: h1 h2 h3', '38030 12: h1 h2']);
  });
});

describe('quorum', () => {
  const plain = { twoNode: false, waitForAll: false, lastManStanding: false };
  for (const [votes, expected, quorum] of [
    [2, 3, true],
    [1, 3, false],
    [2, 4, false],
    [3, 4, true],
    [1, 2, false],
  ] as const) {
    it(`${votes} of ${expected} votes are ${quorum ? 'enough' : 'not enough'}`, () => {
      assert.equal(hasQuorum(plain, votes, expected, true), quorum);
    });
  }

  it('one of two votes is enough with two_node, but only after both hosts were seen', () => {
    const twoNode = { ...plain, twoNode: true, waitForAll: true };
    assert.equal(hasQuorum(twoNode, 1, 2, true), true);
    assert.equal(hasQuorum(twoNode, 1, 2, false), false);
  });
});
