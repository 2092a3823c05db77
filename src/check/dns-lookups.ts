// Finds the host names of the cluster that this node cannot resolve without DNS. This module only reads files
// and makes no lookup, so a dead name server cannot block it.

import * as v from 'valibot';
import {
  HOSTS_FILE,
  isHostName,
  isInHostsFile,
  isNameServerAskedFirst,
  NSSWITCH_FILE,
  parseHosts,
} from '../cluster/rules/hosts-file.ts';
import type { Env } from '../env/env.ts';
import { readFileOrEmpty } from '../env/process.ts';
import type { ConfiguredDevice } from '../fencing/devices.ts';
import { readClusterName, readSsconf } from '../ganeti/ssconf.ts';

/** The schema of a node's report on how much it depends on DNS. */
export const DNS_REPORT_SCHEMA = v.object({
  /** The node names and the cluster name that are missing from /etc/hosts. */
  names: v.array(v.string()),
  /** The host names of BMCs and other fence devices that are missing from /etc/hosts. */
  devices: v.array(v.string()),
  /** The names that setup added to /etc/hosts and whose address has since changed in Ganeti. */
  outdated: v.optional(v.array(v.string())),
  /** Whether the resolver asks a name server before it reads /etc/hosts. */
  isServerFirst: v.boolean(),
});

export type DnsReport = v.InferOutput<typeof DNS_REPORT_SCHEMA>;

/**
 * Reports the names that are missing or outdated in /etc/hosts. Returns undefined if ssconf cannot be read.
 */
export function reportDnsDependencies(
  { files, host }: Pick<Env, 'files' | 'host'>,
  devices: readonly ConfiguredDevice[],
): DnsReport | undefined {
  const ssconf = readSsconf(files).value;
  if (ssconf === undefined) return undefined;

  const entries = parseHosts(readFileOrEmpty({ files }, HOSTS_FILE));
  const findMissing = (names: readonly string[], like?: string): string[] =>
    [...new Set(names)].filter((name) => isHostName(name) && !isInHostsFile(entries, name, like));

  const { nodeList, masterIp, primaryIps } = ssconf;
  const cluster = readClusterName(files) ?? '';
  const inGaneti = new Map([...primaryIps, [cluster, masterIp]]);
  const outdated: string[] = [];
  for (const { isOwn, address, names } of entries) {
    const [name = ''] = names;
    const current = inGaneti.get(name);
    if (isOwn && current !== undefined && current !== address) outdated.push(name);
  }

  return {
    // Include `uname -n`, because every Ganeti daemon, job and command resolves that name when it starts.
    names: findMissing([host.nodename, ...nodeList, cluster], masterIp),
    outdated,
    devices: findMissing(devices.map(({ options }) => options.ip ?? options.ipaddr ?? '')),
    isServerFirst: isNameServerAskedFirst(readFileOrEmpty({ files }, NSSWITCH_FILE)),
  };
}
