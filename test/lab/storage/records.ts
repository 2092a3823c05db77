// The list of DRBD copies, as a drill sees it in Pacemaker's CIB.

import { type CopyList, findMirrorRecord } from '../../../src/drbd/rules/list.ts';
import { parseCopyList } from '../../../src/drbd/rules/properties.ts';
import { DRBD_HELPER_PATH } from '../../../src/env/paths.ts';
import { SEEN_MAJORITY_ATTRIBUTE } from '../../../src/pacemaker/attributes.ts';
import type { Lab } from '../cluster.ts';
import { shortName } from '../network.ts';
import { NotYet } from '../wait.ts';

/** Reads the list from a host's CIB, by default from the first host that is on and connected. */
export async function readList(lab: Lab, host?: string): Promise<CopyList> {
  const query = ['cibadmin', '--query', '--scope', 'crm_config'];
  const { stdout } = await lab.exec(host ?? (await lab.reachableHost()), query);

  const pairs = [...stdout.matchAll(/<nvpair [^>]*>/g)].map(([tag]) =>
    [/ name="(.*?)"/, / value="(.*?)"/].map((pattern) => pattern.exec(tag)?.[1] ?? ''),
  );
  return parseCopyList(Object.fromEntries(pairs), 'complete');
}

/** Returns the hosts that have a copy which is listed as ahead, in alphabetical order. */
export async function listHostsAhead(lab: Lab, askedHost?: string): Promise<readonly string[]> {
  const { ahead } = await readList(lab, askedHost);
  return [...new Set([...ahead.values()].flat().map(({ node }) => shortName(node)))].sort();
}

/** Waits until exactly these hosts are listed as having writes that their peers lack. */
export async function waitForAheadRecords(
  lab: Lab,
  hosts: readonly string[],
  askedHost?: string,
): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const found = (await listHostsAhead(lab, askedHost)).join(' ');
    return found === hosts.toSorted().join(' ') || new NotYet(`records of [${found}]`);
  };
  await lab.waitFor(`the records of [${hosts.join(' ')}]`, ask, 90_000, 500);
}

/** Returns each listed mirror as "STATE PRIMARY SECONDARY", in alphabetical order. */
export async function listMirrors(lab: Lab, askedHost?: string): Promise<readonly string[]> {
  const list = await readList(lab, askedHost);
  return [...list.mirrors.keys()]
    .flatMap((volume) => findMirrorRecord(list, volume) ?? [])
    .map(({ state, primary, secondary }) => `${state} ${shortName(primary)} ${shortName(secondary)}`)
    .sort();
}

/**
 * Waits until each host has the handler, and has listed all its active mirrors as `current`. This takes a moment
 * after a boot or a pause.
 */
export async function waitUntilListed(lab: Lab, hosts = lab.hosts): Promise<void> {
  const hasSeenMajority = `attrd_updater --query --name ${SEEN_MAJORITY_ATTRIBUTE} | grep -q 'value="1"'`;
  const countMirrors = [
    `test -e ${DRBD_HELPER_PATH}`,
    ...(hosts.length === 2 ? [hasSeenMajority] : []),
    '{ grep -c ro:Primary/ /proc/drbd || true; }',
  ].join(' && ');

  const ask = async (): Promise<true | NotYet> => {
    const listed = await listMirrors(lab, hosts[0]);
    for (const host of hosts) {
      const active = Number((await lab.exec(host, countMirrors)).stdout);
      const current = listed.filter((mirror) => mirror.startsWith(`current ${host} `));
      if (current.length < active) {
        return new NotYet(`${active} mirrors on ${host}; listed: ${listed.join(', ')}`);
      }
    }
    return true;
  };
  await lab.waitFor('the list of all mirrors', ask, 90_000, 500);
}
