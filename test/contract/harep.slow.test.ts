// Tests that the real harep does what each case of the comparison says.

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { luxiCluster } from '../luxi-cluster/server.ts';
import { realHarep } from './harep-real.ts';
import { assertOutcome, CASES, runCase } from './harep-run.ts';
import { needsRoot } from './needs-root.ts';

/** Many cases can run at the same time, because harep mostly sleeps: half a second for each of its tag jobs. */
const AT_A_TIME = 6;

describe('the real harep', { skip: needsRoot, concurrency: AT_A_TIME }, () => {
  for (const harepCase of CASES) {
    it(harepCase.title, async () => {
      const folder = mkdtempSync(join(tmpdir(), 'harep-'));
      try {
        await using luxid = await luxiCluster(join(folder, 'ganeti-query'), harepCase.cluster);
        const found = await runCase(harepCase, luxid, async ({ socket }) => {
          const { code } = await realHarep(socket);
          return code;
        });
        assertOutcome(found, harepCase.harep);
      } finally {
        rmSync(folder, { recursive: true });
      }
    });
  }
});
