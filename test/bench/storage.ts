// `npm run bench -- storage [ceph|nfs4] [RUNS]`: how long a failover takes on real Ceph and NFS, and how much of
// that time is not the storage's.

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { configureBySetup } from '../lab/configure.ts';
import { addGuests, assertNothingLost, listenToGuests } from '../lab/guests/guests.ts';
import { closeLab, type Lab, openLab } from '../lab/lab.ts';
import { preparePackage } from '../lab/package.ts';
import { readJobs, toSeconds } from '../lab/queue.ts';
import { failoverTimes } from '../lab/timeline.ts';
import { formatMedian } from './measure.ts';

const STORAGES = [
  { name: 'ceph', title: 'Ceph, with a monitor and an OSD on the failed node' },
  { name: 'nfs4', title: 'NFSv4, with a lease of 90 s' },
] as const;

type Storage = (typeof STORAGES)[number]['name'];

/** The longest acceptable time from the moment when the storage allows a start until the start begins. */
const MAX_DELAY_SECONDS = 5;

const FAILOVER_TIMEOUT_MS = 400_000;

/** The steps of one failover, in seconds since the power cut. */
interface Run {
  readonly fenced: number;
  readonly allowed: number;
  readonly begun: number;
  readonly written: number;
}

const ROWS: Readonly<Record<string, (run: Run) => number>> = {
  'power cut -> the node is fenced': ({ fenced }) => fenced,
  'power cut -> the storage allows the start': ({ allowed }) => allowed,
  'power cut -> the guest writes': ({ written }) => written,
  'the storage allows the start -> it begins': delayOf,
};

/** Returns the exit code, which is 1 if a start began too late. Throws if a run loses a record. */
export async function benchStorage(args: readonly string[]): Promise<number> {
  const named = STORAGES.filter(({ name }) => args.includes(name));
  const [count = '3', ...surplus] = args.filter((word) => !named.some(({ name }) => name === word));
  if (!/^[1-9]\d*$/.test(count) || surplus.length > 0) {
    console.error('usage: npm run bench -- storage [ceph|nfs4] [RUNS]');
    return 2;
  }

  await preparePackage();
  const delays: number[] = [];
  for (const { name, title } of named.length > 0 ? named : STORAGES) {
    console.log(`\n${title}, in seconds: median and range of ${count} runs`);
    const runs: Run[] = [];
    while (runs.length < Number(count)) runs.push(await measureInNewLab(name));

    for (const [row, secondsOf] of Object.entries(ROWS)) {
      console.log(`  ${row.padEnd(44)}${formatMedian(runs.map(secondsOf))}`);
    }
    delays.push(...runs.map(delayOf));
  }

  const longest = Math.max(...delays);
  console.log(
    `\nthe longest delay of a start was ${longest.toFixed(1)} s; the limit is ${MAX_DELAY_SECONDS} s`,
  );
  return longest <= MAX_DELAY_SECONDS ? 0 : 1;
}

/** Returns the delay of the start. It is negative if the start began early and waited for the storage. */
function delayOf({ begun, allowed }: Run): number {
  return begun - allowed;
}

/** Measures one failover in a lab of its own, because Ceph waits longer for an OSD that has failed before. */
async function measureInNewLab(storage: Storage): Promise<Run> {
  const dir = mkdtempSync(join(tmpdir(), 'ganeti-ha-storage-'));
  const lab = await openLab({ hosts: 3, storage, watcher: false, dir, tied: true });

  // A run that fails keeps its folder, which has the evidence.
  const run = await measureFailover(lab, storage).finally(() => closeLab(lab));
  rmSync(dir, { recursive: true, force: true });
  return run;
}

async function measureFailover(lab: Lab, storage: Storage): Promise<Run> {
  await configureBySetup(lab);
  await addGuests(lab, [{ name: 'shop', host: 'h3' }]);

  const client = listenToGuests(lab);
  try {
    await client.waitUntilHeard('shop', { on: 'h3' });
    const cut = Date.now() / 1000;
    await lab.kill('h3');

    const allowed = await waitForStorage(lab, storage);
    await client.waitUntilHeard('shop', { timeoutMs: FAILOVER_TIMEOUT_MS });
    const verdict = client.verdict();
    assertNothingLost(verdict);

    const { fenced } = failoverTimes(lab, 'h3', cut);
    const begun = await findBeginningOfStart(lab);
    const written = verdict.guests.get('shop')?.runs[1]?.fromSeconds;
    assert.ok(fenced && begun && written, `a step is missing: ${JSON.stringify({ fenced, begun, written })}`);
    return { fenced: fenced - cut, allowed: allowed - cut, begun: begun - cut, written: written - cut };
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

/** Returns when Ganeti began to execute the start that has not failed. */
async function findBeginningOfStart(lab: Lab): Promise<number | undefined> {
  const opcodes = ['OP_INSTANCE_STARTUP', 'OP_INSTANCE_FAILOVER'];
  const jobs = await readJobs(lab, 'h1', ...opcodes);

  const times = jobs
    .flatMap(({ ops }) => ops)
    .filter(({ input, status }) => opcodes.includes(input.OP_ID ?? '') && status !== 'error')
    .flatMap(({ exec_timestamp: began }) => (began === null ? [] : [toSeconds(began)]));
  return times.length === 0 ? undefined : Math.max(...times);
}
