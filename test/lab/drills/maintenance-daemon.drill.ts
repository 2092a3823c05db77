// The maintenance daemon with real jobs of Ganeti: it works without Pacemaker, and it runs the repair command of a node.

import assert from 'node:assert/strict';
import { addInstances, listInstances, masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { runsOn } from '../running.ts';
import { drillsOn } from './drill-lab.ts';
import {
  DIAGNOSE_DIR,
  FAULT_TIMEOUT_MS,
  listIncidentTags,
  putScript,
  reportFault,
  waitForTag,
} from './node-faults.ts';
import { openOwnLab } from './open-lab.ts';
import { testInLab } from './own-lab.ts';

// This has a lab of its own, so it comes before the drills that keep theirs open.
testInLab(
  'without Pacemaker the daemon repairs instances, and follows the master role',
  () => openOwnLab(3),
  async (lab) => {
    await Promise.all(lab.hosts.map((host) => lab.exec(host, 'systemctl stop pacemaker corosync')));
    await lab.exec('h1', ['gnt-cluster', 'add-tags', 'ganeti:watcher:autorepair:failover']);
    await addInstances(lab, [{ name: 'web1', template: 'sharedfile', host: 'h3' }]);
    await lab.exec('h1', ['ganeti-maintd']);
    await lab.kill('h3');
    await markOffline(lab, 'h1', 'h3');
    const host = await waitForMove(lab, 'h3');

    await lab.exec('h2', ['gnt-cluster', 'master-failover'], { timeoutMs: 120_000 });
    await lab.exec('h2', ['ganeti-maintd']);
    const again = await lab.exec('h1', ['ganeti-maintd'], { check: false });
    assert.equal(again.code, 11, 'the old master is not master');
    assert.deepEqual(runsOn(lab, 'web1'), [host], 'the instance runs once');
  },
);

const { drill } = drillsOn({ hosts: 3 });

const COMMANDS_DIR = '/etc/ganeti/node-repair-commands';

drill('a node repairs itself once when it reports live-repair', async ({ lab }) => {
  const master = await masterOf(lab);
  const victim = lab.hosts.find((host) => host !== master) ?? assert.fail('no other host');
  const command = '#!/bin/sh\n{ cat; echo; } >> /root/repaired\n';
  await putScript(lab, victim, `${COMMANDS_DIR}/mend`, command);
  await reportFault(lab, victim, { status: 'live-repair', command: 'mend', details: { disk: 'sda "1"' } });
  await waitForTag(lab, master, victim, 'maintd:repairready:');
  const { stdout } = await lab.exec(victim, ['cat', '/root/repaired']);
  const events = stdout.split('\n').filter((line) => line !== '');
  assert.equal(events.length, 1, 'the command ran once');
  assert.deepEqual(JSON.parse(events[0] ?? ''), {
    status: 'live-repair',
    command: 'mend',
    details: { disk: 'sda "1"' },
  });
  await endIncident(lab, master, victim);
  return undefined;
});

/** One command ends the incident and uses the node again, but only when the node no longer reports its fault. */
async function endIncident(lab: Lab, master: string, host: string): Promise<void> {
  const done = ['gnt-ha', 'readmit', host];
  const early = await lab.exec(master, done, { check: false, timeoutMs: 120_000 });
  assert.match(early.stderr, /^Nothing was done\. \S+ still reports a fault/);
  assert.equal((await listIncidentTags(lab, master, host)).length, 1);
  await lab.exec(host, ['rm', `${DIAGNOSE_DIR}/fault`]);
  await lab.exec(master, done, { timeoutMs: 120_000 });
  const flags = await lab.exec(master, [
    'gnt-node',
    'list',
    '--no-headers',
    '-o',
    'offline,drained',
    fullName(host),
  ]);
  assert.match(flags.stdout, /^N +N/);
  await lab.waitFor(
    'the incident forgotten',
    async () => {
      const { stdout } = await lab.exec(master, ['gnt-ha', 'incidents', '-o', 'json']);
      return stdout.trim() === '[]' || new NotYet(stdout);
    },
    FAULT_TIMEOUT_MS,
    1_000,
  );
}

async function markOffline(lab: Lab, master: string, node: string): Promise<void> {
  await lab.exec(master, ['gnt-node', 'modify', '--offline=yes', '--auto-promote', fullName(node)], {
    timeoutMs: 120_000,
  });
}

/** Waits until the instance has left this host and runs. Returns where. */
async function waitForMove(lab: Lab, from: string): Promise<string> {
  return await lab.waitFor(
    `web1 running on another host than ${from}`,
    async () => {
      const host = (await listInstances(lab)).get('web1')?.host ?? from;
      return (host !== from && runsOn(lab, 'web1').includes(host) && host) || new NotYet(host);
    },
    120_000,
  );
}
