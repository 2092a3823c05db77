// Tests on random clusters that gnt-ha makes only needed and allowed repairs, also when connections or jobs fail.

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { clusterOnWorld } from '../luxi-cluster/on-world.ts';
import type { LuxiCluster } from '../luxi-cluster/server.ts';
import type { World } from '../programs/world.ts';
import { drbd, NODES, PREFIX } from './harep-cluster.ts';
import { masterOf, ourHarep, useBinary } from './harep-ours.ts';
import { numbersFrom, randomCluster } from './harep-random.ts';
import { realHarep } from './harep-real.ts';
import { needsRoot } from './needs-root.ts';
import { checkRepair } from './repair-rules.ts';

const INSTANCES = 60;
const SEEDS = [11, 12, 13];
/** Number of instances for the real harep. It is small, because harep needs half a second for each tag. */
const HAREPS = 40;
const SEED_OF_HAREP = 5;
const ROUNDS_WITH_FAULTS = 6;
const QUIET_ROUNDS = 3;

/** Enough nodes, so that each of the two groups always has another usable one. */
const MANY_NODES = [...NODES, ...[8, 9, 10, 11].map((number) => ({ name: `h${number}.lab.test` }))];

interface Faults {
  /** Probability that a connection closes before or after a request is carried out. */
  readonly hangUp: number;
  /** Probability that an opcode of a repair fails. */
  readonly fails: number;
}

describe('gnt-ha repair on random clusters of all disk templates', () => {
  let world: World;
  before(async () => {
    await useBinary();
    world = await masterOf(MANY_NODES);
  });
  after(() => world.close());

  /**
   * Runs `gnt-ha repair` several times. Connections and jobs fail in the first rounds, but not in the last ones.
   * Returns all objections to the submitted opcodes.
   */
  async function live(luxid: LuxiCluster, seed: number, faults: Faults): Promise<readonly string[]> {
    const next = numbersFrom(seed);
    const objections: string[] = [];
    let isFaulty = true;
    const cut = async (): Promise<'hang-up' | undefined> =>
      isFaulty && next() < faults.hangUp ? 'hang-up' : undefined;
    luxid.before = cut;
    luxid.after = cut;
    luxid.queue.script = (op) => {
      const checked = checkRepair(op, luxid.cluster, Date.now());
      if (checked.kind === 'failed') objections.push(checked.message);
      const shouldFail = isFaulty && op.OP_ID.startsWith('OP_INSTANCE_') && next() < faults.fails;
      return shouldFail ? { kind: 'error', text: 'as the seed has it' } : undefined;
    };
    for (let round = 0; round < ROUNDS_WITH_FAULTS + QUIET_ROUNDS; round++) {
      isFaulty = round < ROUNDS_WITH_FAULTS;
      const { code } = await ourHarep(world);
      assert.ok(code === 0 || (isFaulty && code === 1), `exit code ${code} in round ${round}`);
    }
    return objections;
  }

  const drawn = (seed: number) =>
    randomCluster(INSTANCES, seed, {
      nodes: MANY_NODES,
      templates: ['plain', 'file', 'sharedfile', 'gluster', 'rbd', 'ext', 'blockdev', 'diskless'],
    });
  const pendings = (tags: readonly string[]): number =>
    tags.filter((tag) => tag.startsWith(`${PREFIX}pending:`)).length;

  for (const seed of SEEDS) {
    it(`makes only needed and allowed repairs, and completes them although connections fail (seed ${seed})`, async () => {
      await using luxid = await clusterOnWorld(world, drawn(seed));
      const runningNames = new Set(
        luxid.cluster.instances.filter(({ running }) => running).map(({ name }) => name),
      );
      assert.deepEqual(await live(luxid, seed, { hangUp: 0.1, fails: 0 }), []);
      for (const { name, blank, running, tags } of luxid.cluster.instances) {
        assert.equal(blank, false, name);
        assert.equal(running, runningNames.has(name), name);
        assert.equal(pendings(tags), 0, `${name}: ${tags.join(' ')}`);
      }
      assert.ok(luxid.cluster.instances.some(({ history }) => history.length > 0));
    });

    it(`makes no wrong repair if jobs fail, too, and leaves at most one pending tag (seed ${seed})`, async () => {
      await using luxid = await clusterOnWorld(world, drawn(seed));
      assert.deepEqual(await live(luxid, seed, { hangUp: 0.05, fails: 0.3 }), []);
      for (const { name, tags } of luxid.cluster.instances) assert.ok(pendings(tags) <= 1, name);
    });
  }

  it('is checked by rules that also find mistakes of the real harep', { skip: needsRoot }, async () => {
    const random = randomCluster(HAREPS, SEED_OF_HAREP, { nodes: MANY_NODES });
    const last = drbd('last', 'h3', 'h4', { tags: ['reinstall'] });
    await using luxid = await clusterOnWorld(world, {
      ...random,
      instances: [last, ...(random.instances ?? [])],
    });
    const objections: string[] = [];
    luxid.queue.script = (op) => {
      const checked = checkRepair(op, luxid.cluster, Date.now());
      if (checked.kind === 'failed') objections.push(checked.message);
      return undefined;
    };
    await realHarep(luxid.socket, '--job-delay=0');
    const objectionText = objections.join('\n');
    assert.match(objectionText, /RECREATE_DISKS of \S+: its primary lives and has its data/);
    assert.match(objectionText, /RECREATE_DISKS of \S+: its secondary lives and has its data/);
    assert.match(objectionText, /FAILOVER of \S+: it runs, and could be migrated/);
  });
});
