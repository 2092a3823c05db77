// The copies of reports on the master candidates.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { INCIDENT_REPORTS_FILE } from '../../../src/env/paths.ts';
import type { StoredFaultReport } from '../../../src/incidents/report-store.ts';
import { handleLogbookSyncRequest } from '../../../src/report/logbook.ts';
import { describeFault } from '../../../src/state/incident-tags.ts';
import { makeDisk } from '../../simulator/world/disk.ts';

function report(uuid: string, atMs: number, details = 'sdb'): StoredFaultReport {
  return { uuid, script: 'disks', action: 'evacuate', original: { status: 'evacuate', details }, atMs };
}

function candidate() {
  const files = makeDisk(() => 0);
  const send = (reports: unknown) =>
    handleLogbookSyncRequest({ files, vars: { GANETI_MAINTD_REPORTS: JSON.stringify(reports) } })[1];
  return { files, send };
}

it('a candidate tells a master what that has missed, and keeps the later of two reports', () => {
  const { send } = candidate();
  send([report('a', 2, 'sdb, sdc'), report('b', 1)]);
  assert.deepEqual(send([report('a', 1)]), [report('a', 2, 'sdb, sdc'), report('b', 1)]);
  assert.equal(send('nonsense').length, 2);
});

it('only root can read the reports', () => {
  const { files, send } = candidate();
  send([report('a', 1)]);
  assert.partialDeepStrictEqual(files.stat(INCIDENT_REPORTS_FILE), { mode: 0o600 });
});

it('the oldest reports make room, so that all fit into one environment variable', () => {
  const long = Array.from({ length: 9 }, (_, index) => report(`${index}`, index, 'x'.repeat(15_000)));
  const kept = candidate().send(long);
  assert.equal(kept.map(({ uuid }) => uuid).join(''), '876543');
});

it('the details of a script cannot control the terminal', () => {
  assert.equal(describeFault(report('a', 1, 'sdb\n\u001b[2Jfails')), 'disks: sdb [2Jfails');
});
