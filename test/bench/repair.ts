// The benchmark of repair plans for a large cluster, compared with the real harep.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { makePackage } from '../../packaging/deb/package.ts';
import { plainEnvironment } from '../lab/command.ts';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { findNamespaceObstacle } from '../lab/needs.ts';
import { median } from './measure.ts';
import { type RepairWorld, worldThatLost } from './repair-world.ts';

/**
 * `npm run bench -- repair`: measures how long the repair plan for a failed node takes, with 500 nodes and 10,000
 * instances. Prints `harep --dry-run` on the same simulated cluster beside it. Exit code 1 if a budget is missed twice in
 * a row.
 */
const NODES = 500;
const INSTANCES = 10_000;
const ROUNDS = 7;
/**
 * harep asks only luxid. Our plan also asks each node where the instances run, and these TLS connections are most of its
 * cost. One process answers for all nodes here, so the wall time says little. The CPU time is about twice what a machine
 * with two cores has needed.
 */
const BUDGET = { cpuMs: 6_000, rssMiB: 450 } as const;
const PROJECT = join(import.meta.dirname, '../..');

interface Figures {
  readonly wallMs: number;
  readonly cpuMs: number;
  readonly rssMiB: number;
}

interface Run extends Figures {
  readonly code: number;
  readonly said: string;
}

export async function benchRepair(): Promise<number> {
  const lack = findNamespaceObstacle();
  if (lack !== undefined) {
    console.error(`bench: nothing was measured, because harep cannot run in its overlay: ${lack}`);
    return 1;
  }
  await makePackage();
  // Large worlds of one process have the same addresses, so one ends before the next begins.
  const small = await worldThatLost(NODES, INSTANCES / 10);
  const fewer = await callsOfOnePlan(small).finally(small.close);
  const large = await worldThatLost(NODES, INSTANCES);
  try {
    let problems: readonly string[] = [];
    for (const attempt of ['first', 'second'] as const) {
      problems = await measureAndCheck(large, fewer);
      if (problems.length === 0) break;
      console.log(`\nover the budget at the ${attempt} try:`);
      for (const problem of problems) console.log(`  ${problem}`);
    }
    const words = `${BUDGET.cpuMs} ms of CPU, ${BUDGET.rssMiB} MiB, and as many LUXI calls however many are healthy`;
    console.log(`\n${problems.length === 0 ? 'within' : 'NOT within'} the budget: ${words}`);
    return problems.length === 0 ? 0 : 1;
  } finally {
    await large.close();
  }
}

async function measureAndCheck(large: RepairWorld, fewer: readonly string[]): Promise<readonly string[]> {
  const [ours, harep] = await measure(large);
  const calls = await callsOfOnePlan(large);
  console.log(`\none node of ${NODES} lost, ${INSTANCES} instances: median of ${ROUNDS}`);
  console.log(line('gnt-ha repair --dry-run', ours));
  console.log(line('harep --dry-run', harep));
  console.log(`  LUXI calls: ${calls.length}; with ${INSTANCES / 10} instances: ${fewer.length}`);
  const problems: string[] = [];
  if (!(ours.cpuMs <= BUDGET.cpuMs)) problems.push(`${ours.cpuMs.toFixed(0)} ms of CPU for the plan`);
  if (!(ours.rssMiB <= BUDGET.rssMiB)) problems.push(`${ours.rssMiB.toFixed(0)} MiB resident at the most`);
  if (calls.length !== fewer.length || calls.length === 0) {
    problems.push(`LUXI calls: ${calls.join(' ')}, and with fewer instances: ${fewer.join(' ')}`);
  }
  return problems;
}

function line(title: string, { wallMs, cpuMs, rssMiB }: Figures): string {
  return `  ${title.padEnd(26)}${wallMs.toFixed(0).padStart(6)} ms wall ${cpuMs.toFixed(0).padStart(6)} ms CPU ${rssMiB.toFixed(0).padStart(5)} MiB`;
}

/** Measures both programs in turns, in the same temporary root. */
async function measure({ world, luxid }: RepairWorld): Promise<readonly [Figures, Figures]> {
  const env = { ...plainEnvironment, GANETI_HA_ROOT: world.root };
  const cases = [
    { argv: [join(PROJECT, 'build/root/usr/sbin/gnt-ha'), 'repair', '--dry-run'], env },
    { argv: ['harep', `-L${luxid.socket}`, '--dry-run'], env },
  ];
  const answer = await runMeter({ cases, rounds: ROUNDS }, world.root);
  const [ours = [], harep = []] = answer;
  for (const [title, runs] of [
    ['gnt-ha repair', ours],
    ['harep', harep],
  ] as const) {
    const wrong = runs.find(({ code, said }) => code !== 0 || !said.includes('lost0.lab.test'));
    if (wrong !== undefined) {
      throw new Error(`${title}: exit code ${wrong.code}; it said: ${wrong.said.slice(-1500)}`);
    }
  }
  return [figuresOf(ours), figuresOf(harep)];
}

async function runMeter(job: unknown, root: string): Promise<readonly (readonly Run[])[]> {
  const { stdout } = await runInLayer(
    ['python3', '-IS', '-c', readFileSync(join(import.meta.dirname, 'once.py'), 'utf8')],
    {
      agents: false,
      // This process provides the ConfD of the candidates, on the network.
      network: true,
      input: JSON.stringify(job),
      binds: [
        { source: root, target: root, readOnly: false },
        { source: PROJECT, target: PROJECT },
      ],
      timeoutMs: 300_000,
    },
  );
  return JSON.parse(stdout) as readonly (readonly Run[])[];
}

function figuresOf(runs: readonly Run[]): Figures {
  return {
    wallMs: median(runs.map(({ wallMs }) => wallMs)),
    cpuMs: median(runs.map(({ cpuMs }) => cpuMs)),
    rssMiB: Math.max(...runs.map(({ rssMiB }) => rssMiB)),
  };
}

async function callsOfOnePlan({ world, luxid }: RepairWorld): Promise<readonly string[]> {
  luxid.requests.length = 0;
  await world.gntHa('repair', '--dry-run');
  return luxid.requests.map(({ method }) => method);
}
