// Measures the CPU time of a plan. Other programs on the machine hardly change it.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type {
  RepairFacts,
  RepairInstance,
  RepairJob,
  RepairNodeState,
} from '../../../../src/repair/facts.ts';
import { planRepairPass } from '../../../../src/repair/rules/plan.ts';
import { clusterOf, instance, job, NOW, P } from '../small-cluster.ts';

const NODES = 500;
const INSTANCES = 10_000;

describe('a plan of 10,000 instances on 500 nodes', () => {
  it('takes less than 300 ms of CPU time if one node is offline', () => {
    const facts = cluster((node) => (node === 0 ? 'dead' : 'online'));
    assert.ok(planRepairPass(facts, id).instances.length > 0);
    assert.ok(cost(facts) < 300, `${cost(facts)} ms`);
  });

  it('takes less than 500 ms of CPU time if every second node is offline', () => {
    const facts = cluster((node) => (node % 2 === 0 ? 'dead' : 'online'));
    assert.ok(planRepairPass(facts, id).instances.length > INSTANCES / 2);
    assert.ok(cost(facts) < 500, `${cost(facts)} ms`);
  });
});

/**
 * Returns the lowest CPU time of several runs, in milliseconds. The first runs are slower, because Node has not
 * compiled the code yet.
 */
function cost(facts: RepairFacts): number {
  const costs = Array.from({ length: 5 }, () => {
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
