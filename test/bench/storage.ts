// `npm run bench -- storage [ceph|nfs4] [RUNS]`: how long a failover takes on real Ceph and NFS, how much of
// that time is not the storage's, and what it saves to tell Ceph of the fencing.

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { configureBySetup } from '../lab/configure.ts';
import { addGuests, assertNothingLost, listenToGuests, type NewGuest } from '../lab/guests/guests.ts';
import { closeLab, type Lab, openLab } from '../lab/lab.ts';
import { preparePackage } from '../lab/package.ts';
import { readJobs, toSeconds } from '../lab/queue.ts';
import { waitUntilClientsListed } from '../lab/storage/ceph/ceph.ts';
import { failoverTimes } from '../lab/timeline.ts';
import { formatMedian, median } from './measure.ts';

type Storage = 'ceph' | 'nfs4';

/** One way to run a failover. */
interface Variant {
  readonly storage: Storage;
  readonly title: string;
  /** Whether the hosts lack the program that tells Ceph of a fencing. */
  readonly lacksShortcut?: true;
}

const CEPH: Variant = { storage: 'ceph', title: 'Ceph, with a monitor and an OSD on the failed node' };

const CEPH_ALONE: Variant = { storage: 'ceph', title: 'The same, if Ceph is not told', lacksShortcut: true };

const VARIANTS: readonly Variant[] = [
  CEPH,
  CEPH_ALONE,
  { storage: 'nfs4', title: 'NFSv4, with a lease of 90 s' },
];

/** The guests of the failed node. On Ceph the wait differs between guests, so there are several. */
const GUESTS: Readonly<Record<Storage, readonly NewGuest[]>> = {
  ceph: [
    { name: 'kernel1', host: 'h3' },
    { name: 'kernel2', host: 'h3' },
    { name: 'user1', host: 'h3', access: 'userspace' },
    { name: 'user2', host: 'h3', access: 'userspace' },
  ],
  nfs4: [{ name: 'shop', host: 'h3' }],
};

/** The kernel of the failed node is one client, and each QEMU with userspace access another. */
const CEPH_CLIENTS = 3;

const BYSTANDER: NewGuest = { name: 'side', host: 'h2' };

/** The longest acceptable time from the moment when the storage allows a start until the start begins. */
const MAX_DELAY_SECONDS = 5;

/** The greatest acceptable times with the shortcut, divided by those without it. */
const SHORTCUT_GOALS = { last: 0.6, stall: 0.75 } as const;

const FAILOVER_TIMEOUT_MS = 400_000;

/** The steps of one failover in seconds since the power cut, and how long the guest on a healthy node stalled. */
type Run = Readonly<Record<'fenced' | 'allowed' | 'begun' | 'first' | 'last' | 'stall', number>>;

const ROWS: Readonly<Record<string, (run: Run) => number>> = {
  'power cut -> the node is fenced': ({ fenced }) => fenced,
  'power cut -> the storage allows the start': ({ allowed }) => allowed,
  'power cut -> the first guest writes': ({ first }) => first,
  'power cut -> the last guest writes': ({ last }) => last,
  'the storage allows the start -> it begins': delayOf,
  'a guest on a healthy node stalls': ({ stall }) => stall,
};

/** Returns the exit code, which is 1 if a goal is missed. Throws if a run loses a record. */
export async function benchStorage(args: readonly string[]): Promise<number> {
  const named = VARIANTS.filter(({ storage }) => args.includes(storage));
  const [count = '3', ...surplus] = args.filter((word) => !named.some(({ storage }) => storage === word));
  if (!/^[1-9]\d*$/.test(count) || surplus.length > 0) {
    console.error('usage: npm run bench -- storage [ceph|nfs4] [RUNS]');
    return 2;
  }

  // The variants take turns, so that a change of the machine's speed affects all of them.
  await preparePackage();
  const results = new Map((named.length > 0 ? named : VARIANTS).map((variant) => [variant, [] as Run[]]));
  for (let round = 0; round < Number(count); round++) {
    for (const [variant, runs] of results) runs.push(await measureInNewLab(variant));
  }

  for (const [{ title }, runs] of results) {
    console.log(`\n${title}, in seconds: median and range of ${count} runs`);
    for (const [row, secondsOf] of Object.entries(ROWS)) {
      console.log(`  ${row.padEnd(44)}${formatMedian(runs.map(secondsOf))}`);
    }
  }

  const longest = Math.max(...[...results.values()].flat().map(delayOf));
  console.log(
    `\nthe longest delay of a start was ${longest.toFixed(1)} s; the limit is ${MAX_DELAY_SECONDS} s`,
  );
  const isShortcutFast = compareShortcut(results.get(CEPH), results.get(CEPH_ALONE));
  return longest <= MAX_DELAY_SECONDS && isShortcutFast ? 0 : 1;
}

/** Prints what the shortcut saves, if Ceph was measured, and returns whether that meets the goals. */
function compareShortcut(told: readonly Run[] | undefined, alone: readonly Run[] | undefined): boolean {
  if (told === undefined || alone === undefined) return true;

  const verdicts = (['last', 'stall'] as const).map((column) => {
    const ratio = median(told.map((run) => run[column])) / median(alone.map((run) => run[column]));
    const isReached = ratio <= SHORTCUT_GOALS[column];
    console.log(
      `${column}: ${ratio.toFixed(2)} of the time without the shortcut, ${isReached ? '' : 'NOT '}within ${SHORTCUT_GOALS[column]}`,
    );
    return isReached;
  });
  return verdicts.every(Boolean);
}

/** Returns the delay of the start. It is negative if the start began early and waited for the storage. */
function delayOf({ begun, allowed }: Run): number {
  return begun - allowed;
}

/** Measures one failover in a lab of its own, because Ceph waits longer for an OSD that has failed before. */
async function measureInNewLab(variant: Variant): Promise<Run> {
  const dir = mkdtempSync(join(tmpdir(), 'ganeti-ha-storage-'));
  const lab = await openLab({ hosts: 3, storage: variant.storage, watcher: false, dir, tied: true });

  // A run that fails keeps its folder, which has the evidence.
  const run = await prepareAndMeasure(lab, variant).finally(() => closeLab(lab));
  rmSync(dir, { recursive: true, force: true });

  const figures = Object.entries(run).map(([name, seconds]) => `${name} ${seconds.toFixed(1)}`);
  console.log(`${variant.title}: ${figures.join(', ')}`);
  return run;
}

async function prepareAndMeasure(lab: Lab, { storage, lacksShortcut }: Variant): Promise<Run> {
  await configureBySetup(lab);
  await addGuests(lab, [...GUESTS[storage], BYSTANDER]);
  if (storage === 'ceph') await waitUntilClientsListed(lab, 'h3', CEPH_CLIENTS);
  if (lacksShortcut) await lab.exec('h1', ['rm', '/usr/share/ganeti-ha/ceph-shortcut']);

  return await measureFailover(lab, storage);
}

async function measureFailover(lab: Lab, storage: Storage): Promise<Run> {
  const names = GUESTS[storage].map(({ name }) => name);
  const client = listenToGuests(lab);
  const hearAll = () =>
    Promise.all(
      [...names, BYSTANDER.name].map((name) =>
        client.waitUntilHeard(name, { timeoutMs: FAILOVER_TIMEOUT_MS }),
      ),
    );

  try {
    await hearAll();
    const cut = Date.now() / 1000;
    await lab.kill('h3');

    const allowed = await waitForStorage(lab, storage);
    await hearAll();
    const verdict = client.verdict();
    assertNothingLost(verdict);

    const { fenced } = failoverTimes(lab, 'h3', cut);
    const begun = await findBeginningOfStart(lab);
    const written = names.map((name) => verdict.guests.get(name)?.runs[1]?.fromSeconds ?? 0);
    const isComplete = fenced && begun && written.every(Boolean);
    assert.ok(isComplete, `a step is missing: ${JSON.stringify({ fenced, begun, written })}`);

    const stalls = verdict.guests.get(BYSTANDER.name)?.absences.map(({ seconds }) => seconds) ?? [];
    return {
      fenced: fenced - cut,
      allowed: allowed - cut,
      begun: begun - cut,
      first: Math.min(...written) - cut,
      last: Math.max(...written) - cut,
      stall: Math.max(0, ...stalls),
    };
  } finally {
    client.close();
  }
}

/** Waits until the storage itself shows that it would allow the start, and returns that time. */
async function waitForStorage(lab: Lab, storage: Storage): Promise<number> {
  const input = readFileSync(join(import.meta.dirname, 'storage-ready.py'), 'utf8');
  const { stdout } = await lab.exec('h2', ['/usr/bin/python3', '-', storage], {
    input,
    timeoutMs: FAILOVER_TIMEOUT_MS,
  });
  return Number(stdout);
}

/** Returns when Ganeti began to execute the first start that has not failed. */
async function findBeginningOfStart(lab: Lab): Promise<number | undefined> {
  const opcodes = ['OP_INSTANCE_STARTUP', 'OP_INSTANCE_FAILOVER'];
  const jobs = await readJobs(lab, 'h1', ...opcodes);

  const times = jobs
    .flatMap(({ ops }) => ops)
    .filter(({ input, status }) => opcodes.includes(input.OP_ID ?? '') && status !== 'error')
    .flatMap(({ exec_timestamp: began }) => (began === null ? [] : [toSeconds(began)]));
  return times.length === 0 ? undefined : Math.min(...times);
}
