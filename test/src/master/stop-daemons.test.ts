// What a stop of the master daemons on this node does and reports.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { applyMasterStopAction } from '../../../src/master/stop-daemons.ts';
import type { MasterServicesToStop } from '../../../src/permissions/master-daemons.ts';
import { Reason } from '../../../src/problems/codes.ts';
import { contextOf, withLog } from '../cluster/envs.ts';
import { idleCluster } from '../idle-cluster.ts';
import { permissionContextWith } from '../permissions/contexts.ts';

const FORBIDDEN = permissionContextWith({ 'observe-only': 'it only observes' });

async function stop(host: string, parts: MasterServicesToStop, permissionContext = permissionContextWith()) {
  const cluster = await idleCluster();
  const log: string[] = [];
  const action = { do: 'stop-master-daemons', parts, because: 'h3 is master' } as const;
  const text = await cluster.on(host, (env) =>
    applyMasterStopAction(contextOf(withLog(env, log)), permissionContext, action),
  );
  return { text, log, luxid: cluster.ganeti.daemonState(host, 'luxid') };
}

it('a complete stop is announced, and ends luxid', async () => {
  const { log, luxid } = await stop('h1', 'all');
  assert.deepEqual(
    [log, luxid],
    [['stopping the master daemons and the master IP: h3 is master'], 'stopped'],
  );
});

it('a partial stop is logged only if something was running', async () => {
  const { text, log } = await stop('h1', 'daemons');
  assert.deepEqual(log, [`${text}: h3 is master`]);
  assert.deepEqual(await stop('h2', 'starting'), { text: '', log: [], luxid: 'stopped' });
});

it('daemons that were not stopped are reported with a reason code', async () => {
  const { text, log, luxid } = await stop('h1', 'daemons', FORBIDDEN);
  assert.deepEqual([text, luxid], ['it only observes', 'running']);
  assert.ok(log.join().includes(Reason.masterDaemonsNotStopped));
});

it('a master IP that was not removed causes only a warning', async () => {
  assert.deepEqual((await stop('h1', 'ip', FORBIDDEN)).log, [
    'this node has the master IP, but h3 is master: it only observes',
  ]);
});
