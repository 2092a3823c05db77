// The benchmark of the repair planner alone, without any query.

import type { RepairFacts, RepairInstance, RepairJob, RepairNodeState } from '../../src/repair/facts.ts';
import { planRepairPass } from '../../src/repair/rules/plan.ts';
import { clusterOf, instance, job, NOW, P } from '../src/repair/small-cluster.ts';

const NODES = 500;
const INSTANCES = 10_000;

const CASES = [
  { title: 'one node is dead', deadEvery: NODES, minPlanned: 1, budgetMs: 300 },
  { title: 'every second node is dead', deadEvery: 2, minPlanned: INSTANCES / 2 + 1, budgetMs: 500 },
] as const;

/** Measures the CPU time of a plan for a large cluster. Returns the exit code 1 if a budget is missed. */
export function benchPlanner(): number {
  console.log(`the planner alone, with ${INSTANCES} instances on ${NODES} nodes:`);
  let exitCode = 0;

  for (const { title, deadEvery, minPlanned, budgetMs } of CASES) {
    const facts = cluster((node) => (node % deadEvery === 0 ? 'dead' : 'online'));
    const planned = planRepairPass(facts, id).instances.length;
    if (planned < minPlanned) throw new Error(`${title}, but the plan has only ${planned} instances`);

    const cpuMs = cost(facts);
    const isWithin = cpuMs < budgetMs;
    console.log(
      `  ${title}: ${cpuMs.toFixed(0)} ms of CPU, ${isWithin ? 'within' : 'NOT within'} ${budgetMs} ms`,
    );
    if (!isWithin) exitCode = 1;
  }
  return exitCode;
}

/**
 * Returns the lowest CPU time of several runs, in milliseconds. The first runs are slower, because Node has not
 * compiled the code yet.
 */
function cost(facts: RepairFacts): number {
  const costs = Array.from({ length: 20 }, () => {
    const before = process.cpuUsage();
    planRepairPass(facts, id);
    return process.cpuUsage(before).user / 1_000;
  });
  return Math.min(...costs);
}

function id(): string {
  return '123e4567-e89b-12d3-a456-426614174000';
}

function cluster(state: (node: number) => RepairNodeState): RepairFacts {
  const nodes = Array.from({ length: NODES }, (_, index) => ({
    name: nodeName(index),
    group: index % 5 === 0 ? 'east' : 'west',
    state: state(index),
    because: 'it is marked so',
  }));
  const instances = Array.from({ length: INSTANCES }, (_, index) => numberedInstance(index));
  return clusterOf(instances, {
    clusterTags: [`${P}reinstall`],
    groups: new Map(['east', 'west'].map((group) => [group, { uuid: group, name: group, tags: [] }])),
    nodes: new Map(nodes.map((node) => [node.name, node])),
    jobs: Array.from({ length: INSTANCES / 10 }, (_, index) => numberedJob(index)),
    freeResources: new Map(nodes.map(({ name }) => [name, { memory: 100_000, disk: 1_000_000 }])),
    limits: { cluster: 8, node: 2 },
  });
}

function nodeName(index: number): string {
  return `h${index % NODES}.lab.test`;
}

function numberedInstance(index: number): RepairInstance {
  const repair = index % 3 === 0 ? [`${P}pending:reinstall:r${index}:${NOW - index}:`] : [];
  return instance(`i${index}.lab.test`, {
    template: index % 4 === 0 ? 'plain' : 'drbd',
    primary: nodeName(index),
    secondary: index % 4 === 0 ? undefined : nodeName(index + 1 + (index % 7)),
    tags: ['production', ...repair],
  });
}

function numberedJob(index: number): RepairJob {
  const status = index % 2 === 0 ? 'failed' : 'unfinished';
  return job(index, {
    status,
    repair: `r${index * 3}`,
    instances: [`i${index * 3}.lab.test`],
    endedMs: undefined,
  });
}
