// Checks whether a failover would have to wait for a name server.

import { HOSTS_FILE, NSSWITCH_FILE } from '../../cluster/rules/hosts-file.ts';
import { formatTruncatedList } from '../../env/format.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import type { DnsReport } from '../dns-lookups.ts';
import { formatNodeNames, splitNodesByResponsiveness } from './check-function.ts';
import type { CheckFactsOnMaster } from './facts.ts';
import { type Finding, ok, unknown, warningUnlessAccepted, warnSetupNeeded } from './finding.ts';

/** One way in which a node can depend on DNS. */
interface DnsDependency {
  readonly listNames: (lookups: DnsReport) => readonly string[];
  readonly remedy: Remedy;
}

const DEPENDENCIES: readonly DnsDependency[] = [
  {
    listNames: ({ isServerFirst }) => (isServerFirst ? ['every name'] : []),
    remedy: advise(`Put "files" first in the line "hosts" of ${NSSWITCH_FILE}`),
  },
  {
    listNames: ({ names }) => names,
    remedy: advise(`To add the missing names to ${HOSTS_FILE}, run`, 'gnt-ha setup'),
  },
  {
    listNames: ({ devices }) => devices,
    remedy: advise(`Use IP addresses for fence devices, or add them to ${HOSTS_FILE}`),
  },
];

/**
 * Checks that no node needs DNS for a failover, because the name server is often a guest of the dead node.
 */
export function assessDnsDependencies(facts: CheckFactsOnMaster): Finding {
  const { known, unresponsive } = splitNodesByResponsiveness(facts.master.readiness);
  const answers = known
    .map(({ node, lookups }) => lookups && { node, ...lookups })
    .filter((answer) => answer !== undefined);

  const wrong = answers.flatMap(({ node, outdated = [] }) => outdated.map((name) => `${name} on ${node}`));
  if (wrong.length > 0) {
    return warnSetupNeeded(`${HOSTS_FILE} has an outdated address for ${formatTruncatedList(wrong)}`);
  }

  const texts: string[] = [];
  const remedies: Remedy[] = [];
  for (const { listNames, remedy } of DEPENDENCIES) {
    const affected = answers.filter((lookups) => listNames(lookups).length > 0);
    if (affected.length === 0) continue;

    const names = formatTruncatedList([...new Set(affected.flatMap(listNames))]);
    texts.push(`for ${names} on ${formatNodeNames(affected)}`);
    remedies.push(remedy);
  }
  if (texts.length > 0) {
    const text = `a failover may wait for a name server, which is asked ${texts.join('; and ')}`;
    return warningUnlessAccepted(facts, 'dns', text, remedies.flat());
  }

  const unread = formatNodeNames(known.filter(({ lookups }) => lookups === undefined));
  if (unread !== '') {
    return unknown(`ssconf cannot be read on ${unread}`, advise('Run', 'gnt-cluster redist-conf'));
  }

  return unresponsive ?? ok('each node finds the nodes, the cluster and the fence devices without DNS');
}
