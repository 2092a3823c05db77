// The maintenance daemon with real jobs of Ganeti: it works without Pacemaker, and it empties a node that reports a fault.

import assert from 'node:assert/strict';
import { addInstances, instances, masterOf, type NewInstance, removeInstances } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { ranTwice, runsOn } from '../running.ts';
import { drillsOn, readmit, type Scene } from './drill-lab.ts';
import { DIAGNOSE_DIR, FAULT_TIMEOUT_MS, putScript, report, tagsOf, waitForTag } from './faults.ts';
import type { Mark } from './invariants.ts';
import { openOwnLab } from './open.ts';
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

const { drill } = drillsOn({ hosts: 4, blockStorage: true });

const COMMANDS_DIR = '/etc/ganeti/node-repair-commands';

drill('a node that reports a fault is emptied and marked offline', async (scene) => {
  const { victim, opcodes } = await evacuate(scene);
  assert.ok(opcodes.includes('INSTANCE_MIGRATE'), opcodes);
  assert.ok(!opcodes.includes('INSTANCE_FAILOVER'), 'no instance was stopped');
  return { emptied: [victim] };
});

drill('a node repairs itself once when it reports live-repair', async ({ lab }) => {
  const master = await masterOf(lab);
  const victim = lab.hosts.find((host) => host !== master) ?? assert.fail('no other host');
  const command = '#!/bin/sh\n{ cat; echo; } >> /root/repaired\n';
  await putScript(lab, victim, `${COMMANDS_DIR}/mend`, command);
  await report(lab, victim, { status: 'live-repair', command: 'mend', details: { disk: 'sda "1"' } });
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

/** Lets a host with three instances report a fault, and waits until it is empty and offline. */
async function evacuate({
  lab,
  mark,
  check,
}: Scene): Promise<{ readonly victim: string; readonly opcodes: string }> {
  const master = await masterOf(lab);
  const [otherHost = '', , victim = ''] = lab.hosts.filter((host) => host !== master);
  const created = await addCast(lab, victim, otherHost);
  const jobsBefore = (await lab.gntJobs(master)).length;
  await report(lab, victim, { status: 'evacuate', details: 'reallocated sectors' });
  const tag = await waitForTag(lab, master, victim, 'maintd:repairready:');
  await check({ emptied: [victim], offlineNow: [victim] });
  await assertLeft(lab, victim, mark);
  // The command shows the last pass of the daemon, which comes after the tag.
  const incident = await lab.waitFor(
    'the end of the incident',
    async () => {
      const { stdout } = await lab.exec(master, ['gnt-ha', 'incidents', '-o', 'json']);
      const [first]: { status: string; jobs: number[]; tag: string }[] = JSON.parse(stdout);
      return first?.status === 'pending' ? new NotYet(stdout) : first;
    },
    30_000,
    1_000,
  );
  assert.deepEqual([incident?.status, incident?.tag], ['completed', tag]);
  const jobs = (await lab.gntJobs(master)).slice(jobsBefore);
  const opcodes = jobs.map(({ summary }) => summary).join(' ');
  // Each job names the incident: the start, three repairs, and the end.
  assert.ok((incident?.jobs.length ?? 0) >= 5, `${incident?.jobs.join(' ')}`);
  await removeInstances(
    lab,
    created.map(({ name }) => name),
  );
  await endIncident(lab, master, victim);
  await readmit(lab);
  return { victim, opcodes };
}

async function addCast(lab: Lab, victim: string, otherHost: string): Promise<readonly NewInstance[]> {
  const created: readonly NewInstance[] = [
    { name: 'web1', template: 'drbd', host: victim, secondary: otherHost },
    { name: 'web2', template: 'drbd', host: otherHost, secondary: victim },
    { name: 'cache1', template: 'sharedfile', host: victim },
  ];
  await addInstances(lab, created);
  return created;
}

async function assertLeft(lab: Lab, victim: string, mark: Mark): Promise<void> {
  for (const { name, host, secondary } of (await instances(lab)).values()) {
    assert.ok(host !== victim && secondary !== victim, `${name} has left ${victim}`);
    assert.deepEqual(runsOn(lab, name), [host], `${name} runs there and nowhere else`);
  }
  assert.deepEqual(ranTwice(lab, mark.since), [], 'instances that ran on two hosts at once');
}

/** One command ends the incident and uses the node again, but only when the node no longer reports its fault. */
async function endIncident(lab: Lab, master: string, host: string): Promise<void> {
  const done = ['gnt-ha', 'incidents', 'done', host];
  const early = await lab.exec(master, done, { check: false, timeoutMs: 120_000 });
  assert.match(early.stderr, /^Nothing was done\. \S+ still reports a fault/);
  assert.equal((await tagsOf(lab, master, host)).length, 1);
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
      const host = (await instances(lab)).get('web1')?.host ?? from;
      return (host !== from && runsOn(lab, 'web1').includes(host) && host) || new NotYet(host);
    },
    120_000,
  );
}
