// Proposes the BMC addresses that the nodes report about themselves.
// A node could name any machine, which would then get the password and be powered off in its place. An address is
// therefore used only after an administrator has confirmed it, or the network that it is in.

import { talksToBmc } from '../../fencing/rules.ts';
import { toAgentName } from './devices.ts';
import { type DeviceEntry, findKey, type Mistake, mistake } from './entries.ts';
import type { HostReport } from './facts.ts';

export interface BmcProposal {
  readonly node: string;
  readonly address: string;
  /** It is in the device's `network`. */
  readonly isAccepted: boolean;
}

interface BmcFacts {
  readonly masterIp: string;
  readonly nodes: readonly {
    readonly name: string;
    readonly addresses: readonly string[];
    readonly report?: Pick<HostReport, 'bmcAddresses'> | undefined;
  }[];
}

/** Returns an address for each node that has answered, and that has none in the first fence device. */
export function proposeBmcs(
  device: DeviceEntry | undefined,
  { nodes, masterIp }: BmcFacts,
): { readonly kind: 'proposed'; readonly proposals: readonly BmcProposal[] } | Mistake {
  if (device === undefined || !talksToBmc(toAgentName(device))) return { kind: 'proposed', proposals: [] };
  const names = nodes.map(({ name }) => name);
  const used = [
    masterIp,
    ...nodes.flatMap(({ addresses, report }) => [...addresses, ...(report?.bmcAddresses ?? [])]),
    ...Object.values(device.nodes ?? {}).map((address) => address.replace(/:\d+$/, '')),
  ];
  const found = nodes.flatMap(({ name: node, report }) => {
    if (report === undefined || findKey(device.nodes, node, names) !== undefined) return [];
    const [address = ''] = report.bmcAddresses;
    const doubt = findDoubt(report.bmcAddresses, used);
    return [{ node, address, isAccepted: isInNetwork(address, device.network), doubt }];
  });
  const refused = found.filter(({ doubt }) => doubt !== undefined);
  if (refused.length === 0) return { kind: 'proposed', proposals: found };
  const causes = [...Map.groupBy(refused, ({ doubt }) => doubt)].map(
    ([doubt, group]) =>
      `Cannot determine the BMC address of ${group.map(({ node }) => node).join(', ')}: ${doubt}`,
  );
  return mistake(`${causes.join('. ')}. Add: --bmc ${refused.map(({ node }) => `${node}=ADDRESS`).join()}`);
}

/** "This network", loopback, link-local, and multicast with all above it (RFC 6890). */
const RESERVED = ['0.0.0.0/8', '127.0.0.0/8', '169.254.0.0/16', '224.0.0.0/3'];

/** Without leading zeros, which some programs read as octal. */
const IPV4 = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?=\d)|$)){4}$/;

/** `used`: all known addresses, including the reported ones. */
function findDoubt(reported: readonly string[], used: readonly string[]): string | undefined {
  if (reported.length === 0) return '"ipmitool lan print" shows none there';
  if (reported.some((address) => !IPV4.test(address) || RESERVED.some((net) => isInNetwork(address, net)))) {
    return 'the reported address is not usable';
  }
  if (reported.length > 1) return `the BMC has several (${reported.join(', ')})`;
  const isShared = used.filter((address) => address === reported[0]).length > 1;
  return isShared ? `${reported[0]} is also the address of a node or of another BMC` : undefined;
}

function isInNetwork(address: string, network: string | undefined): boolean {
  const [base, bits] = network?.split('/') ?? [];
  const prefixOf = (ip: string): number =>
    ip.split('.').reduce((sum, octet) => sum * 256 + Number(octet), 0) >>> (32 - Number(bits));
  return base !== undefined && prefixOf(address) === prefixOf(base);
}

/** The /24 network of these addresses, if they have only one. */
export function findCommonNetwork(proposals: readonly BmcProposal[]): string | undefined {
  const [network, ...others] = new Set(proposals.map(({ address }) => address.replace(/\d+$/, '0/24')));
  return others.length === 0 ? network : undefined;
}
