// Breaks a healthy cluster in many ways. Whenever `gnt-ha check` still says OK, a node is killed.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configurePcs } from '../configure.ts';
import { addInstances } from '../instances.ts';
import { closeLab, type Lab } from '../lab.ts';
import { BREAKS, type Break, type Scripts } from './breaks.ts';
import { bootAndWait, openOwnLab, readmit, SETTLE } from './drill-lab.ts';
import { check, killAsPredicted, MAY_FAIL_OVER, readStatus, waitUntilReady } from './ready.ts';

async function run(lab: Lab, scripts: Scripts): Promise<void> {
  for (const [host, script] of Object.entries(scripts))
    await lab.exec(host, `set -e\n${script}`, { timeoutMs: 120_000 });
  await lab.exec(await lab.reachableHost(), SETTLE, { timeoutMs: 90_000 });
}

async function tryBreak(lab: Lab, { make, mend, line, victim = 'h3' }: Break): Promise<void> {
  await run(lab, make);
  const { status, results } = await check(lab);
  const problems = results.filter((result) => result.status !== 'ok');
  const told = await readStatus(lab);
  if (status === 'ok') {
    await killAsPredicted(lab, [victim]);
    await run(lab, mend);
    await bootAndWait(lab, victim);
    await readmit(lab, victim);
    if (victim === 'h3') await run(lab, { h1: 'gnt-instance failover -f -n h3 web' });
  } else await run(lab, mend);
  await waitUntilReady(lab);
  const named = problems.map(({ id }) => id);
  assert.ok(line === undefined ? status === 'ok' : named.includes(line), JSON.stringify(problems));
  if (status === 'failed') assert.notEqual(told.health, 'healthy', JSON.stringify(problems));
  if (named.includes('instances'))
    assert.notEqual(told.instances?.[0]?.protection, 'protected', JSON.stringify(problems));
}

/** `BREAKS=PATTERN` selects some of them by their titles. */
test('whenever gnt-ha check says OK, the failure is handled as it has predicted', async (t) => {
  const lab = await openOwnLab(3);
  try {
    await configurePcs(lab);
    await lab.exec('h1', ['gnt-cluster', 'add-tags', MAY_FAIL_OVER]);
    await addInstances(lab, [{ name: 'web', template: 'sharedfile', host: 'h3' }]);
    await waitUntilReady(lab);
    const wanted = new RegExp(process.env.BREAKS ?? '');
    for (const change of BREAKS.filter(({ title }) => wanted.test(title)))
      await t.test(change.title, () => tryBreak(lab, change));
  } finally {
    await closeLab(lab);
  }
});
