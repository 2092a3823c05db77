// What a readmission accepts as proof that the master daemons of the node have stopped.

import assert from 'node:assert/strict';
import type { HttpsPostRequest } from '../../../src/env/env.ts';
import type { GanetiNode } from '../../../src/ganeti/queries.ts';
import { submitSetOnlineJob } from '../../../src/nodes/members.ts';
import type { Machine } from '../ganeti/machine.ts';
import { onMachine } from '../ganeti/on-machine.ts';
import { CLUSTER_INFO } from '../ganeti/scripted-luxid.ts';
import { permissionContextWith } from '../permissions/contexts.ts';

const PRESENT = [true, [true, { size: 5 }]];
const MISSING = [true, [false, {}]];
const FAILS = [false, 'an error'];
const hookSays = (answer: object) => [true, [['maintd-guests-post.d/ganeti-ha', 2, JSON.stringify(answer)]]];

const NODE = { name: 'h1', tags: [], masterCapable: true } as unknown as GanetiNode;

for (const [title, hook, pidFile, expected] of [
  [
    'the hook sees no daemon beside a stale pid file',
    hookSays({ isMasterStopped: true }),
    PRESENT,
    'submitted',
  ],
  ['the hook still sees a daemon', hookSays({ isMasterStopped: false }), MISSING, 'blocked'],
  ['an older hook does not say, and the pid file is gone', hookSays({}), MISSING, 'submitted'],
  ['an older hook does not say, and the pid file stays', hookSays({}), PRESENT, 'blocked'],
  ['the master IP stays', hookSays({ isMasterStopped: true, hasMasterIp: true }), MISSING, 'blocked'],
  ['nothing can be seen after the stop', FAILS, FAILS, 'blocked'],
] as const) {
  onMachine(`a readmission is ${expected} if ${title}`, async (machine) => {
    assert.equal((await readmit(machine, hook, pidFile)).kind, expected);
  });
}

onMachine(
  'a readmission removes the master IP from a node without daemons, but only if it is there',
  async (machine) => {
    for (const hasMasterIp of [true, false]) {
      const { kind, calls } = await readmit(
        machine,
        hookSays({ isMasterStopped: true, hasMasterIp }),
        MISSING,
        hookSays({ isMasterStopped: true, hasMasterIp: false }),
      );

      assert.equal(kind, 'submitted');
      assert.equal(calls.includes('/node_deactivate_master_ip'), hasMasterIp);
    }
  },
);

/** Readmits a node whose noded gives these answers. Returns the outcome, and the calls that noded has received. */
async function readmit(
  machine: Machine,
  hook: unknown,
  pidFile: unknown,
  hookAfterStop = hook,
): Promise<{ kind: string; calls: string[] }> {
  machine.put('/var/lib/ganeti/server.pem', 'a certificate');
  let nowMs = 0;
  const calls: string[] = [];

  const httpsPost = async ({ path }: HttpsPostRequest) => {
    calls.push(path);
    const wasStopped = calls.includes('/node_stop_master');
    const answer = {
      '/hooks_runner': wasStopped ? hookAfterStop : hook,
      '/get_file_info': wasStopped ? pidFile : PRESENT,
    }[path];
    return { kind: 'ok', value: { status: 200, body: JSON.stringify(answer ?? [true, null]) } };
  };
  const sleep = async (ms: number) => {
    nowMs += ms;
  };
  const submitter = {
    env: { ...machine.env, net: { httpsPost }, clock: { monotonic: () => nowMs, sleep } },
    ssconf: { primaryIps: new Map() },
    call: async (method: string) => (method === 'QueryClusterInfo' ? CLUSTER_INFO : 7),
    permissionContext: permissionContextWith({}, { purpose: 'person' }),
    eventLog: { add: () => {} },
    source: 'gnt-ha',
    nowMs,
  } as unknown as Parameters<typeof submitSetOnlineJob>[0];

  const { kind } = await submitSetOnlineJob(submitter, NODE, 'a test');
  return { kind, calls };
}
