// Which names of the cluster this node could not find without a name server. It asks no server, so it never waits.

import * as v from 'valibot';
import {
  asksServerFirst,
  HOSTS_FILE,
  isHostName,
  isListed,
  NSSWITCH_FILE,
  parseHosts,
} from '../cluster/rules/hosts-file.ts';
import type { Env } from '../env/env.ts';
import { readText } from '../env/process.ts';
import type { ConfiguredDevice } from '../fencing/devices.ts';
import { readClusterName, readSsconf } from '../ganeti/ssconf.ts';

export const LOOKUPS = v.object({
  /** Of the nodes and the cluster. */
  names: v.array(v.string()),
  /** Of the BMCs and other fence devices. */
  devices: v.array(v.string()),
  /** Names to which a line of setup gives another address than Ganeti has now. */
  outdated: v.optional(v.array(v.string())),
  /** A server is asked before /etc/hosts. */
  isServerFirst: v.boolean(),
});

export type Lookups = v.InferOutput<typeof LOOKUPS>;

/** Returns the names that are not in /etc/hosts. Undefined if ssconf cannot be read. */
export function reportLookups(
  { files, host }: Pick<Env, 'files' | 'host'>,
  devices: readonly ConfiguredDevice[],
): Lookups | undefined {
  const { ssconf } = readSsconf(files);
  if (ssconf === undefined) return undefined;
  const entries = parseHosts(readText({ files }, HOSTS_FILE));
  const findMissing = (names: readonly string[], like?: string): string[] =>
    [...new Set(names)].filter((name) => isHostName(name) && !isListed(entries, name, like));
  const { nodeList, masterIp, primaryIps } = ssconf;
  const cluster = readClusterName(files) ?? '';
  const inGaneti = new Map([...primaryIps, [cluster, masterIp]]);
  return {
    // Each daemon, job and command of Ganeti begins with a lookup of `uname -n`.
    names: findMissing([host.nodename, ...nodeList, cluster], masterIp),
    outdated: entries.flatMap(({ isOwn, address, names: [name = ''] }) =>
      isOwn && address !== (inGaneti.get(name) ?? address) ? [name] : [],
    ),
    devices: findMissing(devices.map(({ options }) => options.ip ?? options.ipaddr ?? '')),
    isServerFirst: asksServerFirst(readText({ files }, NSSWITCH_FILE)),
  };
}
