// Finds the nodes for which Ganeti's cleanup of a migration would fail.

import { listGuestsOn } from '../ganeti/noded.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import type { AskedCluster, NodeAccess } from './ask-nodes.ts';
import type { Guest } from './facts.ts';

/**
 * Returns the online nodes that do not answer. Ganeti's cleanup asks all of them, also those that are not vm_capable.
 * ganeti-ha asks those only if a cleanup may be due, because a node that is off would delay each pass.
 * `busy`: has the instances with a job. Scenario: `a-cleanup-waits-for-a-node-that-is-not-vm-capable`.
 */
export async function listSilentNodes(
  { cluster, answers, access }: AskedCluster,
  guestsOf: ReadonlyMap<string, readonly Guest[]>,
  busy: Pick<ReadonlySet<string>, 'has'>,
): Promise<readonly string[]> {
  const online = cluster.nodes.flatMap(({ name, offline }) => (offline ? [] : [name]));
  const needsCleanup = cluster.instances.some(
    ({ name, primary }) =>
      !busy.has(name) &&
      guestsOf
        .get(name)
        ?.some(({ node, hasTwoPrimaries }) => (node !== primary || hasTwoPrimaries) && online.includes(node)),
  );
  const isMissing = async (node: string): Promise<boolean> =>
    answers.has(node)
      ? answers.get(node)?.kind !== 'answered'
      : needsCleanup && access !== undefined && !(await canListGuests(access, node));
  const found = await Promise.all(online.map(isMissing));
  return online.filter((_, index) => found[index]);
}

async function canListGuests({ env, config }: NodeAccess, node: string): Promise<boolean> {
  const { ssconf } = readSsconf(env.files);
  const address = ssconf?.primaryIps.get(node);
  return address !== undefined && (await listGuestsOn({ env, address }, config.hypervisors)).kind === 'ok';
}
