// Runs gnt-ha repair on each case of the comparison with harep.

import { before, describe, it } from 'node:test';
import { clusterOnWorld } from '../luxi-cluster/on-world.ts';
import { masterOf, ourHarep, useBinary } from './harep-ours.ts';
import { assertOutcome, CASES, runCase } from './harep-run.ts';

/** harep.slow.test.ts runs the same cases with the real harep. */
describe('gnt-ha repair, compared with the real harep', { concurrency: 2 }, () => {
  before(useBinary);

  for (const harepCase of CASES) {
    it(`harep ${harepCase.title}; gnt-ha: ${harepCase.differs ?? 'the same'}`, async () => {
      const world = await masterOf(harepCase.cluster.nodes, harepCase.alive);
      try {
        await using luxid = await clusterOnWorld(world, harepCase.cluster);
        const found = await runCase(harepCase, luxid, async () => {
          const { code } = await ourHarep(world);
          return code;
        });
        assertOutcome(found, harepCase.ours === 'same' ? harepCase.harep : harepCase.ours);
      } finally {
        await world.close();
      }
    });
  }
});
