// Ordinary work must not cost a node with healthy guests its power. A dead node must still be fenced.

import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { waitUntilHealthy } from './drill-lab.ts';
import { assertNeverAway, assertNeverRestarted, guestDrillsOn, waitForStatus } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

const SHOP = { shop: 'third' } as const;

async function waitForOutput(lab: Lab, host: string, command: string, wanted: RegExp): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec(host, command, { check: false, timeoutMs: 60_000 });
    return wanted.test(stdout) || new NotYet(stdout);
  };
  await lab.waitFor(`${wanted} from ${command}`, ask, 120_000, 1_000);
}

function waitForHold(lab: Lab, host: string, node: string, reason: string): Promise<void> {
  return waitForOutput(lab, host, `crm_attribute -Gqn ganeti-ha-hold-${node}`, new RegExp(`^held ${reason}`));
}

drill(
  'a node whose port is last after a reboot of the switch keeps its power',
  SHOP,
  async ({ lab, client, master, second, third }) => {
    await Promise.all(lab.hosts.map((host) => lab.cut(host)));
    for (const host of lab.hosts) await waitForOutput(lab, host, 'ls /run/ganeti-ha/node.started', /^$/);
    await Promise.all([lab.heal(master), lab.heal(second)]);
    await waitForHold(lab, master, third, 'restart');
    await lab.exec(master, 'gnt-ha pause --for 2h --reason "new switch"');
    await waitForHold(lab, master, third, 'pause');
    await lab.heal(third);
    await waitUntilHealthy(lab);
    await lab.exec(master, 'gnt-ha resume');
    await client.waitUntilHeard('shop', { on: third });
    assertNeverRestarted(client, 'shop');
    return {};
  },
);

drill(
  'a node that is late after a restart of Corosync keeps its power',
  SHOP,
  async ({ lab, client, master, second, third }) => {
    await Promise.all(
      lab.hosts.map((host) => lab.exec(host, 'systemctl stop pacemaker corosync', { timeoutMs: 90_000 })),
    );
    await Promise.all([master, second].map((host) => lab.exec(host, 'systemctl start corosync pacemaker')));
    await waitForHold(lab, master, third, 'restart');
    await lab.exec(third, 'systemctl start corosync pacemaker');
    await waitUntilHealthy(lab);
    assertNeverAway(client, 'shop');
    return {};
  },
);

drill(
  'a node whose Corosync crashes keeps its power, and no warning stays',
  SHOP,
  async ({ lab, client, master, third }) => {
    // Without the stop, systemd would start both again after a second.
    await lab.exec(third, 'pkill -KILL "^(corosync|pacemaker)"; systemctl stop pacemaker corosync');
    await waitForStatus(lab, /its fencing is held back for a node that still answered/);
    await lab.exec(third, 'systemctl start corosync pacemaker');
    await waitUntilHealthy(lab);
    await waitForOutput(
      lab,
      master,
      'gnt-ha check',
      /^OK +fencing-wait +a fencing waits.*^OK +fencing-last/ms,
    );
    assertNeverAway(client, 'shop');
    return {};
  },
);

const AGENT = '/usr/lib/ocf/resource.d/ganeti/ganeti-node';

/** Returns when the stop of the agent has failed, too. */
async function breakAgent(lab: Lab, host: string, script: string): Promise<void> {
  await lab.exec(host, `mv ${AGENT} /root; printf '#!/bin/sh\\n${script}\\n' >${AGENT}; chmod +x ${AGENT}`);
  await waitForOutput(lab, host, 'crm_mon -1', /FAILED h\d \(.*blocked/);
}

drill(
  'an agent that hangs costs no power, and a death in a pause is fenced when the pause ends',
  SHOP,
  async ({ lab, client, master, third }) => {
    // Only so that the drill does not wait three minutes.
    for (const operation of ['monitor-interval-20s', 'notify-interval-0s', 'stop-interval-0s'])
      await lab.exec(
        master,
        `cibadmin --modify --xml-text '<op id="ganeti-node-${operation}" timeout="15s"/>'`,
      );
    await waitUntilHealthy(lab);
    await breakAgent(lab, third, 'sleep 600');
    await lab.exec(third, `mv /root/ganeti-node ${AGENT}`);
    await waitForOutput(lab, master, 'crm_mon -1', /Started: \[ h1 h2 h3 \]/);
    await breakAgent(lab, third, 'exit 1');
    await waitForStatus(lab, /GNH381 The stop of ganeti-node has failed/);
    await client.waitUntilHeard('shop', { on: third });
    assertNeverAway(client, 'shop');
    await lab.exec(master, 'gnt-ha pause --for 1m');
    await lab.kill(third);
    await waitForStatus(lab, /its fencing is held back by a pause/);
    await waitForOutput(lab, await masterOf(lab), 'gnt-ha report', /was held back by a pause/);
    const failures = ['monitor', 'notify', 'stop'].map((action) => ({
      resource: 'ganeti-node',
      action,
      reason: undefined,
    }));
    return { failures, fenced: [third], offlined: [third], offlineNow: [third] };
  },
);
