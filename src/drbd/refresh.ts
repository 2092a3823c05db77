// Makes other nodes update their part of the list at once, instead of at their next monitor.

import { findPacemakerNode } from '../cluster/rules/node.ts';
import type { Env } from '../env/env.ts';
import { askGuestsHook } from '../ganeti/guests-hook.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { checkQuorumForCibWrite, queryCopyList } from './store.ts';

/**
 * Asks each online node that has listed a mirror to do so again, as is due when a pause begins or ends.
 *
 * @returns The nodes that have not confirmed it.
 */
export async function refreshListOnNodes(env: Env): Promise<readonly string[]> {
  const ssconf = readSsconf(env.files).value;
  const list = await queryCopyList(env, undefined);
  const primaries = [...new Set([...(list?.mirrors.values() ?? [])].flat().map(({ primary }) => primary))];
  if (ssconf === undefined || primaries.length === 0) return [];

  const writeQuorum = await checkQuorumForCibWrite(env);
  if (writeQuorum.kind === 'failed') return primaries;

  const online = primaries.filter((node) => {
    const found = findPacemakerNode(writeQuorum.value.nodes, ssconf.nodeList, node);
    return found?.online === true && !found.unclean;
  });
  const answers = await Promise.all(
    online.map((node) =>
      askGuestsHook(
        { env, address: ssconf.primaryIps.get(node) ?? node },
        { kind: 'update-list', removed: [] },
      ),
    ),
  );
  return online.filter((_, index) => answers[index]?.value?.isDone !== true);
}
