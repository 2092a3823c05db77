// The trial job of `gnt-ha check`.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runNoOpTestJob } from '../../../src/ganeti/changes/jobs.ts';
import type { LuxiCall } from '../../../src/ganeti/luxi.ts';
import { env, luxidWithJob } from './scripted-luxid.ts';

test('a trial job that does not start is reported, although luxid refuses to archive it', async () => {
  const query = luxidWithJob({ id: 7, status: 'queued', ops: [], opstatus: [] });
  const call: LuxiCall = async (method, args) => {
    if (method === 'ArchiveJob') throw new Error('refused');
    return method === 'SubmitJob' ? 7 : await query(method, args);
  };
  assert.deepEqual(await runNoOpTestJob(call, env, 0), { kind: 'unfinished', status: 'queued' });
});
