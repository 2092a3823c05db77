// What the master learns from a node that has more paths to look at than one request can hold.

import assert from 'node:assert/strict';
import * as v from 'valibot';
import { askReadiness } from '../../../src/check/ask-nodes.ts';
import type { ClusterOnWorld } from '../../luxi-cluster/on-world.ts';
import type { World } from '../../programs/world.ts';
import { H2, withInstance } from '../instances/on-cluster.ts';
import { mortal } from '../repair/on-master.ts';

const PATHS = Array.from({ length: 1_200 }, (_, index) => `/dev/disk/by-id/lun-${index}`);

const LAST = '/dev/disk/by-id/lun-1199';

const HOOK_CALL = v.tuple([v.string(), v.string(), v.object({ GANETI_MAINTD_REQUEST: v.string() })]);

const ASKED = v.object({ paths: v.array(v.string()) });

const NOTHING = {
  version: '0.2.0',
  sbd: { isInstalled: false, needsSystemd: false, hasDisk: false, timeoutSeconds: 5, path: '' },
  notify: { receivers: [], refusals: [], hasCron: true },
  usable: {},
  trials: [],
  bmcAddresses: [],
  simulations: [],
  obstacles: [],
  doubts: [],
};

/** The node has every path but the last. `atLast`: what its hook does when it is asked for that one. */
function ask(luxid: ClusterOnWorld, world: World, atLast: 'answers' | 'fails') {
  luxid.noded(H2).answer = (_, args) => {
    const { paths } = v.parse(ASKED, JSON.parse(v.parse(HOOK_CALL, args)[2].GANETI_MAINTD_REQUEST));
    const missingPaths = paths.filter((path) => path === LAST);
    if (missingPaths.length > 0 && atLast === 'fails') return [false, 'no luck'];
    return [true, [['maintd-check-post.d/ganeti-ha', 2, JSON.stringify({ ...NOTHING, missingPaths })]]];
  };
  const request = { kind: 'report-readiness' as const, targets: [], tried: [], paths: PATHS };
  return askReadiness(mortal(world.root).env, world.address(H2), request);
}

withInstance('a node is asked for the last of 1,200 paths, too', async (luxid, world) => {
  assert.deepEqual(await ask(luxid, world, 'answers'), {
    kind: 'known',
    value: { ...NOTHING, missingPaths: [LAST] },
  });
});

withInstance('the answer of a node is unknown if it has not looked at all paths', async (luxid, world) => {
  assert.deepEqual(await ask(luxid, world, 'fails'), { kind: 'unknown', message: 'hooks_runner: no luck' });
});
