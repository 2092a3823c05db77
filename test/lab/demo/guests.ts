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
import { agentsLayer, guestLayer, type Layer, packageLayer, storageLayer } from '../layer/build.ts';
import { findBlockStorageObstacle } from '../needs.ts';
import { hostNames } from '../network.ts';
import { projectDir } from '../paths.ts';
import { snapshotLayers } from '../snapshot.ts';
import { waitForAheadRecords, waitUntilListed } from '../storage/records.ts';
import { waitForDrbd } from '../storage/storage.ts';
import { waitForOffline } from '../timeline.ts';
import type { DemoResult, FailureTimes } from './figures.ts';
import type { DemoOutput, Wait } from './output.ts';
import { buildPackage, showCluster, waitForReport, waitForSameConfiguration, waitForStart } from './steps.ts';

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

const WAITS = {
  debian: "the download of Debian's Ganeti and Pacemaker",
  package: 'the build of ganeti-ha',
  guests: 'the download of QEMU',
  storage: 'the download of LVM and DRBD',
  disks: 'a Ganeti cluster to form',
  boot: 'the hosts to boot',
  setup: 'gnt-ha setup',
  guestsBoot: 'the guests to boot',
  plainFailover: 'the failover of the guests of h3',
  readmission: 'h3 to boot and to be readmitted',
  masterFailover: 'a new master, and the failover of the guests of h1',
  report: 'gnt-ha report',
  removal: 'the removal of the cluster',
} as const;

interface GuestDemo {
  readonly output: DemoOutput;
  readonly wait: Wait<keyof typeof WAITS>;
}

interface GuestDemoResult extends DemoResult {
  readonly verdict: Verdict;
}

/** Runs the demo with real guests. The lab is removed at the end, even after a failure. */
export async function runGuestDemo(output: DemoOutput): Promise<GuestDemoResult> {
  const wait = output.planWaits(WAITS);
  const demo = { output, wait };
  await buildLayers(demo);

  const dir = process.env.LAB_DIR ?? join(projectDir, '.lab', 'demo');
  await removeOldDisks(labAt(dir));

  output.step('h1, h2 and h3 boot. h1 is the Ganeti master');
  const lack = findBlockStorageObstacle();
  if (lack !== undefined) output.step(`the guest on DRBD is skipped: ${lack}`);
  const options = { hosts: 3, realGuests: true, blockStorage: lack === undefined, dir, tied: true };
  const lab = await wait('boot', openLab(options));

  try {
    await configureAndAddGuests(lab, demo);
    return await cutPowerTwice(lab, demo);
  } finally {
    await wait('removal', closeLab(lab));
    output.quote('The cluster is removed.');
  }
}

/** Builds the layers that are missing from the cache, with more parallelism than `openLab`. */
async function buildLayers({ output, wait }: GuestDemo): Promise<void> {
  const build = async <T>(name: keyof typeof WAITS, work: Promise<T>, product: string): Promise<T> => {
    const result = await wait(name, work);
    output.step(`ready: ${product}`);
    return result;
  };

  output.step('preparing the hosts. The first time this takes some minutes');
  const debian = build('debian', packageLayer(), "Debian's Ganeti, Pacemaker and Corosync");
  const deb = build('package', buildPackage(), 'the package of ganeti-ha');

  const formCluster = async (base: Layer): Promise<void> => {
    await Promise.all([snapshotLayers(base, hostNames(3)), deb.then((file) => agentsLayer(base, file))]);
  };
  const buildAbove = (base: Layer) =>
    Promise.all([
      build('guests', guestLayer(base), 'QEMU and a tiny Linux guest'),
      build('storage', storageLayer(base), 'a kernel with LVM and DRBD'),
      build('disks', formCluster(base), 'the disks of a Ganeti cluster'),
    ]);

  await Promise.all([deb, debian.then(buildAbove)]);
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

async function configureAndAddGuests(lab: Lab, { output, wait }: GuestDemo): Promise<void> {
  output.step('on h1: gnt-ha setup --fence ipmilan --bmc ... --autorepair failover');
  await Promise.all([
    wait('setup', configureBySetup(lab)).then(() =>
      output.step('setup is done: the cluster is highly available'),
    ),
    wait('guestsBoot', addGuests(lab, listGuests(lab))).then(() =>
      output.step('the guests have booted. Each stores and acknowledges four records a second'),
    ),
  ]);
  await showCluster(lab, 'h1', output);
}

async function cutPowerTwice(lab: Lab, { output, wait }: GuestDemo): Promise<GuestDemoResult> {
  const client = listenToGuests(lab);
  const hearAll = () => Promise.all(listGuests(lab).map(({ name }) => client.waitUntilHeard(name)));

  try {
    await hearAll();
    const plain = await wait('plainFailover', cutPower(lab, 'h3', client, output));

    output.step('h3 boots again, and an administrator runs: gnt-ha readmit h3');
    await wait('readmission', bootAndReadmit(lab, 'h3'));

    const master = await wait('masterFailover', cutPower(lab, 'h1', client, output));
    const newMaster = master.masterHost ?? 'h2';
    await showCluster(lab, newMaster, output);
    const report = await wait('report', waitForReport(lab, newMaster, 'h1'));

    await hearAll();
    const verdict = client.verdict();
    if (!isNothingLost(verdict)) output.step(`the evidence is in ${await lab.collectEvidence('demo')}`);
    return { plain, master, report, verdict };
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
  await Promise.all([waitForAheadRecords(lab, []), waitUntilListed(lab)]);
}
