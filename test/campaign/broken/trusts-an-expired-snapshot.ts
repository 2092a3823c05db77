// A deliberate mistake: a reinstallation uses a snapshot from before the node rejoined.

import type * as real from '../../../src/cluster/observe.ts';
import type * as peers from '../../../src/cluster/peers.ts';
import type { ClusterSnapshot } from '../../../src/cluster/rules/snapshot.ts';
import type { Broken } from './replace.ts';

let old: ClusterSnapshot | undefined;

/** Repairs go on with the first snapshot in which a node was fenced. */
export const observeClusterForCli: Broken<typeof real.observeClusterForCli> =
  (observeClusterForCli) =>
  async (...request) => {
    const now = await observeClusterForCli(...request);
    if (now.states.some(({ state }) => state === 'fenced')) old ??= now;
    return old ?? now;
  };

/** At that time, no fenced node answered. */
export const askIfNodesAreUp: Broken<typeof peers.askIfNodesAreUp> =
  (askIfNodesAreUp) =>
  async (...request) =>
    (await askIfNodesAreUp(...request)).map((answer) => ({ ...answer, answers: false }));
