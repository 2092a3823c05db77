// When the daemon makes Pacemaker forget failures, on recorded answers of Pacemaker's tools.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { PacemakerCleanupTask } from '../../../src/daemon/cleanup-task.ts';
import { TaskRunner } from '../../../src/daemon/task-runner.ts';
import type { Env } from '../../../src/env/env.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { capture, printed } from '../pacemaker/fixtures.ts';

const machine = scopedMachine();
const BMC = '<primitive id="bmc" class="stonith" type="fence_ipmilan"/>';
const BANS = ['ganeti-wait-1', 'bmc'].map((id) => `<rsc_location id="ban-${id}" rsc="${id}" node="h2"/>`);
machine.put(
  CIB_FILE,
  capture('cib/documented.xml')
    .replace('<resources>', `$&${BMC}`)
    .replace('<constraints>', `$&${BANS.join('')}`),
);

const HEALTHY = { placement: capture('crm_mon/banned.xml'), history: '<none/>', state: 'S_IDLE', bmcCode: 0 };

const GIVEN_UP = HEALTHY.placement
  .replace('<resources>', '$&<resource id="bmc" resource_agent="stonith:fence_ipmilan" role="Stopped"/>')
  .replace(
    /<resource_history .*\/>/,
    '<resource_history id="bmc" migration-threshold="1000000" fail-count="1000000"/>',
  );

const UNMANAGED = HEALTHY.placement.replaceAll('managed="true"', 'managed="false"');

const LOST = capture('cib/lost-monitors.xml');

/** A degraded monitor on h1, whose record was written again when a node joined. On h2 a monitor runs. */
function formatRebuilt(startKey: string, monitorKey: string, code = 190): { history: string } {
  const history = `<xpath-query><lrm_resource id="ganeti-node">
    <lrm_rsc_op id="ganeti-node_last_failure_0" operation_key="ganeti-node_monitor_20000" on_node="h1" call-id="32"
      crm-debug-origin="build_active_RAs" rc-code="${code}" interval="20000"/>
  </lrm_resource><lrm_resource id="ganeti-node">
    <lrm_rsc_op id="ganeti-node_last_0" on_node="h2" transition-key="${startKey}" interval="0"/>
    <lrm_rsc_op id="ganeti-node_monitor_20000" on_node="h2" transition-key="${monitorKey}" interval="20000"/>
  </lrm_resource></xpath-query>`;
  return { history };
}

const AGENTS = 'ganeti-master ganeti-node';

/** Lets the daemon look once each minute. Returns the resources that were cleaned up after each look. */
async function cleanupsAfter(...looks: readonly Partial<typeof HEALTHY>[]): Promise<readonly string[]> {
  let nowMs = 0;
  let pacemaker = HEALTHY;
  const cleaned: string[] = [];
  const run: Env['run'] = async ({ program, args }) => {
    if (program === 'crm_resource' || args[1] === '--xml-text') cleaned.push(args.at(-1) ?? '');
    if (program === 'attrd_updater') cleaned.push(args.at(-2) ?? '');
    if (program === 'fence_ipmilan') return printed('', pacemaker.bmcCode);
    if (program === 'crmadmin') return printed(args.includes('--status') ? pacemaker.state : 'h1\n');
    return printed(program === 'crm_mon' ? pacemaker.placement : pacemaker.history);
  };
  const env = { ...machine.env, run, clock: { ...machine.env.clock, monotonic: () => nowMs } };
  const runner = new TaskRunner(env, [new PacemakerCleanupTask(env)]);
  const results: string[] = [];
  for (const changes of looks) {
    [nowMs, pacemaker] = [nowMs + 60_000, { ...HEALTHY, ...changes }];
    runner.startDue();
    await settle();
    results.push(cleaned.splice(0).sort().join(' '));
  }
  return results;
}

describe('the maintenance daemon', () => {
  it('cleans up nothing in a healthy cluster', async () => {
    assert.deepEqual(await cleanupsAfter({}), ['']);
  });

  it('has a fence device started again only when it answers, and by its fail count alone', async () => {
    const looks = [{ placement: GIVEN_UP, bmcCode: 1 }, { placement: GIVEN_UP }];
    assert.deepEqual(await cleanupsAfter(...looks), ['', 'fail-count-bmc#start_0']);
  });

  it('deletes a ban of the device that each fencing needs, and no other ban', async () => {
    const placement = HEALTHY.placement.replace(/(?<=<ban .*resource=")[^"]*/, 'ganeti-wait-1');
    assert.deepEqual(await cleanupsAfter({ placement }), ['<rsc_location id="ban-ganeti-wait-1"/>']);
  });

  it('has the monitors started again after a maintenance mode, and not during it', async () => {
    assert.deepEqual(await cleanupsAfter({ placement: UNMANAGED, history: LOST }, {}, {}), ['', AGENTS, '']);
  });

  it('notices a maintenance mode between two looks by a monitor that has begun again', async () => {
    const before = formatRebuilt('a', 'b');
    const after = formatRebuilt('a', 'c');
    assert.deepEqual(await cleanupsAfter(before, before, after, after), ['', '', AGENTS, '']);
  });

  it('does not take the restart of a resource for a maintenance mode', async () => {
    assert.deepEqual(await cleanupsAfter(formatRebuilt('a', 'b'), formatRebuilt('c', 'd')), ['', '']);
  });

  it('keeps the fail counts after such a short maintenance mode if no monitor was degraded', async () => {
    assert.deepEqual(await cleanupsAfter(formatRebuilt('a', 'b', 1), formatRebuilt('a', 'c', 1)), ['', '']);
  });

  it('has a blocked node agent tried again, but only every ten minutes', async () => {
    const agent =
      '<resource id="ganeti-node" resource_agent="ocf:ganeti:ganeti-node" blocked="true" failed="true"/>';
    const placement = HEALTHY.placement.replace('<resources>', `$&${agent}`);
    const cleanups = await cleanupsAfter(...Array(11).fill({ placement }));
    assert.deepEqual(cleanups, ['ganeti-node', ...Array(9).fill(''), 'ganeti-node']);
  });

  it('waits with a cleanup while Pacemaker acts', async () => {
    const busy = { history: LOST, state: 'S_TRANSITION_ENGINE' };
    assert.deepEqual(await cleanupsAfter(busy, { history: LOST }), ['', AGENTS]);
  });

  it('waits with a cleanup while an agent is banned after its failures, because its start would meet the cleanup', async () => {
    const placement = HEALTHY.placement.replace(
      /<resource_history .*\/>/,
      '<resource_history id="ganeti-master" migration-threshold="3" fail-count="1000000"/>',
    );
    assert.deepEqual(await cleanupsAfter({ placement, history: LOST }, { history: LOST }), ['', AGENTS]);
  });

  it('cleans up once for each loss of a monitor, because a cleanup also resets the fail counts', async () => {
    const lost = { history: LOST };
    assert.deepEqual(await cleanupsAfter(lost, lost, {}, lost), [AGENTS, '', '', AGENTS]);
  });
});
