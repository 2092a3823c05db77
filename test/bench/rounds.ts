// The benchmark of the daemon's round over all nodes of a large cluster.

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { ClusterDescription, InstanceDescription } from '../luxi-cluster/description.ts';
import { clusterOnWorld } from '../luxi-cluster/on-world.ts';
import { makeWorld } from '../programs/world.ts';
import { median } from './measure.ts';
import { nodeName } from './repair-cluster.ts';
import type { RoundFigures } from './rounds-master.ts';

interface Size {
  readonly nodes: number;
  readonly instances: number;
}

const SIZES: readonly Size[] = [
  { nodes: 100, instances: 4_000 },
  { nodes: 500, instances: 10_000 },
];

/** The daemon begins a round after 8 to 9 s. */
const ROUND_MS = 8_000;

/**
 * For each node. The connections are exact, and they are most of the cost. The CPU time is about twice what a machine
 * with two cores has needed, so that a slower machine passes, too.
 */
const BUDGETS = [
  { kind: 'watch', title: 'a round in which nothing has changed', connections: 1, cpuMs: 6 },
  { kind: 'pass', title: 'a pass: config.data, QEMU and all states', connections: 3, cpuMs: 20 },
  { kind: 'withoutTls', title: 'a pass without its connections', connections: 0, cpuMs: 4 },
] as const;

/**
 * `npm run bench -- instances [ROUNDS]`: measures the CPU time of the master for its questions to 100 and to 500 nodes
 * with KVM instances, half of them with DRBD. Each call has its own TLS connection on loopback, as noded closes each one.
 * The nodes run in this process, which is not measured. Exit code 1 if a budget is missed.
 */
export async function benchRounds(rounds = '3'): Promise<number> {
  const kept: boolean[] = [];
  for (const size of SIZES) kept.push(report(size, await measure(size, rounds)));
  console.log(`\n${kept.includes(false) ? 'NOT within' : 'within'} the budget`);
  return kept.includes(false) ? 1 : 0;
}

function describeCluster(size: Size): ClusterDescription {
  const instances = Array.from({ length: size.instances }, (_, index): InstanceDescription => {
    const name = `web${index}.lab.test`;
    const pnode = nodeName((index % size.nodes) + 1);
    return index < size.instances / 2
      ? { name, template: 'drbd', pnode, snode: nodeName(((index + 1) % size.nodes) + 1) }
      : { name, template: 'sharedfile', pnode };
  });
  const nodes = Array.from({ length: size.nodes }, (_, index) => ({ name: nodeName(index + 1) }));
  return { hypervisor: 'kvm', nodes, instances };
}

async function measure(size: Size, count: string): Promise<readonly RoundFigures[]> {
  const world = await makeWorld({ size: size.nodes, candidates: [1, 2, 3] });
  try {
    await using _ = await clusterOnWorld(world, describeCluster(size), { remembered: true });
    const master = join(import.meta.dirname, 'rounds-master.ts');
    const { stdout } = await promisify(execFile)(process.execPath, [master, world.root, count]);
    return JSON.parse(stdout);
  } finally {
    await world.close();
  }
}

/** Returns whether all budgets are kept. Throws if something else was measured. */
function report({ nodes, instances }: Size, rounds: readonly RoundFigures[]): boolean {
  const wrong = rounds.find(({ running, inSync }) => running !== instances || inSync !== instances / 2);
  if (wrong !== undefined) throw new Error(`a round did not see all instances: ${JSON.stringify(wrong)}`);
  console.log(`\n${nodes} nodes, ${instances} instances: median of ${rounds.length}`);
  const kept = BUDGETS.map(({ kind, title, ...budget }) => {
    const cpuMs = median(rounds.map((round) => round[kind].cpuMs));
    const calls = Math.max(...rounds.map((round) => round[kind].calls));
    const cost = `${cpuMs.toFixed(0).padStart(6)} ms CPU, ${String(calls).padStart(4)} connections`;
    console.log(
      `  ${title.padEnd(42)}${cost}; budget ${budget.cpuMs * nodes} and ${budget.connections * nodes}`,
    );
    return cpuMs <= budget.cpuMs * nodes && calls <= budget.connections * nodes;
  });
  const percent = (100 * median(rounds.map(({ watch }) => watch.cpuMs))) / ROUND_MS;
  console.log(`  the rounds take ${percent.toFixed(1)} % of a core`);
  return !kept.includes(false);
}
