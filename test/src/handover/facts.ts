// Builds the facts for a handover of the master role.

import type { HandoverFacts } from '../../../src/handover/rules/decide.ts';
import { NOW, pacemakerNode, snapshotOf, stateOf } from '../cluster/rules/small-snapshot.ts';

/** The attributes of each node, or its death. The first node is the master. */
export type Nodes = Readonly<Record<string, Record<string, string> | 'fenced'>>;

/** Returns a cluster at rest, in which all living nodes answer and could take the role. */
export function handoverFacts(nodes: Nodes, changes: Partial<HandoverFacts> = {}): HandoverFacts {
  const { cluster, ssconf } = snapshotOf();
  const nodeList = Object.keys(nodes);
  const [master = '', ...others] = nodeList;
  const able = others.filter((name) => nodes[name] !== 'fenced');
  const states = Object.entries(nodes).map(([name, attributes]) =>
    attributes === 'fenced'
      ? stateOf(name, 'fenced fencing-proven')
      : { ...stateOf(name, 'member online'), pacemaker: pacemakerNode(name, { attributes }) },
  );

  return {
    nowMs: NOW,
    cluster: { ...cluster, states },
    ssconf: { ...ssconf, nodeList, masterNode: master },
    successors: { able, unable: [], stopped: null, remedy: null },
    preferable: able,
    isAtRest: true,
    jobs: [],
    hasUnlistedJob: false,
    poll: {
      role: { kind: 'unknown', reason: 'not asked' },
      mySerial: 7,
      peerAnswers: able.map((peer) => ({ peer, report: { kind: 'answered', master, serial: 7 } })),
      noded: new Map(able.map((peer) => [peer, { kind: 'names', master }])),
    },
    ...changes,
  };
}
