// sbd under systemd, with the watchdog device of a virtual machine. It needs LAB=vagrant with libvirt.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { runCommand } from '../lab/command.ts';
import { removePacemakerCluster, runSetup, waitForResources } from '../lab/configure.ts';
import { findMachine } from '../lab/holder/machines.ts';
import { closeLab, labAt, openMachines } from '../lab/lab.ts';

const lab = labAt();
const wasUp = lab.hosts.length > 0;

before(async () => {
  if (wasUp) return;
  await openMachines(3, 'empty');
  await removePacemakerCluster(lab);
  // Emulated machines may need longer for their agents than setup waits. The first test waits for them.
  await runSetup(lab, '--set fencing.watchdog=true').catch((error: unknown) => {
    assert.match(String(error), /not all agents started/);
  });
});

after(async () => {
  if (!wasUp) await closeLab(lab);
});

/** Asks libvirt. The lab itself notices only after a minute that a machine has lost its power. */
async function isOff(host: string): Promise<boolean> {
  const machine = findMachine(host) ?? assert.fail(`Vagrant has no machine ${host}`);
  return !(await runCommand(machine.command('running'))).stdout.includes(machine.id);
}

async function assertWatched(host: string): Promise<void> {
  const ask = 'systemctl is-active sbd; cd /sys/class/watchdog/watchdog0 && cat identity state timeout';
  assert.equal((await lab.exec(host, ask)).stdout, 'active\ni6300ESB timer\nactive\n15\n', host);
}

test('setup starts sbd with systemd, and sbd starts the watchdog of each node', async () => {
  await waitForResources(lab);
  for (const host of lab.hosts) await assertWatched(host);
});

test('the device ends a node whose sbd hangs and whose BMC is dead, before it is marked offline', async () => {
  await lab.setBmcState({ dead: ['h3'] });
  await lab.cut('h3');
  // A stopped sbd cannot reset its node. Only the device is left.
  await lab.exec('h3', 'pkill -STOP -x sbd');
  const isOffline = async () =>
    (await lab.exec('h1', 'cat /var/lib/ganeti/ssconf_offline_nodes')).stdout.includes('h3');
  await lab.waitFor('h3 switched off', () => isOff('h3'), 6_000, 100);
  assert.equal(await isOffline(), false);
  await lab.waitFor('h3 marked offline', isOffline, 60_000, 500);
});
