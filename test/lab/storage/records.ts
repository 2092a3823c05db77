// What the cluster has recorded about DRBD, as a drill sees it in Pacemaker's CIB.

import { type DrbdCibState, parseDrbdCibState } from '../../../src/drbd/rules/newer-data-records.ts';
import type { Lab } from '../cluster.ts';
import { shortName } from '../network.ts';
import { NotYet } from '../wait.ts';

/** Reads the DRBD records from a host's CIB, by default from the first host that is on and connected. */
export async function readRecords(lab: Lab, host?: string): Promise<DrbdCibState> {
  const query = ['cibadmin', '--query', '--scope', 'crm_config'];
  const { stdout } = await lab.exec(host ?? (await lab.reachableHost()), query);

  const pairs = [...stdout.matchAll(/<nvpair [^>]*>/g)].map(([tag]) =>
    [/ name="(.*?)"/, / value="(.*?)"/].map((pattern) => pattern.exec(tag)?.[1] ?? ''),
  );
  return parseDrbdCibState(Object.fromEntries(pairs));
}

/** Waits until exactly these hosts are recorded as having writes that their peers lack. */
export async function waitForAheadRecords(
  lab: Lab,
  hosts: readonly string[],
  askedHost?: string,
): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { ahead } = await readRecords(lab, askedHost);
    const found = [...new Set(ahead.map(({ node }) => shortName(node)))].sort().join(' ');
    return found === hosts.toSorted().join(' ') || new NotYet(`records of [${found}]`);
  };
  await lab.waitFor(`the records of [${hosts.join(' ')}]`, ask, 90_000, 500);
}

/**
 * Waits until every host is `guarded`, so that it writes alone only after recording that. This takes a moment
 * after a boot or a pause.
 */
export async function waitForGuards(lab: Lab, hosts = lab.hosts): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const guarded = [...(await readRecords(lab)).guards].filter(([, guard]) => guard === 'guarded');
    return guarded.length === hosts.length || new NotYet(guarded.map(([node]) => node).join(' '));
  };
  await lab.waitFor('the promises of all hosts', ask, 90_000, 500);
}
