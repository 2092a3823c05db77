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

const NODES = 500;
const INSTANCES = 10_000;
const BUDGET_MS = 2_000;

/**
 * `npm run bench -- instances [ROUNDS]`: measures the CPU time of the master for one round over 500 nodes with 10,000 KVM
 * instances, half of them with DRBD. Each call has its own TLS connection on loopback, as noded closes each one. The
 * nodes run in this process, which is not measured. Exit code 1 if the budget is missed.
 */
export async function benchRounds(rounds = '3'): Promise<number> {
  const world = await makeWorld({ size: NODES, candidates: [1, 2, 3] });
  try {
    await using _ = await clusterOnWorld(world, describeCluster(), { remembered: true });
    const isKept = await measureAndCheck(world.root, rounds);
    console.log(`\n${isKept ? 'within' : 'NOT within'} the budget: ${BUDGET_MS} ms of CPU time for a round`);
    return isKept ? 0 : 1;
  } finally {
    await world.close();
  }
}

function describeCluster(): ClusterDescription {
  const instances = Array.from({ length: INSTANCES }, (_, index): InstanceDescription => {
    const [name, pnode] = [`web${index}.lab.test`, nodeName((index % NODES) + 1)];
    return index < INSTANCES / 2
      ? { name, template: 'drbd', pnode, snode: nodeName(((index + 1) % NODES) + 1) }
      : { name, template: 'sharedfile', pnode };
  });
  const nodes = Array.from({ length: NODES }, (_, index) => ({ name: nodeName(index + 1) }));
  return { hypervisor: 'kvm', nodes, instances };
}

async function measureAndCheck(root: string, count: string): Promise<boolean> {
  const master = join(import.meta.dirname, 'rounds-master.ts');
  const { stdout } = await promisify(execFile)(process.execPath, [master, root, count]);
  const rounds: readonly RoundFigures[] = JSON.parse(stdout);
  const wrong = rounds.find(({ running, inSync }) => running !== INSTANCES || inSync !== INSTANCES / 2);
  if (wrong !== undefined) throw new Error(`a round did not see all instances: ${JSON.stringify(wrong)}`);
  console.log(`\n${NODES} nodes, ${INSTANCES} instances: median of ${rounds.length}`);
  const medians = (['watch', 'pass', 'withoutTls'] as const).map((kind) => {
    const cpuMs = median(rounds.map((round) => round[kind].cpuMs));
    const calls = median(rounds.map((round) => round[kind].calls));
    console.log(`  ${TITLES[kind].padEnd(58)}${cpuMs.toFixed(0).padStart(6)} ms CPU, ${calls} connections`);
    return cpuMs;
  });
  return medians.every((cpuMs) => cpuMs <= BUDGET_MS);
}

const TITLES = {
  watch: 'the round every 8 s: guests and mirrors',
  pass: 'the round of a pass: also config.data, QEMU and all states',
  withoutTls: 'the round of a pass, without its connections',
} as const;
