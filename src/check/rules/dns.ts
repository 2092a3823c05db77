// The question of `gnt-ha check` whether a failover would wait for a name server.

import { HOSTS_FILE, NSSWITCH_FILE } from '../../cluster/rules/hosts-file.ts';
import { listSome } from '../../env/format.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import type { Lookups } from '../lookups.ts';
import type { FactsOnMaster } from './facts.ts';
import { type Finding, needsSetup, ok, unknown, warningUnlessAccepted } from './finding.ts';
import { nameNodes, splitAnswers } from './question.ts';

const PUT_FILES_FIRST = advise(`Put "files" first in the line "hosts" of ${NSSWITCH_FILE}`);

/** The name server is often a guest of the node that has died. */
export function assessLookups(facts: FactsOnMaster): Finding {
  const { known, unresponsive } = splitAnswers(facts.master.readiness);
  const answers = known.flatMap(({ node, lookups }) => (lookups ? { node, ...lookups } : []));
  const wrong = answers.flatMap(({ node, outdated = [] }) => outdated.map((name) => `${name} on ${node}`));
  if (wrong.length > 0) return needsSetup(`${HOSTS_FILE} has an outdated address for ${listSome(wrong)}`);
  const findNeed = (select: (lookups: Lookups) => readonly string[], remedy: Remedy) => {
    const lacking = answers.filter((lookups) => select(lookups).length > 0);
    const names = listSome([...new Set(lacking.flatMap(select))]);
    return lacking.length === 0 ? [] : [{ text: `for ${names} on ${nameNodes(lacking)}`, remedy }];
  };
  const needs = [
    ...findNeed(({ isServerFirst }) => (isServerFirst ? ['every name'] : []), PUT_FILES_FIRST),
    ...findNeed(
      ({ names }) => names,
      advise(`To add the missing names to ${HOSTS_FILE}, run`, 'gnt-ha setup'),
    ),
    ...findNeed(
      ({ devices }) => devices,
      advise(`Use IP addresses for fence devices, or add them to ${HOSTS_FILE}`),
    ),
  ];
  if (needs.length > 0) {
    const text = `a failover may wait for a name server, which is asked ${needs.map((need) => need.text).join('; and ')}`;
    return warningUnlessAccepted(
      facts,
      'dns',
      text,
      needs.flatMap(({ remedy }) => remedy),
    );
  }
  const unread = nameNodes(known.filter(({ lookups }) => lookups === undefined));
  if (unread !== '') {
    return unknown(`ssconf cannot be read on ${unread}`, advise('Run', 'gnt-cluster redist-conf'));
  }
  return unresponsive ?? ok('each node finds the nodes, the cluster and the fence devices without DNS');
}
