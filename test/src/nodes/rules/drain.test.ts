// Which drains are recorded when a failed node is marked offline.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { buildRecordDrainOpcodes } from '../../../../src/nodes/rules/drain.ts';
import { formatEndedIncidentTag } from '../../../../src/state/incident-tags.ts';
import { MAINTENANCE_TAG, WAS_DRAINED_TAG } from '../../../../src/state/maintenance-tags.ts';

const FAULT_TAG = formatEndedIncidentTag('repairfailed', '11111111-2222-4333-8444-555555555555');

for (const [title, drained, tags, expected] of [
  ["an administrator's drain is recorded", true, [], ['OP_TAGS_SET']],
  ['a node without a drain gets no record', false, [], []],
  ['the drain of a maintenance is not recorded', true, [MAINTENANCE_TAG], []],
  ['the drain for a fault is not recorded', true, [FAULT_TAG], []],
  ['the record of an earlier outage is removed', false, [WAS_DRAINED_TAG], ['OP_TAGS_DEL']],
  ['the record of a maintenance is kept', false, [MAINTENANCE_TAG, WAS_DRAINED_TAG], []],
] as const) {
  it(title, () => {
    const ops = buildRecordDrainOpcodes(
      { name: 'h3', drained, tags },
      { source: 'test', text: '', nowMs: 0 },
    );
    assert.deepEqual(
      ops.map((op) => op.OP_ID),
      expected,
    );
  });
}
