// How a node installs and removes the usermode helper and the fencing policy.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { runGanetiDrbdSubcommand } from '../../../src/drbd/program.ts';
import { syncDrbd } from '../../../src/drbd/sync.ts';
import { readOriginalUsermodeHelper } from '../../../src/drbd/usermode-helper.ts';
import { DONE } from '../../../src/env/attempt.ts';
import { DRBD_HELPER_PATH } from '../../../src/env/paths.ts';
import { formatSettings, VOLUME } from './devices.ts';
import {
  DrbdHost,
  HANDLER,
  KERNEL_HELPER,
  LISTED,
  losePeer,
  OWN_LIST,
  RAISE,
  SECOND_VOLUME,
  SET_OWN,
  settled,
} from './host.ts';

const MODPROBE_FILE = '/etc/modprobe.d/zz-ganeti-ha.conf';

for (const path of ['/bin/x; reboot', 'reboot; /bin/x', DRBD_HELPER_PATH]) {
  it(`our helper does not forward events to "${path}"`, async () => {
    const host = await settled({ 'drbd-handler': path });
    assert.equal(readOriginalUsermodeHelper(host.env), '/bin/true');
  });
}

it('the helper is selected for the next load of the module, until it is removed', async () => {
  const host = new DrbdHost('primary', HANDLER);
  for (const file of ['/proc/drbd', KERNEL_HELPER]) host.disk.remove(file);
  await syncDrbd(host.env);
  assert.equal(host.disk.read(MODPROBE_FILE).value, `options drbd usermode_helper=${DRBD_HELPER_PATH}\n`);
  assert.deepEqual(host.changes, []);

  await runGanetiDrbdSubcommand(host.env, 'off');
  assert.equal(host.disk.stat(MODPROBE_FILE).kind, 'missing');
});

it('an installed helper needs no write, so it keeps working on a full disk', async () => {
  const host = await settled();
  host.disk.fault = 'full';
  assert.deepEqual([await syncDrbd(host.env), host.changes], [DONE, []]);
});

it('a diskless device gets neither the policy nor a record', async () => {
  const host = await settled();
  for (const entry of ['dm-0', 'dm-1']) host.disk.remove(`/sys/block/drbd0/slaves/${entry}/dm/name`);
  host.settings = formatSettings(0, VOLUME, false).replace(/ disk\t.*/, '');
  assert.deepEqual([await losePeer(host), await syncDrbd(host.env), host.changes], ['refuse', DONE, []]);
});

for (const [step, fault] of [
  ['write the helper', (host: DrbdHost) => Object.assign(host.disk, { fault: 'full' })],
  ['tell the kernel about the helper', (host: DrbdHost) => Object.assign(host, { failing: /^sh/ })],
  [
    'give one of its devices the policy',
    (host: DrbdHost) => Object.assign(host, { failing: /disk-options 1/ }),
  ],
] as const) {
  it(`a node that cannot ${step} does not list its copy as current`, async () => {
    const host = new DrbdHost('primary', LISTED);
    host.setState('primary', 'primary');
    host.settings = formatSettings(0, VOLUME, false) + formatSettings(1, SECOND_VOLUME, false);
    fault(host);
    assert.equal((await syncDrbd(host.env)).kind, 'failed');
    assert.match(host.properties.get(OWN_LIST) ?? '', /^free\S+ free\S+$|^free\S+$/);
  });
}

it('the helper stays as long as a device keeps the policy', async () => {
  const host = await settled();
  host.failing = /disk-options/;
  assert.deepEqual([(await runGanetiDrbdSubcommand(host.env, 'off')).kind, host.changes], ['failed', []]);
});

it('the removal does not resume a device without the policy', async () => {
  const host = await settled();
  host.hasPolicy = false;
  host.properties.clear();
  assert.deepEqual(
    [await runGanetiDrbdSubcommand(host.env, 'off'), host.changes],
    [DONE, ['helper /bin/true']],
  );
});

it('a device that was suspended before our helper was installed is recorded and resumed', async () => {
  const host = new DrbdHost('suspended', HANDLER);
  await syncDrbd(host.env);
  assert.deepEqual(host.changes.slice(0, 3), [SET_OWN, RAISE, 'resume-io 0']);
});
