// Tests how each output shows a remedy.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { renderRemedySteps } from '../../../src/monitoring/html.ts';
import { getRemedy } from '../../../src/problems/problem.ts';
import {
  advise,
  formatRemedy,
  formatRemedyLines,
  formatWithRemedy,
  RUN_ON_MASTER,
} from '../../../src/problems/remedy.ts';

const REMEDY = [
  ...advise('Boot h3'),
  ...advise('Then run', 'gnt-ha readmit h3 && gnt-ha resume', RUN_ON_MASTER),
  ...advise('If it is lost, restore a backup.'),
];

it('a log gets one line, in which a shell ignores what follows a command', () => {
  assert.equal(
    formatRemedy(REMEDY),
    'Boot h3. Then run on the master: gnt-ha readmit h3 && gnt-ha resume # If it is lost, restore a backup.',
  );
});

it('the terminal shows each command on its own line', () => {
  assert.deepEqual(formatWithRemedy('h3 is down', REMEDY).split('\n'), [
    'h3 is down. Boot h3',
    'Then run on the master:',
    '  gnt-ha readmit h3 && gnt-ha resume',
    'If it is lost, restore a backup.',
  ]);
});

it('the status page marks exactly the command, whatever words it contains', () => {
  assert.equal(
    renderRemedySteps(advise('Run', 'gnt-node power on <h3>', 'h1')).html,
    'Run on h1: <code>gnt-node power on &lt;h3&gt;</code>',
  );
});

it('a default remedy names the node of the problem in its text and in its command', () => {
  assert.deepEqual(getRemedy({ code: 'GNH376', node: 'h3' }), [
    { text: 'To bring h3 back, run', command: 'gnt-ha readmit --bring-back h3', host: RUN_ON_MASTER },
  ]);
});

it('a default remedy quotes the name that it fills into a command, which cannot add a line either', () => {
  const remedy = getRemedy({ code: 'GNH401', instances: ['-x $(id) NODE'] });
  assert.equal(remedy[0]?.command, "gnt-ha repair --retry -- '-x $(id) NODE'");
  assert.deepEqual(formatRemedyLines(advise('Wait for x:\n  reboot')), ['Wait for x: reboot']);
});
