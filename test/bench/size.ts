// `npm run bench -- size`: a node with many instances dies. Compares ganeti-ha with Ganeti's plain failovers.

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { configureBySetup } from '../lab/configure.ts';
import { addInstances, listInstances } from '../lab/instances.ts';
import { closeLab, type Lab, type LabOptions, NotYet, openLab } from '../lab/lab.ts';
import { fullName } from '../lab/network.ts';
import { preparePackage } from '../lab/package.ts';
import { listDoubleRuns } from '../lab/running.ts';
import { slowStarts } from '../lab/slow-starts.ts';
import { failoverTimes, readTimeline } from '../lab/timeline.ts';
import { type CpuShares, formatCpuShares, readCpuShares } from './cpu-shares.ts';
import { formatMedian, median } from './measure.ts';
import { fillWithInstances } from './size-cluster.ts';

const MASTER = 'h1';
const CANDIDATE = 'h2';
const VICTIM = 'h3';

interface Cluster {
  readonly title: string;
  readonly lab: Pick<LabOptions, 'hosts' | 'blockStorage'>;
  fill(lab: Lab): Promise<void>;
  /** Ours divided by plain. */
  readonly goals: Partial<Recovery>;
}

const onVictim = (length: number, template: 'drbd' | 'sharedfile') =>
  Array.from({ length }, (_, index) => ({
    name: `web${index + 1}`,
    template,
    host: VICTIM,
    ...(template === 'drbd' && { secondary: index % 2 === 0 ? MASTER : CANDIDATE }),
  }));

const CLUSTERS: Readonly<Record<string, Cluster>> = {
  one: {
    title: '1 instance on shared storage, 3 nodes',
    lab: { hosts: 3 },
    fill: (lab) => addInstances(lab, onVictim(1, 'sharedfile')),
    goals: {},
  },
  five: {
    title: '5 instances on shared storage, 3 nodes',
    lab: { hosts: 3 },
    fill: (lab) => addInstances(lab, onVictim(5, 'sharedfile')),
    goals: { last: 1 },
  },
  shared: {
    title: '40 of 240 instances on shared storage, 6 nodes',
    lab: { hosts: 6 },
    fill: (lab) => fillWithInstances(lab, 240),
    goals: { last: 0.65, copies: 1.3 },
  },
  drbd: {
    title: '20 instances on DRBD, 3 nodes',
    lab: { hosts: 3, blockStorage: true },
    fill: (lab) => addInstances(lab, onVictim(20, 'drbd')),
    goals: { last: 1 },
  },
  'slow-starts': {
    title: '20 instances on shared storage whose start takes 5 s, 3 nodes',
    lab: { hosts: 3 },
    fill: (lab) => addInstances(lab, onVictim(20, 'sharedfile')).then(() => slowStarts(lab, 5)),
    goals: { last: 0.53 },
  },
};

/** Seconds from the offline mark until instances run, and the copies of jobs and configuration that one candidate got. */
type Recovery = Readonly<Record<(typeof COLUMNS)[number], number>>;

const COLUMNS = ['first', 'median', 'last', 'copies'] as const;

/** Times in seconds since the epoch. */
interface Failure {
  readonly cut: number;
  /** Just before the cut. */
  readonly cpu: CpuShares;
  /**
   * The offline mark is the end of its job, as in `gnt-ha report`. Only then `gnt-node modify` returns, and a person can go
   * on. Call this after the recovery, because it takes CPU time.
   */
  readMark(): Promise<number>;
}

const IS_ON_ONE_CORE = process.env.ONE_CORE === '1';

const WAYS = { 'ganeti-ha': failWithProduct, plain: failByHand } as const;

/**
 * `npm run bench -- size [CLUSTER|all [ROUNDS]]`. With `ONE_CORE=1`, each lab has one core from the power cut on, and
 * ganeti-ha only has to be no slower. Exit code 1 if a goal is missed.
 */
export async function benchSize(which = 'all', roundsText = '3'): Promise<number> {
  const chosen = Object.entries(CLUSTERS).filter(([name]) => which === 'all' || which === name);
  if (chosen.length === 0 || !/^[1-9]\d*$/.test(roundsText)) {
    console.error(`usage: npm run bench -- size [all|${Object.keys(CLUSTERS).join('|')} [ROUNDS]]`);
    return 2;
  }
  await preparePackage();
  let isReached = true;
  for (const [, cluster] of chosen) {
    console.log(`\n${cluster.title}`);
    const ours: Recovery[] = [];
    const plain: Recovery[] = [];
    while (ours.length < Number(roundsText)) {
      ours.push(await recover(cluster, 'ganeti-ha'));
      plain.push(await recover(cluster, 'plain'));
    }
    isReached = compare(cluster, ours, plain) && isReached;
  }
  return isReached ? 0 : 1;
}

function compare({ goals }: Cluster, ours: readonly Recovery[], plain: readonly Recovery[]): boolean {
  const listValues = (runs: readonly Recovery[], column: keyof Recovery) => runs.map((run) => run[column]);
  const formatRow = (runs: readonly Recovery[]): string =>
    COLUMNS.map((column) => formatMedian(listValues(runs, column))).join(' | ');
  console.log(`| seconds from the offline mark, ${ours.length} runs | ${COLUMNS.join(' | ')} |`);
  console.log(`| ganeti-ha | ${formatRow(ours)} |\n| plain failovers | ${formatRow(plain)} |`);
  const results = COLUMNS.map((column) => {
    const goal = IS_ON_ONE_CORE && column === 'last' ? 1 : goals[column];
    if (goal === undefined) return true;
    const ratio = median(listValues(ours, column)) / median(listValues(plain, column));
    console.log(`${column}: ${ratio.toFixed(2)} of plain, ${ratio <= goal ? '' : 'NOT '}within ${goal}`);
    return ratio <= goal;
  });
  return results.every(Boolean);
}

/** Each run has a new cluster. Throws if an instance runs twice. */
async function recover(cluster: Cluster, way: keyof typeof WAYS): Promise<Recovery> {
  const dir = mkdtempSync(join(tmpdir(), 'ganeti-ha-size-'));
  const lab = await openLab({ ...cluster.lab, dir, tied: true });
  try {
    await cluster.fill(lab);
    const hit = [...(await listInstances(lab)).values()].filter(({ host }) => host === VICTIM);
    const names = hit.map(({ name }) => fullName(name));
    const { cut, cpu, readMark } = await WAYS[way](lab, names);
    const starts = await lab.waitFor('all instances', () => listStarts(lab, names, cut), 900_000, 3_000);
    console.log(`  seconds of CPU: ${formatCpuShares(cpu, await readCpuShares(lab, listSurvivors(lab)))}`);
    const twice = listDoubleRuns(lab, cut);
    if (twice.length > 0) throw new Error(`instances ran twice: ${twice.join(', ')}`);
    const marked = await readMark();
    const seconds = starts.map((at) => at - marked).sort((left, right) => left - right);
    console.log(`  instances ran after: ${seconds.map(Math.round).join(' ')}`);
    const copies = await countCopies(lab, cut, Math.max(...starts));
    const run = { first: Math.min(...seconds), median: median(seconds), last: Math.max(...seconds), copies };
    console.log(`  ${way}: ${COLUMNS.map((column) => `${column} ${run[column].toFixed(1)}`).join(', ')}`);
    return run;
  } finally {
    await closeLab(lab);
    rmSync(dir, { recursive: true, force: true });
  }
}

/** After a setup the daemon checks the whole cluster once. */
const SETTLE_MS = 15_000;

function listSurvivors({ hosts }: Lab): readonly string[] {
  return hosts.filter((host) => host !== VICTIM);
}

/** Cuts the power of the victim. */
async function cutPower(lab: Lab, way: string, settleMs: number): Promise<Omit<Failure, 'readMark'>> {
  console.log(`  ${way}: the cluster is ready`);
  await sleep(settleMs);
  // The second round finds the children that were born during the first.
  const confine =
    'for round in 1 2; do cd /proc; for pid in [0-9]*; do taskset -apc 0 $pid; done; done; true';
  if (IS_ON_ONE_CORE) await Promise.all(lab.hosts.map((host) => lab.exec(host, confine)));
  const cpu = await readCpuShares(lab, listSurvivors(lab));
  const cut = Date.now() / 1_000;
  await lab.kill(VICTIM);
  return { cut, cpu };
}

async function failWithProduct(lab: Lab): Promise<Failure> {
  await configureBySetup(lab);
  const { cut, cpu } = await cutPower(lab, 'ganeti-ha', SETTLE_MS);
  const isListed = (): boolean => failoverTimes(lab, VICTIM, cut).marked !== undefined;
  await lab.waitFor('the offline mark', isListed, 120_000, 2_000);
  const readMark = async (): Promise<number> => {
    const marked = Number((await lab.exec(MASTER, ['python3', '-'], { input: PRINT_OFFLINE_END })).stdout);
    const { fenced = Number.NaN, marked: listed = Number.NaN } = failoverTimes(lab, VICTIM, cut);
    const times = Object.entries({ fenced, 'offline in ssconf': listed, 'offline job ended': marked });
    console.log(
      `  from the power cut: ${times.map(([what, at]) => `${what} ${(at - cut).toFixed(1)}`).join(', ')}`,
    );
    return marked;
  };
  return { cut, cpu, readMark };
}

const PRINT_OFFLINE_END = `
import sys
sys.path.insert(0, '/usr/share/ganeti/default')
from ganeti import runtime
jobs = runtime.GetClient().QueryJobs(None, ['ops', 'end_ts'])
print(max(end[0] + end[1] / 1e6 for ops, end in jobs if ops[0].get('offline')))
`;

/** About as long as ganeti-ha needs from the power cut to the offline mark. DRBD notices the death only after that. */
const CUT_TO_MARK_MS = 12_000;

/** One job for each instance. Naming the targets is faster than Ganeti's allocator. */
const SUBMIT_FAILOVERS = `
import sys, time
sys.path.insert(0, '/usr/share/ganeti/default')
from ganeti import opcodes, runtime
luxid = runtime.GetClient()
nodes = [name for name, offline in luxid.QueryNodes([], ['name', 'offline'], False) if not offline]
rows = luxid.QueryInstances(sys.argv[1:], ['name', 'disk_template'], False)
to = lambda index, template: {} if template == 'drbd' else {'target_node': nodes[index % len(nodes)]}
jobs = [[opcodes.OpInstanceFailover(instance_name=row[0], **to(index, row[1]))] for index, row in enumerate(rows)]
print(time.time())
luxid.SubmitManyJobs(jobs)
`;

/** ganeti-ha is not set up. The node is marked before it dies, because Ganeti alone would wait a minute for it. */
async function failByHand(lab: Lab, names: readonly string[]): Promise<Failure> {
  const offline = ['gnt-node', 'modify', '--force', '--auto-promote', '--offline=yes', VICTIM];
  await lab.exec(MASTER, offline, { timeoutMs: 120_000 });
  const { cut, cpu } = await cutPower(lab, 'plain', 0);
  await sleep(CUT_TO_MARK_MS);
  const options = { input: SUBMIT_FAILOVERS, timeoutMs: 120_000 };
  const marked = Number((await lab.exec(MASTER, ['python3', '-', ...names], options)).stdout);
  return { cut, cpu, readMark: async () => marked };
}

/** Returns when each instance first ran on another host, in seconds since the epoch. */
function listStarts(lab: Lab, names: readonly string[], cut: number): readonly number[] | NotYet {
  const events = readTimeline(lab).filter(
    ({ t, host, event }) => t >= cut && host !== VICTIM && event === 'instances',
  );
  const starts = names.flatMap((name) => events.find(({ value }) => value?.includes(name))?.t ?? []);
  return starts.length === names.length ? starts : new NotYet(`${starts.length} of ${names.length}`);
}

async function countCopies(lab: Lab, fromSeconds: number, toSeconds: number): Promise<number> {
  const search = ['grep', '-E', 'POST /(jobqueue_update|upload_file)', '/var/log/ganeti/node-daemon.log'];
  const lines = (await lab.exec(CANDIDATE, search)).stdout.split('\n');
  // Each line begins like `2026-01-31 23:59:59,999`, in UTC.
  const times = lines.map((line) => Date.parse(`${line.slice(0, 23).replace(',', '.')}Z`) / 1_000);
  return times.filter((at) => at >= fromSeconds && at <= toSeconds).length;
}
