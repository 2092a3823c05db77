// Which files in notify.d get the notifications.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { listReceivers } from '../../../src/state/receivers.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';

const machine = scopedMachine();

it('a script with a dot in its name is refused with a reason, and a backup without one', () => {
  const { env } = machine;
  const list = (): string[] => ['pager.sh', 'pager~', 'pager.dpkg-old', '.pager.swp'];
  assert.deepEqual(listReceivers({ ...env, files: { ...env.files, list } }), {
    receivers: [],
    refusals: ['/etc/ganeti-ha/notify.d/pager.sh needs a name of only letters, digits, - and _'],
  });
});
