// `npm run bench -- handler`: how long DRBD waits for its fence-peer handler, with one disk and with 40 at once.

import { join } from 'node:path';
import { makePackage } from '../../packaging/deb/package.ts';
import { configureBySetup } from '../lab/configure.ts';
import { closeLab, type Lab, openLab } from '../lab/lab.ts';
import { hostAddress } from '../lab/network.ts';
import { labPaths } from '../lab/paths.ts';
import { waitForAheadRecords } from '../lab/storage/records.ts';
import { formatMedian, median } from './measure.ts';

const CASES = [
  { disks: 1, budgetSeconds: 1 },
  { disks: 40, budgetSeconds: 5 },
] as const;

const ROUNDS = 5;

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
    let isWithin = true;
    console.log(`from the first call of the handler to its last answer: median (range) of ${ROUNDS} runs`);
    for (const { disks, budgetSeconds } of CASES) {
      const runs: Run[] = [];
      while (runs.length < ROUNDS) runs.push(await measure(lab, disks));
      const seconds = runs.map((run) => run.seconds);
      const processes = formatMedian(runs.map((run) => run.processes));
      console.log(
        `${disks} at once: ${formatMedian(seconds)} s, budget ${budgetSeconds}; ${processes} processes of ganeti-ha`,
      );
      isWithin &&= median(seconds) <= budgetSeconds;
    }
    return isWithin ? 0 : 1;
  } finally {
    await closeLab(lab);
  }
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
  const steps = [
    'lvcreate -q -Zn -L 4m -n bench$n.disk0_data xenvg',
    `drbdmeta --force $n v08 ${volume} internal create-md`,
    'drbdsetup new-resource resource$n && drbdsetup new-minor resource$n $n 0',
    `drbdsetup attach $n ${volume} ${volume} internal --fencing=resource-and-stonith`,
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
async function measure(lab: Lab, disks: number): Promise<Run> {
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
