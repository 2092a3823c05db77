// Which receivers the maintenance daemon reports as failing.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import { NOTIFICATION_SCRIPTS_DIR } from '../../../src/env/paths.ts';
import { DeliverNotificationsTask, QueueNotificationsTask } from '../../../src/notify/task.ts';
import { LocalLogbook } from '../../../src/report/logbook.ts';
import { makeDisk } from '../../simulator/world/disk.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { messageOf } from '../report/records.ts';

const machine = scopedMachine();

it('a failing receiver is no longer a problem as soon as it is removed', async () => {
  const env: Env = {
    ...machine.env,
    // Root owns all files of the simulated disk.
    host: { ...machine.env.host, uid: 0 },
    files: makeDisk(() => 0),
    run: async () => ({ kind: 'exited', code: 1, stdout: '', stderr: '', durationMs: 1 }),
  };
  env.files.write(`${NOTIFICATION_SCRIPTS_DIR}/pager`, '#!/bin/sh\n', 0o700);
  const logbook = new LocalLogbook(env);
  const message = messageOf('a', { atMs: env.clock.now() - 3_600_000, waitsFor: ['pager'] });
  logbook.replace({ ...logbook.content, messages: [message] });
  const notify = new QueueNotificationsTask(
    env,
    logbook,
    async () => undefined,
    () => false,
  );
  const delivery = new DeliverNotificationsTask(env, logbook, notify);
  await notify.run();
  await delivery.run('pager');
  assert.equal(delivery.problems[0]?.code, 'GNH470');
  env.files.remove(`${NOTIFICATION_SCRIPTS_DIR}/pager`);
  assert.deepEqual(delivery.problems, []);
});
