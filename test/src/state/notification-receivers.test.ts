// Which files in notify.d get the notifications.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { NOTIFICATION_SCRIPTS_DIR } from '../../../src/env/paths.ts';
import { describeReceiver, listReceivers } from '../../../src/state/notification-receivers.ts';
import { makeDisk } from '../../simulator/world/disk.ts';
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

it('a receiver of setup is named with its address, but without the secrets of a URL', () => {
  const files = makeDisk(() => 0);
  files.put(`${NOTIFICATION_SCRIPTS_DIR}/a`, "#!/bin/sh\nTO='ops@example.org' exec mail\n");
  files.put(
    `${NOTIFICATION_SCRIPTS_DIR}/b`,
    "#!/bin/sh\nURL='https://me:SECRET@chat.example.org/SECRET' exec webhook\n",
  );
  files.put(`${NOTIFICATION_SCRIPTS_DIR}/c`, '#!/bin/sh\n');
  assert.deepEqual(
    ['a', 'b', 'c'].map((name) => describeReceiver({ files }, name)),
    [
      'the mail server for ops@example.org',
      'the webhook at chat.example.org',
      `${NOTIFICATION_SCRIPTS_DIR}/c`,
    ],
  );
});
