// The steps of Pacemaker's cluster test suite (CTS), under its names. Debian 12 has no package with cts-lab.

import assert from 'node:assert/strict';
import { waitForResources } from '../configure.ts';
import { waitForMembers } from '../form.ts';
import type { Lab } from '../lab.ts';
import { everydayStepsOn } from './everyday-lab.ts';
import { runScript, waitForHealth } from './without-pcs.ts';

const step = everydayStepsOn();

/**
 * These steps stop nodes without a maintenance. That is rightly reported if it lasts or recurs for about a minute,
 * which depends on the load of the machine.
 */
const STOPS_NODES = { sends: /: (no master|no quorum|a node is not in the cluster)$/ };

async function stop(lab: Lab, ...hosts: readonly string[]): Promise<void> {
  await Promise.all(hosts.map((host) => runScript(lab, host, 'systemctl stop pacemaker corosync')));
}

async function start(lab: Lab, ...hosts: readonly string[]): Promise<void> {
  await Promise.all(hosts.map((host) => runScript(lab, host, 'systemctl start corosync pacemaker')));
}

async function waitForCluster(lab: Lab): Promise<void> {
  await waitForMembers(lab);
  await waitForResources(lab);
}

step(
  'Flip, Restart and RestartOnebyOne: each node stops and starts in turn',
  async ({ lab }) => {
    for (const host of lab.hosts) {
      await stop(lab, host);
      await start(lab, host);
      await waitForCluster(lab);
      await waitForHealth(lab, lab.hosts);
    }
  },
  STOPS_NODES,
);

step(
  'SimulStop and SimulStart: all nodes stop and start together',
  async ({ lab }) => {
    await stop(lab, ...lab.hosts);
    await start(lab, ...lab.hosts);
    await waitForCluster(lab);
  },
  STOPS_NODES,
);

step(
  'StopOnebyOne, PartialStart and StartOnebyOne: the nodes stop and start in turn',
  async ({ lab }) => {
    for (const host of lab.hosts) await stop(lab, host);
    await start(lab, 'h2');
    await lab.waitFor('the controller of h2', () => lab.exec('h2', 'crmadmin --status h2'), 30_000);
    await stop(lab, 'h2');
    for (const host of lab.hosts) await start(lab, host);
    await waitForCluster(lab);
  },
  STOPS_NODES,
);

step(
  'NearQuorumPoint: a node stops while another starts',
  async ({ lab }) => {
    await stop(lab, 'h3');
    await Promise.all([stop(lab, 'h1'), start(lab, 'h3')]);
    await start(lab, 'h1');
    await waitForCluster(lab);
  },
  STOPS_NODES,
);

step('Standby: the master goes into standby and returns', async ({ lab, master }) => {
  await runScript(lab, master, `crm_attribute -N ${master} -n standby -v on && crm_resource --wait`);
  await runScript(lab, master, `crm_attribute -N ${master} -n standby -v off`);
  await waitForCluster(lab);
});

step('MaintenanceMode: the mode is set and deleted', async ({ lab, master }) => {
  await runScript(lab, master, 'crm_attribute -n maintenance-mode -v true && crm_resource --wait');
  await runScript(lab, master, 'crm_attribute -n maintenance-mode -D');
  await waitForCluster(lab);
});

step('ResourceRecover: each of our resources is declared failed', async ({ lab, master }) => {
  for (const resource of ['ganeti-node', 'ganeti-master']) {
    await runScript(lab, master, `crm_resource -F -r ${resource} -N ${master} && crm_resource --wait`);
    await waitForCluster(lab);
  }
  await runScript(lab, master, 'crm_resource --cleanup');
});

step('ComponentFail: daemons of Pacemaker are killed', async ({ lab, master }) => {
  for (const daemon of ['attrd', 'schedulerd', 'fenced']) {
    const program = `'^/usr/lib[a-z]*/pacemaker/pacemaker-${daemon}'`;
    await runScript(lab, master, `pkill -KILL -f ${program}`);
    await lab.waitFor(`a new pacemaker-${daemon}`, () => lab.exec(master, `pgrep -f ${program}`), 30_000);
    await waitForCluster(lab);
  }
});

step(
  'Reattach: Pacemaker restarts on all nodes, and leaves unmanaged resources alone',
  async ({ lab, master }) => {
    const luxid = await runScript(lab, master, 'pgrep -o ganeti-luxid');
    await runScript(
      lab,
      master,
      'crm_attribute -t rsc_defaults -n is-managed -v false && crm_resource --wait',
    );
    await Promise.all(lab.hosts.map((host) => runScript(lab, host, 'systemctl stop pacemaker')));
    await stop(lab, ...lab.hosts);
    await start(lab, ...lab.hosts);
    await waitForCluster(lab);
    await runScript(lab, master, 'crm_attribute -t rsc_defaults -n is-managed -D && crm_resource --wait');
    assert.equal(await runScript(lab, master, 'pgrep -o ganeti-luxid'), luxid);
  },
  STOPS_NODES,
);
