// Brings a simulated host into the states in which the tests run a monitor.

import type { RunOptions, World } from './world.ts';

const SSCONF = '/var/lib/ganeti/ssconf_master_node';
export const FULL: RunOptions = { addTags: ['ocf:ganeti-master:mode:full', 'ocf:ganeti-node:mode:full'] };
export const PROBE: RunOptions = { meta: { interval: '0' } };

export type Preparation = (world: World) => unknown;

export const markMaster: Preparation = (world) => world.put('/run/ganeti-ha/master.started', '1\n');
export const markNode: Preparation = (world) => world.put('/run/ganeti-ha/node.started', '1\n');
export const votesAgainst: Preparation = async (world) => {
  for (const node of ['h2', 'h3']) await world.confd(node, { master: 'h2.lab.test', serial: 11 });
};
export const votesFor: Preparation = async (world) => {
  for (const node of world.nodes) await world.confd(node);
};
const oneAgainstAtSameSerial: Preparation = (world) => world.confd('h2', { master: 'h2.lab.test' });

/**
 * States in which nobody can know whether this node is the master. The master agent must then return an error with a
 * reason. 7 (not running) or 0 (running) would be a guess.
 */
export const DOUBT: readonly (readonly [what: string, reason: RegExp, prepare: Preparation])[] = [
  ['only ssconf_master_node is missing', /^GNH006 .*ssconf_master_node/, (world) => world.remove(SSCONF)],
  ['ssconf_master_node cannot be read', /^GNH006 .*EISDIR/, folderInPlaceOfMaster],
  ['ssconf_master_node contains binary data', /^GNH006 /, masterIs(Buffer.from([0xff, 0xfe, 0, 10]))],
  ['ssconf_master_node is empty', /^GNH006 /, masterIs('')],
  ['ssconf_master_node names two masters', /^GNH006 /, masterIs('h1.lab.test\nh2.lab.test\n')],
  ['the node list is truncated', /^GNH006 .*ssconf_node_list/, truncatedNodeList],
  ['no other node answers and luxid does not run', /^GNH110 .*no answer from h2/, () => {}],
  ['no other node answers and luxid hangs', /^GNH110 /, hungLuxid],
  ['another candidate names itself master with the same serial', /^GNH110 /, oneAgainstAtSameSerial],
];

function masterIs(text: string | Buffer): Preparation {
  return (world) => world.put(SSCONF, text);
}

function folderInPlaceOfMaster(world: World): void {
  world.remove(SSCONF);
  world.put(`${SSCONF}/in-the-way`, '');
}

async function truncatedNodeList(world: World): Promise<void> {
  await votesFor(world);
  world.put('/var/lib/ganeti/ssconf_node_list', 'h1.lab.test\n\nh2');
}

export async function hungLuxid(world: World): Promise<void> {
  (await world.luxid()).hung = true;
}
