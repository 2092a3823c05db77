// Proposes BMC addresses for the fence devices, from what each node reports about its own BMC.
// A compromised node could report another machine's address. That machine would then get the BMC password,
// and be powered off instead of the node. An address is therefore used only if an administrator has confirmed
// it, or has configured a BMC network that contains it.

import { createNetworkFilter, isIpAddress } from '../../env/ip-addresses.ts';
import { talksToBmc } from '../../fencing/rules.ts';
import {
  type ConfigMistake,
  type FenceDeviceSettings,
  findMapKeyMatchingNodeName,
  toConfigMistake,
} from './config-values.ts';
import { parseAddress } from './device-addresses.ts';
import type { HostReport } from './facts.ts';
import { toFenceAgentName } from './fence-devices.ts';

/** A BMC address that a node has reported, and that setup offers to use. */
export interface BmcAddressProposal {
  readonly node: string;
  readonly address: string;
  /**
   * Whether the address needs no confirmation, because it is in the BMC `network` of the configuration file.
   */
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

/**
 * Proposes a BMC address for each reachable node that has none in the configuration file yet. Fails if any of
 * these nodes has not reported exactly one usable address.
 */
export function proposeBmcAddresses(
  device: FenceDeviceSettings | undefined,
  { nodes, masterIp }: BmcFacts,
): { readonly kind: 'proposed'; readonly proposals: readonly BmcAddressProposal[] } | ConfigMistake {
  if (device === undefined || !talksToBmc(toFenceAgentName(device))) {
    return { kind: 'proposed', proposals: [] };
  }

  const names = nodes.map(({ name }) => name);
  const used = [
    masterIp,
    ...nodes.flatMap(({ addresses, report }) => [...addresses, ...(report?.bmcAddresses ?? [])]),
    ...Object.values(device.nodes ?? {}).map((address) => parseAddress(address).ip),
  ];

  const isInNetwork = createNetworkFilter(device.network === undefined ? [] : [device.network]);
  const proposals: (BmcAddressProposal & { readonly doubt: string | undefined })[] = [];
  for (const { name: node, report } of nodes) {
    if (report === undefined || findMapKeyMatchingNodeName(device.nodes, node, names) !== undefined) continue;

    const [address = ''] = report.bmcAddresses;
    const doubt = findDoubt(report.bmcAddresses, used);
    proposals.push({ node, address, isAccepted: isInNetwork(address), doubt });
  }

  const refused = proposals.filter(({ doubt }) => doubt !== undefined);
  if (refused.length === 0) return { kind: 'proposed', proposals };

  const causes = [...Map.groupBy(refused, ({ doubt }) => doubt)].map(([doubt, group]) => {
    const nodeList = group.map(({ node }) => node).join(', ');
    return `Cannot determine the BMC address of ${nodeList}: ${doubt}`;
  });
  const example = refused.map(({ node }) => `${node}=ADDRESS`).join();
  return toConfigMistake(`${causes.join('. ')}. Add: --bmc ${example}`);
}

/** The reserved IPv4 ranges, such as loopback and multicast, in which no BMC can be (RFC 6890). */
const RESERVED = ['0.0.0.0/8', '127.0.0.0/8', '169.254.0.0/16', '224.0.0.0/3'];

function isUsable(address: string): boolean {
  return isIpAddress(address) && !address.includes(':') && !createNetworkFilter(RESERVED)(address);
}

/**
 * Returns why the BMC addresses that a node has reported cannot be used, or undefined if they can.
 *
 * @param used All known addresses, including the reported ones.
 */
function findDoubt(reported: readonly string[], used: readonly string[]): string | undefined {
  if (reported.length === 0) return '"ipmitool lan print" shows none there';
  if (!reported.every(isUsable)) return 'the reported address is not usable';
  if (reported.length > 1) return `the BMC has several (${reported.join(', ')})`;

  const isShared = used.filter((address) => address === reported[0]).length > 1;
  return isShared ? `${reported[0]} is also the address of a node or of another BMC` : undefined;
}

/** Returns the /24 network that contains all proposed addresses, or undefined if there is none. */
export function findCommonBmcSubnet(proposals: readonly BmcAddressProposal[]): string | undefined {
  const [network, ...others] = new Set(proposals.map(({ address }) => address.replace(/\d+$/, '0/24')));
  return others.length === 0 ? network : undefined;
}
