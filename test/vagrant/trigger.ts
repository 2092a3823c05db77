// What the Vagrantfile does on this computer, before and after each machine.

import { chmodSync, cpSync, existsSync, lstatSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CommandFailed, runCommand } from '../lab/command.ts';
import { runSetup } from '../lab/configure.ts';
import { formGaneti, waitForGaneti, waitForMembers } from '../lab/form.ts';
import { startHolder } from '../lab/holder/client.ts';
import { findMachine } from '../lab/holder/machines.ts';
import type { LabConfig } from '../lab/holder/messages.ts';
import { endHolder, labAt } from '../lab/lab.ts';
import { hostNames } from '../lab/network.ts';
import { preparePackage } from '../lab/package.ts';
import { labSourceDir, vagrantDir } from '../lab/paths.ts';
import { provisionHosts } from '../lab/provision.ts';

const UPLOAD = join(vagrantDir, '.vagrant', 'upload');

const lab = labAt();

/** Collects what Vagrant copies into each machine. */
async function prepare(count: number, storage: string): Promise<void> {
  if (lab.hosts.length === count) return;
  if (lab.hosts.length > 0) {
    throw new Error(
      `the lab has ${lab.hosts.length} nodes. Run: LAB_NODES=${lab.hosts.length} vagrant destroy -f`,
    );
  }
  if ((await runCommand(['sh', '-c', 'command -v ipmi_sim'], { check: false })).code !== 0) {
    throw new Error('ipmi_sim is missing, so no node could be fenced. Run: apt-get install openipmi');
  }
  mkdirSync(storage, { recursive: true });
  if (lstatSync(storage).uid !== process.getuid?.()) {
    throw new Error(`${storage} belongs to another user. Remove it`);
  }
  // qemu writes there with a user of its own.
  chmodSync(storage, 0o1777);
  cpSync(await preparePackage(), join(storage, 'ganeti-ha.deb'));
  const config: LabConfig = { hosts: hostNames(count), layers: {}, services: true };
  await provisionHosts(lab.paths, config.hosts);
  // One archive, because Vagrant needs a second for each file.
  const parts = [
    '-C',
    lab.paths.run,
    'provision',
    '-C',
    labSourceDir,
    'host',
    'layer',
    '-C',
    vagrantDir,
    'machine',
  ];
  await runCommand(['tar', '-cf', join(UPLOAD, 'lab.tar'), ...parts]);
  writeFileSync(join(lab.paths.run, 'config.json'), JSON.stringify(config));
}

/** The last machine that starts forms the clusters. */
async function started(host: string, pacemaker: string): Promise<void> {
  const mark = (name: string): string => join(lab.paths.run, `${name}.started`);
  writeFileSync(mark(host), '');
  if (!lab.hosts.every((name) => existsSync(mark(name)))) return;
  await startHolder(lab.paths, { lower: [], tied: false });
  if (existsSync(mark('cluster'))) return;
  console.log('forming the Ganeti cluster');
  await formGaneti(lab);
  await waitForGaneti(lab);
  if (pacemaker === 'setup') {
    await setUpHighAvailability();
  } else {
    await waitForMembers(lab);
  }
  writeFileSync(mark('cluster'), '');
}

/** Runs `gnt-ha setup`, and waits until the cluster is healthy. */
async function setUpHighAvailability(): Promise<void> {
  const virtualization = await lab.exec('h1', ['systemd-detect-virt'], { check: false });
  const isEmulated = virtualization.stdout.trim() === 'qemu';

  console.log('running gnt-ha setup');
  await Promise.all([
    isEmulated ? runSetupPatiently().catch(reportFailedCheck) : runSetup(lab),
    lab.exec('h1', ['/etc/lab/slow-down.sh'], { timeoutMs: 400_000 }),
  ]);

  const queryStatus = () => lab.exec('h1', ['gnt-ha', 'status']);
  const status = await lab.waitFor('a healthy cluster', queryStatus, 60_000, 3_000);
  console.log(status.stdout);
}

/** Repeats setup, as it advises, if a slow monitor has held the lock of the DRBD devices for longer than it waits. */
async function runSetupPatiently(attempts = 3): Promise<void> {
  try {
    await runSetup(lab);
  } catch (error) {
    const wasLocked = error instanceof CommandFailed && error.message.includes('another process still works');
    if (!wasLocked || attempts === 1) throw error;
    await runSetupPatiently(attempts - 1);
  }
}

/**
 * Prints the output of a setup that has failed only in its final `gnt-ha check`, and rethrows any other error.
 * The check allows a node a few seconds to answer, which emulated machines exceed just after their setup.
 */
function reportFailedCheck(error: unknown): void {
  const hasDoneAllSteps =
    error instanceof CommandFailed &&
    error.result.stdout.includes('Done with all steps, but the check failed');
  if (!hasDoneAllSteps) {
    throw error;
  }

  console.log(`${error.message}\nwaiting for the cluster to become healthy`);
}

/** The last machine takes the BMCs and all files with it. */
async function destroyed(storage: string): Promise<void> {
  if (lab.hosts.some((host) => findMachine(host) !== undefined)) return;
  await endHolder(lab);
  rmSync(UPLOAD, { recursive: true, force: true });
  try {
    rmSync(storage, { recursive: true, force: true });
  } catch {
    console.error(`Disks of instances are left, because they belong to qemu. Run: sudo rm -r ${storage}`);
  }
}

const [event, first = '', second = ''] = process.argv.slice(2);
try {
  if (event === 'prepare') {
    await prepare(Number(first), second);
  } else if (event === 'started') {
    await started(first, second);
  } else if (event === 'destroyed') {
    await destroyed(first);
  } else {
    throw new Error('only the Vagrantfile runs this program');
  }
} catch (error) {
  console.error(`lab: ${error instanceof Error ? error.message : String(error)}`);
  process.exitCode = 1;
}
