// Daily work of administrators, and agents that fail. No node may be fenced or marked offline because of it.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { startedOn } from '../configure.ts';
import { type Lab, NotYet } from '../lab.ts';
import { agentLogged, drillsOn, type Scene, waitForCandidacy, waitUntilHealthy } from './drill-lab.ts';
import { type Expected, hasResults, loggedSince, type Mark } from './invariants.ts';

/** Shorter than the 20 s of the snippet, so that more monitors run in the same time. Other drills use 20 s. */
const monitor = ['op', 'monitor', 'interval=10s', 'timeout=30s'];
const update = { 'ganeti-node': monitor, 'ganeti-master': monitor };
const drills = drillsOn({ hosts: 3, configure: { update } });

/** Also checks that no event log reports a problem with a node. Administrators must not see false alarms. */
function drill(title: string, steps: (scene: Scene) => Promise<Expected | undefined>): void {
  drills.drill(title, async (scene) => {
    const expected = await steps(scene);
    const alarms = loggedSince(scene.lab, scene.mark).filter(
      ({ event }) => event === 'decided' || event === 'blocked' || event === 'problem',
    );
    assert.deepEqual(alarms, [], 'entries in the event logs about a node');
    return expected;
  });
}

/** Longer than a monitor interval, so that every agent has run. */
const OBSERVE_MS = 12_000;

drill('a node in standby is neither fenced nor marked offline', async ({ lab, check }) => {
  const host = await notMaster(lab);
  await lab.exec(host, ['pcs', 'node', 'standby', host]);
  await waitForResource(lab, 'ganeti-node', (hosts) => !hosts.includes(host));
  await sleep(OBSERVE_MS);
  await check();
  await lab.exec(host, ['pcs', 'node', 'unstandby', host]);
  await waitUntilHealthy(lab);
  return undefined;
});

drill('standby of the master moves the master role', async ({ lab, check }) => {
  const old = await master(lab);
  await lab.exec(old, ['pcs', 'node', 'standby', old]);
  await waitForResource(lab, 'ganeti-master', ([host]) => host !== undefined && host !== old);
  await sleep(OBSERVE_MS);
  await check();
  assert.notEqual(await lab.ganetiMaster(), old);
  await lab.exec(old, ['pcs', 'node', 'unstandby', old]);
  await waitUntilHealthy(lab);
  return undefined;
});

drill(
  'stopping Pacemaker and corosync on a node without the role changes nothing',
  async ({ lab, check }) => {
    const host = await notMaster(lab);
    await lab.exec(host, ['systemctl', 'stop', 'pacemaker'], { timeoutMs: 90_000 });
    await sleep(OBSERVE_MS);
    await check();
    await lab.exec(host, ['systemctl', 'stop', 'corosync'], { timeoutMs: 90_000 });
    await sleep(OBSERVE_MS);
    await check();
    await lab.exec(host, ['systemctl', 'start', 'corosync', 'pacemaker'], { timeoutMs: 60_000 });
    await waitUntilHealthy(lab);
    return undefined;
  },
);

drill('stopping Pacemaker and corosync on the master moves the role', async ({ lab, check }) => {
  const old = await master(lab);
  await lab.exec(old, ['systemctl', 'stop', 'pacemaker', 'corosync'], { timeoutMs: 120_000 });
  const observer = lab.hosts.find((host) => host !== old) ?? assert.fail('no other host');
  await lab.waitFor(
    'the role on another host',
    async () => startedOn(await lab.crmMon(observer), 'ganeti-master').some((host) => host !== old),
    120_000,
  );
  await sleep(OBSERVE_MS);
  await lab.exec(old, ['systemctl', 'start', 'corosync', 'pacemaker'], { timeoutMs: 60_000 });
  await waitUntilHealthy(lab);
  await check();
  assert.notEqual(await lab.ganetiMaster(), old);
  return undefined;
});

drill('with drain-on-leave a node is drained while it is stopped', async ({ lab, check }) => {
  const currentMaster = await master(lab);
  const host = await notMaster(lab);
  const tag = 'ocf:node-offline:drain-on-leave';
  await lab.exec(currentMaster, ['gnt-cluster', 'add-tags', tag]);
  const leaves = [
    { leave: ['pcs', 'node', 'standby', host], comeBack: ['pcs', 'node', 'unstandby', host] },
    {
      leave: ['systemctl', 'stop', 'pacemaker', 'corosync'],
      comeBack: ['systemctl', 'start', 'corosync', 'pacemaker'],
    },
  ];
  for (const { leave, comeBack } of leaves) {
    await lab.exec(host, leave, { timeoutMs: 120_000 });
    await lab.waitFor(
      `${host} drained after ${leave.join(' ')}`,
      async () =>
        (await lab.gntNodeFlags(currentMaster)).get(host)?.role === 'drained' || new NotYet('not drained'),
      60_000,
    );
    await check();
    await lab.exec(host, comeBack, { timeoutMs: 60_000 });
    await waitUntilHealthy(lab);
  }
  await waitForCandidacy(lab, host);
  await lab.exec(currentMaster, ['gnt-cluster', 'remove-tags', tag]);
  return undefined;
});

drill('`pcs resource move` moves the role', async ({ lab, check }) => {
  const old = await master(lab);
  const target = await notMaster(lab);
  await lab.exec(old, ['pcs', 'resource', 'move', 'ganeti-master', target], { timeoutMs: 180_000 });
  await waitForResource(lab, 'ganeti-master', ([host]) => host === target);
  await lab.exec(old, ['pcs', 'resource', 'clear', 'ganeti-master'], { check: false });
  await sleep(OBSERVE_MS);
  await check();
  assert.equal(await lab.ganetiMaster(), target);
  return undefined;
});

drill('a failed monitor of the node agent restarts only that resource', async ({ lab, mark }) => {
  const host = await notMaster(lab);
  await simulateUntilNoticed(lab, mark, host, 'ganeti-node.monitor-fails');
  await waitUntilHealthy(lab);
  await sleep(OBSERVE_MS);
  return { failures: [{ resource: 'ganeti-node', action: 'monitor', reason: 'GNH009' }] };
});

drill('a failed monitor of the master agent restarts only that resource', async ({ lab, mark }) => {
  const host = await master(lab);
  await simulateUntilNoticed(lab, mark, host, 'ganeti-master.monitor-fails');
  await waitUntilHealthy(lab);
  await sleep(OBSERVE_MS);
  return { failures: [{ resource: 'ganeti-master', action: 'monitor', reason: 'GNH009' }] };
});

drill('Pacemaker follows a manual `gnt-cluster master-failover`', async ({ lab, mark }) => {
  const old = await master(lab);
  const target = await notMaster(lab);
  await lab.exec(target, ['gnt-cluster', 'master-failover'], { timeoutMs: 180_000, check: false });
  await lab.waitFor(`GNH108 in the log of ${old}`, () => agentLogged(lab, mark, old, 'GNH108'), 60_000);
  await waitForResource(lab, 'ganeti-master', ([host]) => host === target);
  await waitUntilHealthy(lab);
  await sleep(OBSERVE_MS);
  assert.equal(await lab.ganetiMaster(), target, 'the role stays where the administrator moved it');
  // Pacemaker reacts quickly and usually cancels this monitor before its result arrives.
  return { failures: [{ resource: 'ganeti-master', action: 'monitor', reason: 'GNH108' }] };
});

async function master(lab: Lab): Promise<string> {
  return (await lab.ganetiMaster()) ?? assert.fail('no master');
}

async function notMaster(lab: Lab): Promise<string> {
  const now = await master(lab);
  return lab.hosts.findLast((host) => host !== now) ?? assert.fail('no other host');
}

async function waitForResource(
  lab: Lab,
  resource: string,
  wanted: (hosts: readonly string[]) => boolean,
): Promise<void> {
  await lab.waitFor(
    `${resource} where it shall run`,
    async () => {
      const hosts = startedOn(await lab.crmMon(), resource);
      return wanted(hosts) || new NotYet(`it runs on [${hosts.join(' ')}]`);
    },
    120_000,
  );
}

/** Makes a monitor fail until Pacemaker has noticed it. */
async function simulateUntilNoticed(lab: Lab, mark: Mark, host: string, condition: string): Promise<void> {
  const file = `/etc/ganeti-ha/simulate.d/${condition}`;
  const [resource = ''] = condition.split('.');
  await lab.exec(host, `mkdir -p /etc/ganeti-ha/simulate.d; touch ${file}`);
  await lab.waitFor(
    `the simulated failure of ${resource} in Pacemaker's log on ${host}`,
    () => hasResults(lab, mark, host, [{ resource, action: 'monitor', code: 1, reason: 'GNH009' }]),
    60_000,
  );
  await lab.exec(host, ['rm', file]);
}
