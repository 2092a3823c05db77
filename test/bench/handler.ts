// `npm run bench -- handler`: how long DRBD waits for its fence-peer handler, with one disk and with 40 at once,
// and how much a list of 1,000 disks adds to that and to a monitor.

import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { makePackage } from '../../packaging/deb/package.ts';
import { planMirrorRecords } from '../../src/drbd/rules/properties.ts';
import { configureBySetup } from '../lab/configure.ts';
import { closeLab, type Lab, openLab } from '../lab/lab.ts';
import { hostAddress } from '../lab/network.ts';
import { labPaths } from '../lab/paths.ts';
import { readList, waitForAheadRecords } from '../lab/storage/records.ts';
import { missed } from './budget.ts';
import { casesOf } from './cases.ts';
import { formatMedian, measure, median, prepare } from './measure.ts';
import { tableOf } from './table.ts';

const BUDGET_SECONDS = { one: 1, many: 5 } as const;

const ROUNDS = 5;

/** The size of a large cluster's list, and how much longer it may hold a write than a list with few disks. */
const LARGE = { disks: 1_000, nodes: 20, factor: 1.5 } as const;

const MAX_DISKS = 40;

const PRIMARY = 'h3';
const SECONDARY = 'h2';

/** Exit code 1 if a median misses its budget. */
export async function benchHandler(): Promise<number> {
  await makePackage();
  const dir = join(labPaths().dir, 'bench-handler');
  const lab = await openLab({ hosts: 3, blockStorage: true, watcher: false, dir, tied: true });
  try {
    await configureBySetup(lab);
    // A drained queue keeps the maintenance daemon from removing the records of disks that Ganeti lacks.
    await lab.exec('h1', ['gnt-cluster', 'queue', 'drain']);
    await Promise.all([PRIMARY, SECONDARY].map((host) => createDevices(lab, host)));
    await reconnect(lab, MAX_DISKS);
    await inKernel(
      lab,
      PRIMARY,
      MAX_DISKS,
      'drbdsetup new-current-uuid $n --clear-bitmap && drbdsetup primary $n',
    );
    console.log(`from the first call of the handler to its last answer: median (range) of ${ROUNDS} runs`);
    const one = await measureCase(lab, 'one disk', 1);
    const many = await measureCase(lab, `${MAX_DISKS} disks at once`, MAX_DISKS);

    await fillList(lab);
    const large = await measureCase(lab, `one disk, with ${LARGE.disks} others in the list`, 1);
    console.log(`the large list makes it ${(large / one).toFixed(2)} times as long`);

    const misses = [
      ...(one <= BUDGET_SECONDS.one ? [] : [`one disk waits for more than ${BUDGET_SECONDS.one} s`]),
      ...(many <= BUDGET_SECONDS.many
        ? []
        : [`${MAX_DISKS} disks wait for more than ${BUDGET_SECONDS.many} s`]),
      ...(large <= one * LARGE.factor ? [] : [`the large list costs more than a factor of ${LARGE.factor}`]),
      ...(await measureQuietMonitor(lab)),
    ];
    for (const miss of misses) console.log(`over the budget: ${miss}`);
    return misses.length === 0 ? 0 : 1;
  } finally {
    await closeLab(lab);
  }
}

/** Prints the times of one case, and returns their median in seconds. */
async function measureCase(lab: Lab, title: string, disks: number): Promise<number> {
  const runs: Run[] = [];
  while (runs.length < ROUNDS) runs.push(await measureRun(lab, disks));

  const seconds = runs.map((run) => run.seconds);
  const processes = formatMedian(runs.map((run) => run.processes));
  console.log(`${title}: ${formatMedian(seconds)} s; ${processes} processes of ganeti-ha`);
  return median(seconds);
}

/** Stores the records of a large cluster's other nodes in the CIB. */
async function fillList(lab: Lab): Promise<void> {
  const nodeName = (index: number): string => `node${index % LARGE.nodes}.rack1.example.com`;
  for (let index = 0; index < LARGE.nodes; index++) {
    const records = Array.from({ length: LARGE.disks / LARGE.nodes }, () => ({
      volume: `${randomUUID()}.disk0_data`,
      primary: nodeName(index),
      secondary: nodeName(index + 1),
      state: 'current',
      seconds: Math.floor(Date.now() / 1_000),
    }));
    for (const [name, value] of planMirrorRecords(nodeName(index), records).set) {
      await lab.exec('h1', ['crm_attribute', '--type', 'crm_config', '--name', name, '--update', value]);
    }
  }
}

/** Prints what a monitor of the primary node costs while nothing changes, and returns the budgets that it misses. */
async function measureQuietMonitor(lab: Lab): Promise<readonly string[]> {
  await waitForAheadRecords(lab, []);
  await prepare(lab, [PRIMARY]);
  const cases = casesOf('h1', PRIMARY, lab.hosts.length).filter(({ host }) => host === PRIMARY);
  const rows = await measure(lab, PRIMARY, cases);

  const { mirrors } = await readList(lab);
  if (mirrors.size < LARGE.disks) throw new Error(`the list has shrunk to ${mirrors.size} disks`);
  for (const line of tableOf(rows)) console.log(line);
  return rows.flatMap((row) => missed(row, rows));
}

/** Runs a shell line for each of the first `disks` minors, which it finds in `$n`. */
async function inKernel(lab: Lab, host: string, disks: number, line: string): Promise<void> {
  const loop = `for n in $(seq 0 ${disks - 1}); do ${line} || exit 1; done`;
  await lab.exec(host, ['lab-storage', 'sh', '-c', loop], { timeoutMs: 300_000 });
}

function formatLink(host: string): string {
  const hosts = host === PRIMARY ? [PRIMARY, SECONDARY] : [SECONDARY, PRIMARY];
  return hosts.map((name) => `ipv4:${hostAddress(name)}:$((12000 + n))`).join(' ');
}

/** The devices are made as Ganeti makes them, but without instances, which would take ten minutes. */
async function createDevices(lab: Lab, host: string): Promise<void> {
  const volume = '/dev/xenvg/bench$n.disk0_data';
  const meta = '/dev/xenvg/bench$n.disk0_meta';
  const steps = [
    'lvcreate -q -Zn -L 4m -n bench$n.disk0_data xenvg',
    'lvcreate -q -Zn -L 4m -n bench$n.disk0_meta xenvg',
    `drbdmeta --force $n v08 ${meta} flex-external create-md`,
    'drbdsetup new-resource resource$n && drbdsetup new-minor resource$n $n 0',
    `drbdsetup attach $n ${volume} ${meta} flexible --fencing=resource-and-stonith`,
  ];
  await inKernel(lab, host, MAX_DISKS, steps.join(' && '));
}

async function reconnect(lab: Lab, disks: number): Promise<void> {
  for (const host of [PRIMARY, SECONDARY]) {
    const connect = `drbdsetup connect resource$n ${formatLink(host)} --protocol C --max-buffers 32`;
    await inKernel(lab, host, disks, `{ ! grep -q "^ *$n: cs:StandAlone" /proc/drbd || ${connect}; }`);
  }
  const count = async () =>
    (await lab.exec(PRIMARY, 'grep -c cs:Connected /proc/drbd', { check: false })).stdout;
  await lab.waitFor('all devices connected', async () => Number(await count()) === MAX_DISKS, 180_000, 1_000);
}

interface Run {
  readonly seconds: number;
  /** Those that have answered a call. */
  readonly processes: number;
}

/** The times are those of the kernel's log, so they include the way from the lab's storage kernel to its host. */
async function measureRun(lab: Lab, disks: number): Promise<Run> {
  await waitForAheadRecords(lab, []);
  const since = `--since=@${(Date.now() / 1000).toFixed(3)}`;
  const cut = `for n in $(seq 0 ${disks - 1}); do drbdsetup disconnect ${formatLink(SECONDARY)} --force & done; wait`;
  await lab.exec(SECONDARY, ['lab-storage', 'sh', '-c', cut]);
  const readTimes = async (): Promise<readonly number[] | undefined> => {
    const { stdout } = await lab.exec(PRIMARY, [
      'journalctl',
      since,
      '-u',
      'lab-storage',
      '-o',
      'short-unix',
    ]);
    const lines = [...stdout.matchAll(/^([\d.]+) .* fence-peer resource\d+( exit code 4 .*)?$/gm)];
    return lines.filter(([, , end]) => end).length === disks
      ? lines.map(([, time]) => Number(time))
      : undefined;
  };
  const times = await lab.waitFor('the answers of the handler', readTimes, 60_000, 3_000);
  const log = await lab.exec(PRIMARY, ['journalctl', since, '-t', 'ganeti-drbd', '--grep', 'goes on'], {
    check: false,
  });
  await reconnect(lab, disks);
  return {
    seconds: Math.max(...times) - Math.min(...times),
    processes: new Set(log.stdout.match(/ganeti-drbd\[\d+\]/g)).size,
  };
}
