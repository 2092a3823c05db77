// The documented procedure with which one node continues alone: docs/how-to/add-remove-nodes.md.

import assert from 'node:assert/strict';
import { type Lab, NotYet } from '../lab.ts';
import { commandsOf, snippetText } from '../snippet.ts';
import { formatSwitchOff } from './node-faults.ts';

/**
 * Runs the documented commands that let `survivor` continue without the `dead` nodes.
 *
 * @param doubtful A DRBD instance that must wait for consent.
 */
export async function runWithoutMajority(
  lab: Lab,
  survivor: string,
  dead: readonly string[],
  doubtful?: string,
): Promise<void> {
  // The guide begins with cutting their power. That fails if a BMC is dead, which the commands then accept.
  await Promise.all(dead.map((host) => lab.exec(survivor, formatSwitchOff(host), { check: false })));

  const commands = commandsOf(snippetText('no-majority').replaceAll('node2 node3', dead.join(' ')));
  await lab.exec(survivor, commands.slice(0, -1).join(' && '), { timeoutMs: 400_000 });

  // The guide says to repeat the last command if it is refused because ganeti-node is not running.
  const confirm = async () => {
    const result = await lab.exec(survivor, `${commands.at(-1)} --yes`, { check: false, timeoutMs: 400_000 });
    return result.stderr.includes('not running ganeti-node') ? new NotYet(result.stderr) : result;
  };
  const { code, stdout, stderr } = await lab.waitFor('gnt-ha recover', confirm, 400_000, 3_000);
  assert.equal(code, doubtful === undefined ? 0 : 1, stderr);

  if (doubtful !== undefined) {
    assert.match(stdout + stderr, RegExp(`${doubtful}\\S* needs your decision`));
  }
}
