// The demo in namespaces: the README's `gnt-ha setup`, real guests that write, and two power cuts.

import { join } from 'node:path';
import { configureBySetup } from '../configure.ts';
import {
  addGuests,
  type GuestClient,
  isNothingLost,
  listenToGuests,
  type NewGuest,
  type Verdict,
} from '../guests/guests.ts';
import { findHolder } from '../holder/client.ts';
import { listInstances } from '../instances.ts';
import { closeLab, type Lab, labAt, NotYet, openLab } from '../lab.ts';
import { agentsLayer, guestLayer, packageLayer, storageLayer } from '../layer/build.ts';
import { findBlockStorageObstacle } from '../needs.ts';
import { hostNames } from '../network.ts';
import { projectDir } from '../paths.ts';
import { snapshotLayers } from '../snapshot.ts';
import { waitForAheadRecords, waitForGuards } from '../storage/records.ts';
import { waitForDrbd } from '../storage/storage.ts';
import { waitForOffline } from '../timeline.ts';
import type { DemoOutput, DemoTimes, FailureTimes } from './figures.ts';
import { buildPackage, showCluster, waitForSameConfiguration, waitForStart } from './steps.ts';

/**
 * The guests on shared storage. shop fails over to the empty h2, where the second failure must not disturb
 * it.
 */
const GUESTS: readonly NewGuest[] = [
  { name: 'mail', host: 'h1' },
  { name: 'shop', host: 'h3' },
];

/** The guest on DRBD. It fails over twice, so that each failure hits both kinds of storage. */
const GUESTS_ON_DRBD: readonly NewGuest[] = [{ name: 'db', host: 'h3', secondary: 'h1' }];

interface GuestDemoResult extends DemoTimes {
  readonly verdict: Verdict;
}

/** Builds the layers that are missing from the cache, with more parallelism than `openLab`. */
export async function prepareGuestDemo(output: DemoOutput): Promise<void> {
  const report = async <T>(work: Promise<T>, line: string): Promise<T> => {
    const result = await work;
    output.step(line);
    return result;
  };

  output.step('preparing the hosts. The first time this takes some minutes');
  const debian = report(packageLayer(), "ready: Debian's Ganeti, Pacemaker and corosync");
  const installPackage = async () => {
    const deb = await buildPackage();
    await agentsLayer(await debian, deb);
  };

  await Promise.all([
    report(installPackage(), 'ready: the package of ganeti-ha'),
    report(debian.then(guestLayer), 'ready: QEMU and a tiny Linux guest'),
    report(debian.then(storageLayer), 'ready: a kernel with LVM and DRBD'),
    report(
      debian.then((base) => snapshotLayers(base, hostNames(3))),
      'ready: the disks of a Ganeti cluster',
    ),
  ]);
}

/** Runs the demo with real guests. The lab is removed at the end, even after a failure. */
export async function runGuestDemo(output: DemoOutput): Promise<GuestDemoResult> {
  const dir = process.env.LAB_DIR ?? join(projectDir, '.lab', 'demo');
  await removeOldDisks(labAt(dir));

  output.step('h1, h2 and h3 boot. h1 is the Ganeti master');
  const lack = findBlockStorageObstacle();
  if (lack !== undefined) output.step(`the guest on DRBD is skipped: ${lack}`);
  const lab = await openLab({
    hosts: 3,
    realGuests: true,
    blockStorage: lack === undefined,
    dir,
    tied: true,
  });

  try {
    await configureAndAddGuests(lab, output);
    return await cutPowerTwice(lab, output);
  } finally {
    await closeLab(lab);
    output.quote('The cluster is removed.');
  }
}

/** Removes the disks of an interrupted demo, so that the new lab does not boot from them. */
async function removeOldDisks(lab: Lab): Promise<void> {
  if (findHolder(lab.paths) !== undefined) {
    throw new Error(`a lab is up in ${lab.paths.dir}. Run: LAB_DIR=${lab.paths.dir} npm run lab -- down`);
  }
  await closeLab(lab);
}

function listGuests(lab: Lab): readonly NewGuest[] {
  return [...GUESTS, ...(lab.hasBlockStorage ? GUESTS_ON_DRBD : [])];
}

async function configureAndAddGuests(lab: Lab, output: DemoOutput): Promise<void> {
  output.step('on h1: gnt-ha setup --fence ipmilan --bmc ... --autorepair failover');
  await Promise.all([
    configureBySetup(lab).then(() => output.step('setup is done: the cluster is highly available')),
    addGuests(lab, listGuests(lab)).then(() =>
      output.step('the guests have booted. Each stores and acknowledges four records a second'),
    ),
  ]);
  await showCluster(lab, 'h1', output);
}

async function cutPowerTwice(lab: Lab, output: DemoOutput): Promise<GuestDemoResult> {
  const client = listenToGuests(lab);
  const hearAll = () => Promise.all(listGuests(lab).map(({ name }) => client.waitUntilHeard(name)));

  try {
    await hearAll();
    const plain = await cutPower(lab, 'h3', client, output);

    output.step('h3 boots again, and an administrator runs: gnt-ha readmit h3');
    await bootAndReadmit(lab, 'h3');

    const master = await cutPower(lab, 'h1', client, output);
    await showCluster(lab, master.masterHost ?? 'h2', output);

    await hearAll();
    const verdict = client.verdict();
    if (!isNothingLost(verdict)) output.step(`the evidence is in ${await lab.collectEvidence('demo')}`);
    return { plain, master, verdict };
  } finally {
    client.close();
  }
}

async function cutPower(
  lab: Lab,
  victim: string,
  client: GuestClient,
  output: DemoOutput,
): Promise<FailureTimes> {
  const names = [...(await listInstances(lab, 'h1')).values()]
    .filter(({ host }) => host === victim)
    .map(({ name }) => name);

  const killed = Date.now() / 1000;
  await lab.kill(victim);
  output.step(`${victim} loses its power, and with it ${names.join(' and ')}`);

  const followHost = async () => {
    const times = await waitForOffline(lab, victim, killed, 120_000);
    const newMaster = times.masterHost === undefined ? '' : `. ${times.masterHost} is the new master`;
    output.step(`${victim} is fenced, and marked offline in Ganeti${newMaster}`);
    return times;
  };

  const followGuest = async (name: string) => {
    const host = await client.waitUntilHeard(name, { timeoutMs: 180_000 });
    const heard = Date.now() / 1000;
    output.step(`${name} has booted on ${host}, and acknowledges records again`);
    const isOnDrbd = GUESTS_ON_DRBD.some((guest) => guest.name === name);
    return { isOnDrbd, heard, started: (await waitForStart(lab, name, victim, killed)).at };
  };

  const [times, guests] = await Promise.all([followHost(), Promise.all(names.map(followGuest))]);
  return {
    ...times,
    killed,
    started: Math.max(...guests.map(({ started }) => started)),
    heard: Math.max(...guests.filter(({ isOnDrbd }) => !isOnDrbd).map(({ heard }) => heard)),
    heardOnDrbd: guests.find(({ isOnDrbd }) => isOnDrbd)?.heard,
  };
}

async function bootAndReadmit(lab: Lab, host: string): Promise<void> {
  await lab.boot(host);

  // The command is refused until all daemons of the node run.
  const readmit = async (): Promise<true | NotYet> => {
    const { code, stderr } = await lab.exec('h1', ['gnt-ha', 'readmit', host], {
      check: false,
      timeoutMs: 120_000,
    });
    return code === 0 || new NotYet(stderr);
  };
  await lab.waitFor(`${host} set online`, readmit, 120_000, 1_000);
  await waitForSameConfiguration(lab);

  if (!lab.hasBlockStorage) return;
  await waitForDrbd(lab, host, /ds:UpToDate\/UpToDate/, 120_000);
  await Promise.all([waitForAheadRecords(lab, []), waitForGuards(lab)]);
}
