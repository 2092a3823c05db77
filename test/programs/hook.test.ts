// Tests which jobs the hook refuses before Ganeti marks a cluster member offline.

import assert from 'node:assert/strict';
import { toJobFiles, toRapiReason } from '../packaging/job-files.ts';
import { runAgent } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import type { World } from './world.ts';

const H3 = 'h3.lab.test';
const RAPI = 'rapi';

function startJob(world: World, id: number, source: string, text: string, status = 'running'): void {
  const reason = source === RAPI ? toRapiReason(text) : [[source, text, 0]];
  const op = { OP_ID: 'OP_NODE_SET_PARAMS', node_name: 'h3', offline: true, reason };
  for (const [path, content] of Object.entries(toJobFiles(id, op, status))) world.put(path, content);
}

/** Returns the exit code of the hook before a job with this reason sets the member h3 offline. */
async function beforeOffline(world: World, source: string, text: string): Promise<number | undefined> {
  await world.luxid();
  startJob(world, 1, source, text);
  const hook = {
    GANETI_HOOKS_PHASE: 'pre',
    GANETI_OBJECT_TYPE: 'NODE',
    GANETI_OP_CODE: 'OP_NODE_SET_PARAMS',
    GANETI_OFFLINE: 'True',
  };
  return (await runAgent('ganeti-hook', [], { ...hook, GANETI_OP_TARGET: H3, GANETI_HA_ROOT: world.root }))
    .code;
}

for (const [title, source, text, code] of [
  ['refuses the job of an administrator', 'gnt:user', 'new disk', 65],
  ['allows a forced job', 'gnt:user', 'ha-force', 0],
  ['refuses a job that a caller of RAPI has forced', RAPI, 'ha-force', 65],
  ['allows the job of an agent', 'ocf:ganeti:ganeti-node', '', 0],
  ['allows the job of an evacuation', 'gnt-ha:incident', '', 0],
] as const) {
  inWorld(`the hook ${title}`, {}, async (world) => {
    world.pacemaker({});
    assert.equal(await beforeOffline(world, source, text), code);
  });
}

inWorld(
  'the hook refuses a job although a forced one and one of ours wait for the node',
  {},
  async (world) => {
    world.pacemaker({});
    startJob(world, 2, 'gnt:user', 'ha-force', 'waiting');
    startJob(world, 3, 'gnt-ha', '', 'waiting');
    assert.equal(await beforeOffline(world, 'gnt:user', ''), 65);
  },
);

inWorld('the hook refuses nothing if Pacemaker does not answer', {}, async (world) => {
  world.behave('crm_mon', 'exits-1');
  assert.equal(await beforeOffline(world, 'gnt:user', ''), 0);
});
