// The protection of an instance is known within 30 s of a change. That is a time, so this drill runs alone.

import { test } from 'node:test';
import { closeLab } from '../lab.ts';
import { openOwnLab } from './drill-lab.ts';
import { ALL_WELL, KNOWN_MS, protectTwoInstances, type Troubles, waitForWords } from './good-words.ts';

const TROUBLES: Troubles = {
  'the protection is known within 30 s of each change': async (lab) => {
    await lab.exec('h1', 'gnt-instance add-tags web ganeti:watcher:autorepair:suspend');
    await waitForWords(lab, /^healthy db=protected web=suspended$/, KNOWN_MS);
    await lab.exec(
      'h1',
      'gnt-instance remove-tags web ganeti:watcher:autorepair:suspend; gnt-cluster queue drain',
    );
    await waitForWords(lab, /^degraded db=repairs-stopped web=repairs-stopped GNH115 /, KNOWN_MS);
    await lab.exec('h1', 'gnt-cluster queue undrain');
    await waitForWords(lab, ALL_WELL, KNOWN_MS);
  },
  'no instance is protected while Pacemaker manages no resource': async (lab) => {
    await lab.exec('h1', 'crm_attribute --type rsc_defaults --name is-managed --update false');
    await waitForWords(lab, /^degraded db=no-fencing web=no-fencing /, KNOWN_MS);
    await lab.exec('h1', 'crm_attribute --type rsc_defaults --name is-managed --delete');
    await waitForWords(lab, ALL_WELL, 120_000);
  },
};

test('the good words follow a change soon', async (t) => {
  const lab = await openOwnLab(3);
  try {
    await protectTwoInstances(lab, KNOWN_MS);
    for (const [title, trouble] of Object.entries(TROUBLES)) await t.test(title, () => trouble(lab));
  } finally {
    await closeLab(lab);
  }
});
