// Real guests in a cluster whose administrator does without fencing.

import assert from 'node:assert/strict';
import { before, test } from 'node:test';
import { listenToGuests, qemuStates } from '../guests/guests.ts';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { waitUntilHealthy } from './drill-lab.ts';
import { assertNeverAway, placeGuests, waitForStatus, waitUntilSettled, withGuests } from './guest-drills.ts';
import { openCluster } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';

let lab: Lab;

before(async () => {
  lab = await openCluster({ hosts: 3, snippet: 'setup', realGuests: true });
});

closeAfterTests(() => lab);

test('without fencing, a guest runs on if only Corosync dies on its node', async (t) => {
  await withGuests(lab, t, { shop: 'third' }, async ({ client, master, third }) => {
    await lab.exec(master, ['pcs', 'property', 'set', 'stonith-enabled=false']);
    await lab.exec(master, ['gnt-cluster', 'add-tags', 'ocf:node-offline:evidence:lost']);
    await lab.exec(third, ['pkill', '-KILL', '-x', 'corosync']);
    await waitForStatus(lab, /GNH345|answers/);
    await lab.exec(
      third,
      'pkill -KILL pacemaker; systemctl stop corosync; systemctl start corosync pacemaker',
      { check: false },
    );
    await waitUntilHealthy(lab);
    assertNeverAway(client, 'shop');
  });
});

// Two writers are the documented risk of doing without fencing. So this drill cannot demand that nothing is lost.
test('without fencing, a second copy on a node that returns is the first problem, and its command ends it', async () => {
  const { master, third } = await placeGuests(lab, { shop: 'third' });
  const client = listenToGuests(lab);
  try {
    await lab.cut(third);
    await lab.waitFor(
      'shop on two hosts',
      async () => {
        const states = await qemuStates(lab, 'shop');
        return Object.keys(states).length === 2 || new NotYet(JSON.stringify(states));
      },
      120_000,
    );
    await client.waitUntilHeard('shop');
    await lab.heal(third);
    const status = await waitForStatus(lab, /GNH430/, 30_000);
    const [, first = ''] = /^problems:?\n(.*)$/m.exec(status) ?? [];
    const command = `gnt-ha repair --stop-copy ${fullName(third)} ${fullName('shop')}`;
    assert.ok(first.includes('GNH430') && first.includes(command), status);
    assert.ok(
      (client.verdict().guests.get('shop')?.twoWritersSeconds ?? 0) > 0,
      'the checker sees both copies',
    );

    assert.equal(await masterOf(lab), master);
    await lab.exec(master, command.split(' '), { timeoutMs: 60_000 });
    await waitUntilSettled(lab, client, ['shop']);
  } finally {
    client.close();
  }
});
