// Tests the memberships and the quorum of the simulated corosync.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type CorosyncMembership, hasQuorum, SimCorosync } from '../pacemaker/corosync.ts';
import { makeHosts } from './hosts.ts';

type Event = readonly [second: number, what: 'fails' | 'boots' | 'is cut off' | 'is back', host: string];

/** Returns the new memberships as `MS SEQUENCE: NAMES`. A `!` at the end means that there is no quorum. */
async function ringsAfter({ size = 3, lastManStanding = false }, ...events: Event[]): Promise<string[]> {
  const { world, host } = makeHosts(size);
  const rings: string[] = [];
  const formed = ({ sequence, hosts, quorate }: CorosyncMembership): void => {
    const names = hosts.map(({ name }) => name).join(' ');
    rings.push(`${world.clock.now()} ${sequence}: ${names}${quorate ? '' : ' !'}`);
  };
  const options = { twoNode: false, waitForAll: lastManStanding, lastManStanding, tokenMs: 3_650 };
  const corosync = new SimCorosync(world, options, { formed });
  const start = world.hosts.map(({ name }): Event => [0, 'boots', name]);
  for (const [second, event, name] of [...start, ...events]) {
    await world.runUntil(second * 1_000);
    if (event === 'fails') {
      world.powerOff(host(name));
    } else if (event === 'is cut off') {
      world.cut([host(name)]);
    } else if (event === 'is back') {
      world.heal([host(name)]);
    } else {
      world.powerOn(host(name));
      corosync.start(host(name));
    }
  }
  await world.runUntil(60_000);
  return rings.slice(1);
}

describe('simulated corosync', () => {
  it('detects a second failed host together with the first', async () => {
    const rings = await ringsAfter({ size: 5 }, [1, 'fails', 'h4'], [2, 'fails', 'h5']);
    assert.deepEqual(rings, ['9030 8: h1 h2 h3']);
  });

  it('makes a host that joins during a detection wait for the consensus timeout', async () => {
    const rings = await ringsAfter({ size: 3 }, [1, 'fails', 'h1'], [12, 'fails', 'h2'], [13, 'boots', 'h1']);
    assert.deepEqual(rings, ['9030 8: h2 h3', '17380 12: h1 h3']);
  });

  it('does not notice a partition that heals before the consensus timeout', async () => {
    assert.deepEqual(await ringsAfter({ size: 3 }, [1, 'is cut off', 'h3'], [6, 'is back', 'h3']), []);
  });

  it('with last_man_standing keeps quorum while hosts fail one by one', async () => {
    const rings = await ringsAfter(
      { size: 4, lastManStanding: true },
      [1, 'fails', 'h4'],
      [30, 'fails', 'h3'],
    );
    assert.deepEqual(rings, ['9030 8: h1 h2 h3', '38030 12: h1 h2']);
  });
});

describe('quorum', () => {
  const plain = { twoNode: false, waitForAll: false, lastManStanding: false };
  for (const [votes, expected, isQuorate] of [
    [2, 3, true],
    [1, 3, false],
    [2, 4, false],
    [3, 4, true],
    [1, 2, false],
  ] as const) {
    it(`${votes} of ${expected} votes are ${isQuorate ? 'enough' : 'not enough'}`, () => {
      assert.equal(hasQuorum(plain, votes, expected, true), isQuorate);
    });
  }
});
