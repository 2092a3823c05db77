// The question of `gnt-ha check` whether a failover would wait for a name server.

import { HOSTS_FILE, NSSWITCH_FILE } from '../../cluster/rules/hosts-file.ts';
import { listSome } from '../../env/format.ts';
import type { Lookups } from '../lookups.ts';
import {
  adviseSilent,
  type FactsOnMaster,
  type Finding,
  ok,
  unknown,
  warning,
  warningUnlessAccepted,
} from './finding.ts';

/** The name server is often a guest of the node that has died. */
export function assessLookups(facts: FactsOnMaster): Finding {
  const answers = [...facts.master.readiness].map(([node, answer]) => ({
    node,
    lookups: answer.kind === 'known' ? answer.value.lookups : undefined,
  }));
  const wrong = answers.flatMap(({ node, lookups }) =>
    (lookups?.outdated ?? []).map((name) => `${name} on ${node}`),
  );
  if (wrong.length > 0) {
    const text = `${HOSTS_FILE} has another address than Ganeti for ${listSome(wrong)}`;
    return { ...warning(text, 'Run on the master: gnt-ha setup'), isDue: true };
  }
  const needs = NEEDS.flatMap(({ select, remedy }) => {
    const lacking = answers.filter(({ lookups }) => lookups !== undefined && select(lookups).length > 0);
    const names = new Set(lacking.flatMap(({ lookups }) => (lookups === undefined ? [] : select(lookups))));
    const text = `for ${listSome([...names])} on ${listSome(lacking.map(({ node }) => node))}`;
    return lacking.length === 0 ? [] : [{ text, remedy }];
  });
  if (needs.length > 0)
    return warningUnlessAccepted(
      facts,
      'dns',
      `a failover may wait for a name server, which is asked ${needs.map(({ text }) => text).join('; and ')}`,
      needs.map(({ remedy }) => remedy).join('. '),
    );
  const silent = answers.flatMap(({ node, lookups }) => (lookups === undefined ? [node] : []));
  return silent.length === 0
    ? ok('each node finds the nodes, the cluster and the fence devices without DNS')
    : unknown(
        `it is not known which names need DNS on ${listSome(silent)}`,
        adviseSilent(facts.master.readiness.values()),
      );
}

const NEEDS: readonly {
  readonly select: (lookups: Lookups) => readonly string[];
  readonly remedy: string;
}[] = [
  {
    select: ({ isServerFirst }) => (isServerFirst ? ['every name'] : []),
    remedy: `Put "files" first in the line "hosts" of ${NSSWITCH_FILE}`,
  },
  { select: ({ names }) => names, remedy: `For the missing lines of ${HOSTS_FILE}, run: gnt-ha setup` },
  {
    select: ({ devices }) => devices,
    remedy: `Give each fence device an address in place of its name, or add the name to ${HOSTS_FILE}`,
  },
];
