// The documented procedure with which one node continues alone: docs/how-to/add-remove-nodes.md.

import type { Lab } from '../lab.ts';
import { commandsOf, snippetText } from '../snippet.ts';

export async function runWithoutMajority(lab: Lab, survivor: string, dead: readonly string[]): Promise<void> {
  const commands = commandsOf(snippetText('no-majority').replaceAll('node2 node3', dead.join(' ')));
  await lab.exec(survivor, `${commands.join(' && ')} --yes`, { timeoutMs: 400_000 });
}
