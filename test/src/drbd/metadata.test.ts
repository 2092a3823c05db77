// Which copies a node reports as unusable, accepts in spite of that, or marks as outdated.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  clearOutdatedFlags,
  findUnpromotableCopies,
  markCopiesOutdated,
} from '../../../src/drbd/metadata.ts';
import { formatDevice } from './devices.ts';
import { DrbdHost } from './host.ts';

const COPY = { minor: 1, metaVolume: 'xenvg/db.disk0_meta' };
const DRBDMETA = '--force 1 v08 /dev/xenvg/db.disk0_meta flex-external';
const ACCEPT = `${DRBDMETA} set-gi ::::1:1`;

/** Returns a node that has another disk in use. `device` is the line in /proc/drbd for the copy, if it has one. */
function hostWith(device: string, metadata = 'Consistent'): DrbdHost {
  const host = new DrbdHost('primary');
  host.disk.put('/proc/drbd', formatDevice('primary') + device);
  host.metadata = metadata;
  return host;
}

const CONNECTED_OUTDATED = ' 1: cs:WFBitMapT ro:Secondary/Primary ds:Outdated/UpToDate C r-----\n';

for (const [title, device, metadata, expected] of [
  ['an outdated copy without a device is accepted', '', 'Outdated/DUnknown', [ACCEPT]],
  [
    'an outdated device is taken down before it is accepted',
    formatDevice('outdated', 1),
    '',
    ['down resource1', ACCEPT],
  ],
  ['an outdated device that has reached its peer is not accepted', CONNECTED_OUTDATED, 'Outdated', []],
  ['an incomplete device is never accepted', formatDevice('incomplete', 1), 'Outdated', []],
  ['an incomplete copy without a device is never accepted', '', 'Inconsistent', []],
  ['a copy is not taken for outdated because its peer is', '', 'Consistent/Outdated', []],
] as const) {
  it(title, async () => {
    const host = hostWith(device, metadata);
    await clearOutdatedFlags(host.env, [COPY]);
    assert.deepEqual(host.changes, expected);
  });
}

for (const [title, device, metadata, expected] of [
  [
    'a copy without a device is marked as outdated in its metadata',
    '',
    'Consistent',
    [`${DRBDMETA} outdate`],
  ],
  ['a secondary without its peer is marked as outdated', formatDevice('waiting', 1), '', ['outdate 1']],
  ['a connected secondary is not marked as outdated', formatDevice('secondary', 1), '', []],
  ['a primary is not marked as outdated', formatDevice('alone', 1), '', []],
  ['an incomplete device is not marked as merely outdated', formatDevice('incomplete', 1), '', []],
  ['an incomplete copy without a device is not marked as merely outdated', '', 'Inconsistent', []],
] as const) {
  it(title, async () => {
    const host = hostWith(device, metadata);
    await markCopiesOutdated(host.env, [COPY]);
    assert.deepEqual(host.changes, expected);
  });
}

it('the state of a copy comes from its device, or else from its metadata', async () => {
  const host = hostWith(formatDevice('outdated', 1), 'Inconsistent');
  const copies = [0, 1, 2].map((minor) => ({ ...COPY, minor }));
  assert.deepEqual(await findUnpromotableCopies(host.env, copies), { incomplete: [2], outdated: [1] });

  host.disk.remove('/proc/drbd');
  assert.deepEqual(await findUnpromotableCopies(host.env, copies), { incomplete: [0, 1, 2], outdated: [] });
});
