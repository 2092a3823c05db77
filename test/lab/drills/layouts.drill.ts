// `gnt-ha check` in clusters with sbd and with a quorum device, compared with what then happens.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configurePcs } from '../configure.ts';
import { addInstances } from '../instances.ts';
import { closeLab, type Lab, NotYet } from '../lab.ts';
import { hostAddress } from '../network.ts';
import { openOwnLab } from './drill-lab.ts';
import { check, killAsPredicted, MAY_FAIL_OVER, waitUntilReady } from './ready.ts';

const LONG = { timeoutMs: 120_000 };

async function withCluster(steps: (lab: Lab) => Promise<void>): Promise<void> {
  const lab = await openOwnLab(3);
  try {
    await configurePcs(lab);
    await addInstances(lab, [{ name: 'web', template: 'sharedfile', host: 'h2', tags: [MAY_FAIL_OVER] }]);
    await steps(lab);
  } finally {
    await closeLab(lab);
  }
}

function onAll(lab: Lab, hosts: readonly string[], script: string): Promise<unknown> {
  return Promise.all(hosts.map((host) => lab.exec(host, script, LONG)));
}

/** A host has no watchdog device. So sbd itself would reboot it, which ends only the namespaces of that host. */
const START_SBD = `export SBD_WATCHDOG_DEV=/dev/null SBD_WATCHDOG_TIMEOUT=10 SBD_PACEMAKER=yes SBD_STARTMODE=always
export SBD_DELAY_START=no SBD_TIMEOUT_ACTION=noflush,reboot SBD_MOVE_TO_ROOT_CGROUP=no SBD_SYNC_RESOURCE_STARTUP=yes
setsid sbd -R -p /run/sbd.pid watch >/var/log/sbd.log 2>&1 </dev/null &
until test -s /run/sbd.pid; do sleep 0.2; done
svc start pacemaker`;

test('sbd without a fence device is OK once Pacemaker relies on it, and only while it runs', () =>
  withCluster(async (lab) => {
    await lab.exec('h1', 'for host in h1 h2 h3; do pcs stonith delete fence-$host; done', LONG);
    await onAll(lab, lab.hosts, 'svc stop pacemaker');
    await onAll(lab, lab.hosts, START_SBD);
    await lab.exec('h1', 'until crm_attribute -n have-watchdog -G -q | grep -q true; do sleep 1; done', LONG);
    await waitForLine(lab, 'fencing-device', 'failed');
    await lab.exec('h1', 'crm_attribute -n stonith-watchdog-timeout -v 20');
    await waitUntilReady(lab);
    await killAsPredicted(lab, ['h2']);
    // All are stopped first: one of sbd's processes resets the host when it misses another.
    await lab.exec('h3', 'pids=$(pidof sbd); kill -STOP $pids; kill -KILL $pids');
    const line = (await check(lab)).results.find(({ id }) => id === 'fencing-device');
    assert.match(`${line?.status}: ${line?.text}`, /^failed: .*sbd, which does not run on h3/);
  }));

async function waitForLine(lab: Lab, id: string, wanted: string): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const found = (await check(lab)).results.find((result) => result.id === id);
    return found?.status === wanted || new NotYet(JSON.stringify(found));
  };
  await lab.waitFor(`${id}: ${wanted}`, ask, 120_000, 1_000);
}

const WITH_DEVICE = `totem {
  version: 2
  cluster_name: lab
}
quorum {
  provider: corosync_votequorum
  device {
    model: net
    votes: 1
    net {
      host: ${hostAddress('h3')}
      tls: off
      algorithm: ffsplit
    }
  }
}
nodelist {
${[1, 2].map((id) => `  node {\n    name: h${id}\n    nodeid: ${id}\n    ring0_addr: ${hostAddress(`h${id}`)}\n  }`).join('\n')}
}`;

test('two nodes with a quorum device are OK only while it votes', () =>
  withCluster(async (lab) => {
    const pair = ['h1', 'h2'];
    await lab.exec('h1', 'gnt-node remove h3; pcs stonith delete fence-h3', LONG);
    await onAll(lab, lab.hosts, 'svc stop cluster');
    await onAll(
      lab,
      pair,
      `echo '${WITH_DEVICE}' >/etc/corosync/corosync.conf; svc start corosync; svc start pacemaker`,
    );
    await lab.exec(
      'h1',
      `until crmadmin --dc_lookup --timeout 2s; do sleep 1; done; crm_node -R h3 --force
      until crm_resource --locate -r ganeti-master 2>&1 | grep -q 'on: h'; do sleep 1; done`,
      LONG,
    );
    const { status, results } = await check(lab);
    assert.deepEqual([status, results.find(({ id }) => id === 'quorum')?.status], ['failed', 'failed']);
    await lab.exec('h3', 'mkdir -p /run/corosync-qnetd; corosync-qnetd -s off');
    await onAll(lab, pair, 'mkdir -p /run/corosync-qdevice; corosync-qdevice');
    await waitUntilReady(lab);
    await killAsPredicted(lab, ['h2']);
  }));
