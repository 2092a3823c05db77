// Finds the online nodes that do not answer, and that would therefore make `gnt-instance migrate --cleanup`
// fail.

import { listGuestsOn } from '../ganeti/noded.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import type { InstanceQueryResults, NodeQueryContext } from './ask-nodes.ts';
import type { Guest } from './facts.ts';

/**
 * Returns the online nodes that do not answer. Ganeti's cleanup of a migration queries all online nodes, even
 * those that are not vm_capable. Scenario: `a-cleanup-waits-for-a-node-that-is-not-vm-capable`.
 *
 * @param busy The names of the instances that have an unfinished job.
 */
export async function listUnresponsiveNodes(
  { cluster, answers, access }: InstanceQueryResults,
  guestsOf: ReadonlyMap<string, readonly Guest[]>,
  busy: Pick<ReadonlySet<string>, 'has'>,
): Promise<readonly string[]> {
  const online = cluster.nodes.filter(({ offline }) => !offline).map(({ name }) => name);
  const isLeftByMigration = ({ node, hasTwoPrimaries }: Guest, primary: string): boolean =>
    (node !== primary || hasTwoPrimaries === true) && online.includes(node);
  const needsCleanup = cluster.instances.some(
    ({ name, primary }) =>
      !busy.has(name) && guestsOf.get(name)?.some((guest) => isLeftByMigration(guest, primary)),
  );

  const isSilent = async (node: string): Promise<boolean> => {
    const answer = answers.get(node);
    if (answer !== undefined) return answer.kind !== 'answered';

    // Ask a node that is not vm_capable only if a migration may need a cleanup. Asking every time would delay
    // each repair pass while that node is off.
    if (!needsCleanup || access === undefined) return false;
    return !(await canListGuests(access, node));
  };

  const results = await Promise.all(online.map(isSilent));
  return online.filter((_, index) => results[index]);
}

async function canListGuests({ env, config }: NodeQueryContext, node: string): Promise<boolean> {
  const ssconf = readSsconf(env.files).value;
  const address = ssconf?.primaryIps.get(node);
  if (address === undefined) return false;

  const listed = await listGuestsOn({ env, address }, config.hypervisors);
  return listed.kind === 'ok';
}
