// The question of `gnt-ha check` about the links of Corosync, and about the addresses that were copied from Ganeti.

import { ganetiNameOf } from '../../cluster/rules/node.ts';
import { listSome } from '../../env/format.ts';
import { addressFamily } from '../../ganeti/addresses.ts';
import { addressesOf } from '../../ganeti/ssconf.ts';
import { COROSYNC_CONF, listOutdatedLinks } from '../../pacemaker/corosync-conf.ts';
import { advise } from '../../problems/remedy.ts';
import { SEE_COROSYNC } from './advice.ts';
import { type CheckFacts, listPacemakerNodes } from './facts.ts';
import { type Finding, needsSetup, ok, unknown, warning, warningUnlessAccepted } from './finding.ts';

/** If the last link to a healthy member fails, that member is fenced. */
export function assessLinks(facts: CheckFacts): Finding {
  const { detection } = facts;
  const outdated = findOutdated(facts);
  if (outdated !== undefined) return outdated;
  if (detection.kind === 'unknown') return unknown(detection.message, SEE_COROSYNC);
  if (detection.peers.length === 0) {
    return unknown('Corosync reaches no other member', advise('See the check "quorum"'));
  }
  const broken = detection.peers.flatMap(({ id, links }) =>
    links.includes(false) ? [findName(facts, id)] : [],
  );
  if (broken.length > 0) {
    return (
      findLost(facts) ??
      warning(`a link of Corosync to ${listSome(broken)} is down`, advise('See', 'journalctl -u corosync'))
    );
  }
  const fewest = Math.min(...detection.peers.map(({ links }) => links.length));
  return fewest > 1
    ? ok(`Corosync reaches each member over ${fewest} links`)
    : warningUnlessAccepted(
        facts,
        'single-link',
        'Corosync has a single link, so a failed cable or switch port gets a healthy node fenced',
        advise('Give the nodes secondary addresses in Ganeti, and run gnt-ha setup again'),
      );
}

/** Returns Pacemaker's name of the member with this id. */
function findName({ snapshot }: CheckFacts, id: string): string {
  return listPacemakerNodes(snapshot).find((node) => node.id === id)?.name ?? id;
}

/** Names what setup has copied, and Ganeti has changed since. The old address may still work, but only for a while. */
function findOutdated({ corosyncNodes, setup, snapshot }: CheckFacts): Finding | undefined {
  const { cluster, ssconf } = snapshot;
  const inGaneti = (name: string) => addressesOf(ganetiNameOf(cluster, name) ?? '', ssconf);
  const ofMembers = corosyncNodes.flatMap((entry) =>
    listOutdatedLinks(entry, inGaneti(entry.name)).map(({ from }) => `${from} of ${entry.name}`),
  );
  const ofRemote = (setup?.ownConnections ?? []).flatMap(({ name, address }) =>
    address === (inGaneti(name)[0] ?? address) ? [] : [`${address} of ${name}`],
  );
  const all = [...ofMembers, ...ofRemote];
  const text = `the cluster still uses addresses that the nodes no longer have in Ganeti: ${listSome(all)}`;
  return all.length === 0 ? undefined : needsSetup(text);
}

/** Explains a link that is down, also in a file that a person has written. */
function findLost(facts: CheckFacts): Finding | undefined {
  const { corosyncNodes, master, snapshot } = facts;
  const lost = corosyncNodes.flatMap(({ id, addresses }) => {
    const name = findName(facts, String(id));
    const answer = master?.readiness.get(ganetiNameOf(snapshot.cluster, name) ?? '');
    const own = answer?.kind === 'known' ? answer.value.linkAddresses : undefined;
    return addresses.flatMap((address) =>
      addressFamily(address) && own?.includes(address) === false ? [`${address} of ${name}`] : [],
    );
  });
  if (lost.length === 0) return undefined;
  return warning(
    `a link of Corosync is down, because no working interface has its address: ${listSome(lost)}`,
    advise(`Repair that interface. If the address has changed, correct it in ${COROSYNC_CONF}`),
  );
}
