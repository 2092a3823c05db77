// Checks Corosync's links, and the addresses that setup has copied from Ganeti.

import { ganetiNameOf } from '../../cluster/rules/node.ts';
import { formatTruncatedList } from '../../env/format.ts';
import { addressFamily } from '../../ganeti/addresses.ts';
import { listNodeAddresses } from '../../ganeti/ssconf.ts';
import { COROSYNC_CONF_FILE, listLinksWithOutdatedAddress } from '../../pacemaker/corosync-conf.ts';
import { advise } from '../../problems/remedy.ts';
import { INSPECT_COROSYNC_ADVICE } from './advice.ts';
import { type CheckFacts, listPacemakerNodes } from './facts.ts';
import { type Finding, ok, unknown, warning, warningUnlessAccepted, warnSetupNeeded } from './finding.ts';

/** Checks that Corosync has redundant working links. A healthy member is fenced if its last link fails. */
export function assessCorosyncLinks(facts: CheckFacts): Finding {
  const { detection } = facts;
  const outdated = findOutdated(facts);
  if (outdated !== undefined) return outdated;

  if (detection.kind === 'unknown') return unknown(detection.message, INSPECT_COROSYNC_ADVICE);

  const { peers } = detection.value;
  if (peers.length === 0) {
    return unknown('Corosync reaches no other member', advise('See the check "quorum"'));
  }

  const broken = peers.filter(({ links }) => links.includes(false)).map(({ id }) => findName(facts, id));
  if (broken.length > 0) {
    return (
      findLost(facts) ??
      warning(
        `a link of Corosync to ${formatTruncatedList(broken)} is down`,
        advise('See', 'journalctl -u corosync'),
      )
    );
  }

  const fewest = Math.min(...peers.map(({ links }) => links.length));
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

/**
 * Reports nodes whose address has changed in Ganeti, but not in Corosync or Pacemaker Remote. The old address
 * may still work, but could disappear at any time.
 */
function findOutdated({ corosyncNodes, setup, snapshot }: CheckFacts): Finding | undefined {
  const { cluster, ssconf } = snapshot;
  const inGaneti = (name: string): readonly string[] =>
    listNodeAddresses(ganetiNameOf(cluster, name) ?? '', ssconf);

  const outdated = corosyncNodes.flatMap((entry) =>
    listLinksWithOutdatedAddress(entry, inGaneti(entry.name)).map(({ from }) => `${from} of ${entry.name}`),
  );
  for (const { name, address } of setup?.ownConnections ?? []) {
    const [primary] = inGaneti(name);
    if (primary !== undefined && primary !== address) outdated.push(`${address} of ${name}`);
  }
  if (outdated.length === 0) return undefined;

  return warnSetupNeeded(
    `the cluster still uses addresses that the nodes no longer have in Ganeti: ${formatTruncatedList(outdated)}`,
  );
}

/**
 * Reports each link address in corosync.conf that is missing on its node, or whose interface is down. This
 * also works for a hand-written corosync.conf.
 */
function findLost(facts: CheckFacts): Finding | undefined {
  const { corosyncNodes, master, snapshot } = facts;
  const lost = corosyncNodes.flatMap(({ id, addresses }) => {
    const name = findName(facts, String(id));
    const answer = master?.readiness.get(ganetiNameOf(snapshot.cluster, name) ?? '');
    const working = answer?.kind === 'ok' ? answer.value.linkAddresses : undefined;

    return addresses
      .filter((address) => addressFamily(address) && working?.includes(address) === false)
      .map((address) => `${address} of ${name}`);
  });
  if (lost.length === 0) return undefined;

  return warning(
    `a link of Corosync is down, because no working interface has its address: ${formatTruncatedList(lost)}`,
    advise(`Repair that interface. If the address has changed, correct it in ${COROSYNC_CONF_FILE}`),
  );
}
