// Tests which DRBD devices a node gives up before it goes down, and when it skips its shutdown.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseDevices } from '../../../../src/drbd/rules/device.ts';
import {
  isImmediatePowerOffDue,
  listDrbdMinorsSafeToDisconnect,
} from '../../../../src/maintenance/rules/shutdown.ts';

test('a node that goes down leaves a mirror only if the guest runs elsewhere, on a good disk', () => {
  const procDrbd = `version: 8.4.11 (api:1/proto:86-101)
 0: cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----
    ns:0 nr:4 dw:4 dr:0 al:8 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:0
 1: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----
 2: cs:Connected ro:Primary/Primary ds:UpToDate/UpToDate C r-----
 3: cs:Connected ro:Secondary/Primary ds:UpToDate/Diskless C r-----
 4: cs:SyncSource ro:Secondary/Primary ds:UpToDate/Inconsistent C r-----
 5: cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----
 6: cs:Unconfigured
12: cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----
`;
  assert.deepEqual(listDrbdMinorsSafeToDisconnect(parseDevices(procDrbd)), [0, 12]);
});

test('a node skips its shutdown only for a fencing that is not delayed, and never skips a reboot', () => {
  const fenced = { isBeingFenced: true, isFencingDelayed: false, isPoweringOff: true };
  assert.equal(isImmediatePowerOffDue(fenced), true);

  for (const change of [{ isBeingFenced: false }, { isFencingDelayed: true }, { isPoweringOff: false }]) {
    assert.equal(isImmediatePowerOffDue({ ...fenced, ...change }), false);
  }
});
