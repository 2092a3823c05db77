// Tests `gnt-ha pause` and `gnt-ha resume` where no scenario can: with a person who answers, and with a watchdog.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { runTool } from '../../../src/env/tools.ts';
import { parseCluster, parseHostArgument } from '../../simulator/scenario/cluster.ts';
import { startCluster } from '../../simulator/scenario/scenario.ts';
import { runOnH2 } from './interactive-command.ts';

it('gnt-ha resume keeps the maintenance mode if Pacemaker has stopped on the master during its question', async () => {
  const cluster = await startCluster(parseCluster('{"hosts": 3}', 'cluster.json'));
  const { pacemaker, world } = cluster;
  pacemaker.setMaintenanceMode(true);
  await world.runUntil(world.clock.now() + 10_000);
  const confirm = (): boolean => {
    pacemaker.stop('h1', { corosync: false });
    return true;
  };
  const { code, text } = await runOnH2(cluster, ['resume'], { confirm, answerMs: 60_000 });
  assert.match(text, /^Not ended: the cluster is in maintenance mode\..* a second master could start/m);
  assert.equal(code, 1);
});

it('gnt-ha resume asks for each pause and setting, and ends only those that are confirmed', async () => {
  const cluster = await startCluster(parseCluster('{"hosts": 3}', 'cluster.json'));
  cluster.pacemaker.setMaintenanceMode(true);
  await runOnH2(cluster, ['pause'], {});
  await runOnH2(cluster, ['pause'], {});
  const answers = [false, true, false];
  const { code } = await runOnH2(cluster, ['resume'], { confirm: () => answers.shift() === true });
  assert.deepEqual([code, answers], [1, []]);
  assert.match(
    (await runOnH2(cluster, ['resume', '--dry-run'], {})).text,
    /^Found: .* maintenance mode\.\nFound: pause .*\n$/,
  );
});

it('gnt-ha pause refuses in a cluster with a watchdog, unless only the repairs are to pause', async () => {
  const cluster = await startCluster(parseCluster('{"hosts": 3}', 'cluster.json'));
  const { world } = cluster;
  world.start(parseHostArgument(world, 'h2'), {
    vars: {},
    timeoutMs: 10_000,
    run: async (env) => {
      const set = (name: string, value: string) =>
        runTool(env, ['crm_attribute', '--type', 'crm_config', '--name', name, '--update', value], 5_000);
      await set('have-watchdog', 'true');
      await set('stonith-watchdog-timeout', '30');
    },
  });
  await world.runUntil(world.clock.now() + 10_000);
  const pause = (...words: readonly string[]) => runOnH2(cluster, ['pause', ...words], {});
  const refused = await pause('--maintenance-mode');
  assert.match(refused.text, /^Not paused: .*watchdog.*\n.*gnt-ha setup --mode observe/);
  assert.match((await runOnH2(cluster, ['resume', '--dry-run'], {})).text, /^Found nothing/);
  const accepted = await pause('--keep-watchdog');
  assert.match(accepted.text, /^Paused: .*\nThe watchdog stays active/);
  assert.deepEqual([refused.code, accepted.code], [1, 0]);
});
