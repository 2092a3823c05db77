// A trouble that has passed leaves nothing behind in Pacemaker, and nobody runs `pcs resource cleanup`.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configureBySetup, startedOn } from '../configure.ts';
import { closeLab, type Lab, NotYet } from '../lab.ts';
import { openOwnLab, SETTLE } from './drill-lab.ts';
import { check, waitUntilReady } from './ready.ts';

function run(lab: Lab, script: string) {
  return lab.exec('h1', script, { check: false, timeoutMs: 200_000 });
}

async function waitForOutput(lab: Lab, script: string, wanted: RegExp): Promise<void> {
  const isThere = async () => {
    const { stdout } = await run(lab, script);
    return wanted.test(stdout) || new NotYet(stdout);
  };
  await lab.waitFor(`${wanted} from ${script}`, isThere, 150_000, 2_000);
}

async function mendEarlierSetup(lab: Lab): Promise<void> {
  const timeouts = async () => (await check(lab)).results.find(({ id }) => id === 'timeouts')?.text ?? '';
  for (const id of ['fence-h2', 'ganeti-node']) await run(lab, `crm_resource -r ${id} -m -d failure-timeout`);
  await run(lab, SETTLE);
  assert.match(await timeouts(), /never tries ganeti-node, fence-h2 again/);
  assert.equal((await run(lab, 'gnt-ha setup --yes')).code, 0);
  assert.match(await timeouts(), /enough time/);
}

async function loseBmc(lab: Lab): Promise<void> {
  await lab.bmc({ dead: ['h2'] });
  // The restart only saves the wait for the next monitor.
  await run(lab, 'pcs stonith disable fence-h2 --wait; pcs stonith enable fence-h2');
  await waitForOutput(lab, 'crm_mon -1 -f', /(fence-h2: migration-threshold.*){3}/s);
  const { code, stdout } = await run(lab, 'gnt-ha setup --yes');
  assert.match(stdout, /Nothing was changed.*FAILED/s);
  assert.equal(code, 2, 'setup does not end with 0 after a check that FAILED');
  // The daemon has looked at least once by now. It must leave the device alone while the BMC is dead.
  await waitForOutput(lab, 'sleep 65; crm_mon -1 -f', /(fence-h2: migration-threshold.*){3}/s);
  const starts = await run(
    lab,
    "grep -c 'Result of start operation for fence-h2' /var/log/pacemaker/pacemaker.log",
  );
  assert.ok(Number(starts.stdout) <= 2, `h1 has started fence-h2 ${starts.stdout} times`);
  await lab.bmc({ dead: [] });
  const isStarted = async () => startedOn(await lab.crmMon(), 'fence-h2').length === 1;
  await lab.waitFor('the start of fence-h2', isStarted, 120_000, 2_000);
  assert.doesNotMatch(
    (await run(lab, 'crm_mon -1 -f')).stdout,
    /fence-h2: migration-threshold=\d+ fail-count/,
  );
}

const MONITOR = `cibadmin --query --xpath '//node_state[@uname="h1"]//lrm_rsc_op[@id="ganeti-node_monitor_20000"]'`;

async function loseMonitor(lab: Lab): Promise<void> {
  const luxid = (await run(lab, 'pidof ganeti-luxid')).stdout;
  await run(lab, 'gnt-ha pause --reason drill');
  await waitForOutput(lab, 'crm_mon -1', /GNH320/);
  await run(lab, `pcs property set maintenance-mode=true; while ${MONITOR}; do sleep 1; done`);
  await run(lab, 'gnt-ha resume --all; pcs property set maintenance-mode=false');
  await waitForOutput(lab, MONITOR, /rc-code="0"/);
  assert.equal((await run(lab, 'pidof ganeti-luxid')).stdout, luxid, 'the master role was not restarted');
}

test('a fence device starts again when its BMC is back, and a monitor after the maintenance mode', async (t) => {
  const lab = await openOwnLab(3);
  try {
    await configureBySetup(lab);
    for (const trouble of [mendEarlierSetup, loseBmc, loseMonitor]) {
      await trouble(lab);
      await waitUntilReady(lab);
      t.diagnostic(`${trouble.name} has passed`);
    }
  } catch (error) {
    t.diagnostic(`logs: ${await lab.collect('left-behind')}`);
    throw error;
  } finally {
    await closeLab(lab);
  }
});
