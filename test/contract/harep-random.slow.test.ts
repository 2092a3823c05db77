// Tests on random clusters that gnt-ha decides like the real harep, where harep is right.

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Cluster, ClusterInstance } from '../luxi-cluster/cluster.ts';
import { clusterOnWorld } from '../luxi-cluster/on-world.ts';
import type { World } from '../programs/world.ts';
import { PREFIX } from './harep-cluster.ts';
import { type Decision, decisionsOfHarep, ourDecisions } from './harep-decisions.ts';
import { masterOf, useBinary } from './harep-ours.ts';
import { randomCluster } from './harep-random.ts';
import { realHarep } from './harep-real.ts';
import { needsRoot } from './needs-root.ts';
import { findPolicy } from './repair-rules.ts';

const INSTANCES = 400;
const SEEDS = [1, 2, 3, 4];

/** Returns the type of repair that harep considers necessary (Harep.hs, detectBroken). */
function harepNeeds({ template, pnode, snode }: ClusterInstance, cluster: Cluster): string | undefined {
  const off = (name: string): boolean => {
    const { offline, drained, vmCapable } = cluster.node(name);
    return offline || drained || !vmCapable;
  };
  if (template === 'plain') return off(pnode) ? 'reinstall' : undefined;
  if (off(pnode)) return off(snode ?? '') ? 'reinstall' : 'failover';
  return off(snode ?? '') ? 'fix-storage' : undefined;
}

/**
 * harep treats drained nodes like dead ones. Returns whether the nodes that matter for its decision are really dead.
 */
function harepIsRight(instance: ClusterInstance, cluster: Cluster): boolean {
  const dead = (name: string | undefined): boolean => name === undefined || cluster.node(name).offline;
  switch (harepNeeds(instance, cluster)) {
    case 'failover':
      return dead(instance.pnode);
    case 'reinstall':
      return dead(instance.pnode) && dead(instance.snode);
    default:
      return true;
  }
}

/** Returns the tag of a failure that no longer counts (docs/how-to/repair-policy.md). harep keeps each one. */
function findEndedFailure(instance: ClusterInstance, cluster: Cluster): string | undefined {
  const tag = instance.tags.find((text) => text.includes(':failure:'));
  const needed = harepNeeds(instance, cluster);
  const policy = findPolicy(instance, cluster, Date.now());
  if (tag === undefined || tag.includes(':reinstall:') || policy === 'suspended') return undefined;
  const mayFailOver = policy === 'failover' || policy === 'reinstall';
  const isOver =
    needed === undefined || (needed === 'failover' && mayFailOver && !tag.includes(':failover:'));
  return isOver ? tag : undefined;
}

/**
 * Returns the decision that gnt-ha must make. harep writes a missing permission again at each run, gnt-ha only once.
 */
function expected(harep: Decision, instance: ClusterInstance, cluster: Cluster): Decision {
  const ended = findEndedFailure(instance, cluster);
  if (ended !== undefined) return { set: undefined, removed: [ended] };
  const [kind, type, outcome] = harep.set?.split(' ') ?? [];
  const hasResult = instance.tags.some(
    (tag) => tag.startsWith(`${PREFIX}result:${type}:`) && tag.includes(':enoperm:'),
  );
  return kind === 'result' && outcome === 'enoperm' && hasResult ? { set: undefined, removed: [] } : harep;
}

describe('gnt-ha repair --dry-run on random clusters', { skip: needsRoot }, () => {
  let world: World;
  before(async () => {
    await useBinary();
    world = await masterOf();
  });
  after(() => world.close());

  for (const seed of SEEDS) {
    it(`decides like harep if the nodes that harep treats as offline are really offline (seed ${seed})`, async () => {
      await using luxid = await clusterOnWorld(world, randomCluster(INSTANCES, seed));
      const { code, stdout } = await realHarep(luxid.socket, '--dry-run');
      assert.equal(code, 0);
      const ofHarep = decisionsOfHarep(stdout);
      const ours = ourDecisions((await world.gntHa('repair', '--dry-run', '-o', 'json')).stdout);
      const nothing: Decision = { set: undefined, removed: [] };
      const compared = luxid.cluster.instances.filter((instance) => harepIsRight(instance, luxid.cluster));
      for (const instance of compared) {
        const { name, tags, pnode, snode = '', template, adminState } = instance;
        const description = `${name}: ${template} ${adminState} on ${pnode} ${snode}, ${tags.join(' ')}`;
        assert.deepEqual(
          ours.get(name) ?? nothing,
          expected(ofHarep.get(name) ?? nothing, instance, luxid.cluster),
          description,
        );
      }
      assert.ok(compared.filter(({ name }) => ofHarep.has(name)).length > INSTANCES / 10);
      assert.deepEqual(luxid.queue.jobs, []);
    });
  }
});
