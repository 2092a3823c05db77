// Says in a few lines what a plan of setup does.

import { listSome } from '../../env/format.ts';
import { isOwnConf } from '../../pacemaker/corosync-conf.ts';
import type { ConfigurationPart } from './configuration.ts';
import type { MembershipStep, SetupFacts } from './facts.ts';
import { reportOfMaster } from './remote.ts';

interface Pieces {
  /** What happens to the configuration file, and to the secrets. */
  readonly copies: readonly string[];
  /** The steps that restore hooks, or change /etc/hosts. */
  readonly upkeep: readonly MembershipStep[];
  readonly tags: readonly MembershipStep[];
  readonly steps: readonly MembershipStep[];
  readonly notify: readonly string[];
  readonly parts: readonly ConfigurationPart[];
  readonly last: readonly MembershipStep[];
}

/** Each line begins with a verb. */
export function outlinePlan(
  facts: SetupFacts,
  { copies, upkeep, tags, steps, notify, parts, last }: Pieces,
): readonly string[] {
  const join = (pieces: readonly { readonly text: string }[]): readonly string[] =>
    pieces.length === 0 ? [] : [listSome([...new Set(pieces.map(({ text }) => text))], '; ')];
  const nodes = facts.nodes.flatMap(({ name, report }) => (report === undefined ? [] : [name]));
  const isNew = steps.length > 0 && !isOwnConf(reportOfMaster(facts)?.corosyncConf);
  return [
    ...(isNew
      ? [`form a new Pacemaker cluster of ${listSome(nodes)}, which starts at each boot`]
      : join(steps)),
    ...copies,
    ...new Set(tags.map(({ text }) => text)),
    ...parts.map(({ text }) => text),
    ...notify,
    ...join([...upkeep, ...last]),
  ];
}
