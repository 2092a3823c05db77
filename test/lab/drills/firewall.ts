// Asks nftables on a host whether it blocks traffic to a fenced node.

import type { Lab } from '../lab.ts';

/**
 * Returns whether a host still rejects TCP to a node that was fenced. The blocked addresses are in a set of our
 * nftables table.
 */
export async function blocksTraffic(lab: Lab, host: string): Promise<boolean> {
  const { stdout } = await lab.exec(host, ['nft', 'list', 'ruleset']);
  return /table inet ganeti_ha [\s\S]*elements = \{ [^}]+ \}/.test(stdout);
}
