// Troubles that pass: nothing stays behind in Pacemaker, although nobody runs `pcs resource cleanup`.

import assert from 'node:assert/strict';
import { listNodesRunning } from '../configure.ts';
import { type Lab, NotYet } from '../lab.ts';
import { drillsOn, WAIT_UNTIL_IDLE } from './drill-lab.ts';
import { acceptWeaknesses, waitUntilReady } from './setup-assertions.ts';

const { drill } = drillsOn({ hosts: 3, snippet: 'setup', hasScenarios: false });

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

async function loseBmc(lab: Lab): Promise<void> {
  await lab.setBmcState({ dead: ['h2'] });
  // The restart only saves the wait for the next monitor.
  await run(lab, 'pcs stonith disable fence-h2 --wait; pcs stonith enable fence-h2');
  await waitForOutput(lab, 'crm_mon -1 -f', /(fence-h2: migration-threshold.*){3}/s);
  const { code, stdout } = await run(lab, 'gnt-ha setup --yes');
  assert.match(stdout, /Nothing was changed.*CRITICAL/s);
  assert.equal(code, 1, 'setup does not end with 0 after a check that is CRITICAL');
  // The daemon has looked at least once by now. It must leave the device alone while the BMC is dead.
  await waitForOutput(lab, 'sleep 65; crm_mon -1 -f', /(fence-h2: migration-threshold.*){3}/s);
  const starts = await run(
    lab,
    "grep -c 'Result of start operation for fence-h2' /var/log/pacemaker/pacemaker.log",
  );
  assert.ok(Number(starts.stdout) <= 2, `h1 has started fence-h2 ${starts.stdout} times`);
  await lab.setBmcState({ dead: [] });
  // Pacemaker's own retry would take ten minutes.
  await run(lab, 'gnt-ha resume --yes');
  const isStarted = async () => listNodesRunning(await lab.crmMon(), 'fence-h2').length === 1;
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
  await run(lab, 'gnt-ha resume </dev/null; pcs property set maintenance-mode=false');
  await waitForOutput(lab, MONITOR, /rc-code="0"/);
  assert.equal((await run(lab, 'pidof ganeti-luxid')).stdout, luxid, 'the master role was not restarted');
}

/** h1 is the DC, or one of the restarts ends with an election. Either way its records are written again. */
async function joinBesideDegradedMonitor(lab: Lab): Promise<void> {
  await run(lab, 'gnt-ha pause --reason drill');
  await waitForOutput(lab, 'crm_mon -1', /GNH320/);
  for (const host of ['h2', 'h3']) {
    await lab.exec(host, 'systemctl restart pacemaker', { timeoutMs: 90_000 });
    await waitForOutput(lab, `${WAIT_UNTIL_IDLE}; crm_mon -1`, /Started: \[ h1 h2 h3 \]/);
  }
  assert.equal((await run(lab, MONITOR)).stdout, '', 'the record of the running monitor');
  assert.doesNotMatch((await run(lab, 'gnt-ha status')).stdout, /no longer monitors/);
  await run(lab, 'gnt-ha resume --yes');
  await waitForOutput(lab, MONITOR, /rc-code="0"/);
}

for (const [title, trouble] of [
  ['a node that joins makes no degraded monitor look lost', joinBesideDegradedMonitor],
  ['a monitor starts again after the maintenance mode', loseMonitor],
  ['a fence device starts again when its BMC is back', loseBmc],
] as const) {
  drill(title, async ({ lab }) => {
    await acceptWeaknesses(lab);
    await trouble(lab);
    await waitUntilReady(lab);
    return undefined;
  });
}
