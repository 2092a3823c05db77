// What is read from the text of crm_simulate.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { ResourceAgentInstance } from '../../../src/pacemaker/cib.ts';
import { parseSchedulerPrediction } from '../../../src/pacemaker/scheduler.ts';

const AGENTS = [
  ['ganeti-node', ['nodes']],
  ['ganeti-master', []],
  ['ganeti-master-promotable', ['masters']],
].map(
  ([type, containers]) =>
    ({ id: type, type, containers, role: '', disabled: false, nodes: [] }) as ResourceAgentInstance,
);

function after(...lines: readonly string[]) {
  const text = `Current cluster status:
    * ganeti-master\t(ocf:ganeti:ganeti-master):\t Started h1
Transition Summary:
  * Fence (off) h1 'peer is no longer part of the cluster'
Revised Cluster Status:
    * Clone Set: nodes [ganeti-node]:
      * Started: [ h2 h3 ]
      * Stopped: [ h1 ]
${lines.join('\n')}`;
  return parseSchedulerPrediction(text, AGENTS);
}

it('the schedule has the fenced node, and the resources after the failure', () => {
  const schedule = after('    * ganeti-master\t(ocf:ganeti:ganeti-master):\t Started h2');
  assert.deepEqual(schedule, { fenced: ['h1'], masters: ['h2'], withNodeRole: ['h2', 'h3'] });
});

it('a promotable clone has its master where it is promoted', () => {
  const clone = [
    '    * Clone Set: masters [ganeti-master] (promotable):',
    '      * Promoted: [ h3 ]',
    '      * Unpromoted: [ h2 ]',
  ];
  assert.deepEqual(after(...clone)?.masters, ['h3']);
});

it("a stopped role, and another administrator's clone, make no master", () => {
  const other = ['    * Clone Set: db [db] (promotable):', '      * Promoted: [ h3 ]'];
  assert.deepEqual(
    after('    * ganeti-master\t(ocf:ganeti:ganeti-master):\t Stopped (disabled)', ...other)?.masters,
    [],
  );
});

it('a text without the revised status is no answer', () => {
  assert.equal(parseSchedulerPrediction('Current cluster status:\n', AGENTS), undefined);
});
