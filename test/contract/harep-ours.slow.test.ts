import { before, describe, it } from 'node:test';
import { masterOf, ourHarep, socketOf, useBinary } from './harep-ours.ts';
import { assertOutcome, CASES, runCase } from './harep-run.ts';

/** harep.slow.test.ts runs the same cases with the real harep. */
describe('gnt-ha harep, compared with the real harep', { concurrency: 2 }, () => {
  before(useBinary);

  for (const one of CASES) {
    it(`harep ${one.title}; gnt-ha: ${one.differs ?? 'the same'}`, async () => {
      const world = await masterOf(one.cluster.nodes, one.alive);
      try {
        const found = await runCase(one, socketOf(world), async () => {
          const { code } = await ourHarep(world);
          return code;
        });
        assertOutcome(found, one.ours === 'same' ? one.harep : one.ours);
      } finally {
        await world.close();
      }
    });
  }
});
