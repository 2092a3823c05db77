// Checks and compares IP addresses and networks with Node's own functions.

/** Loads `node:net` at its first use, because each monitor imports this module and must start quickly. */
function loadNet(): typeof import('node:net') {
  return process.getBuiltinModule('node:net');
}

interface Network {
  readonly address: string;
  readonly prefixLength: number;
  readonly family: 'ipv4' | 'ipv6';
}

/** Parses ADDRESS or ADDRESS/LENGTH. A single address is a network with the greatest prefix length. */
function parseNetwork(text: string): Network | undefined {
  const [, address = '', length] = /^([^/]+)(?:\/(0|[1-9]\d{0,2}))?$/.exec(text) ?? [];
  const version = loadNet().isIP(address);
  const bits = version === 4 ? 32 : 128;
  const prefixLength = Number(length ?? bits);
  if (version === 0 || prefixLength > bits) return undefined;

  return { address, prefixLength, family: version === 4 ? 'ipv4' : 'ipv6' };
}

export function isIpAddress(text: string): boolean {
  return loadNet().isIP(text) !== 0;
}

/** Whether the text is an IP address, or a network such as 192.0.2.0/24. */
export function isIpAddressOrNetwork(text: string): boolean {
  return parseNetwork(text) !== undefined;
}

/** Returns a function that says whether an address is in one of the networks. An invalid one matches nothing. */
export function createNetworkFilter(networks: readonly string[]): (address: string) => boolean {
  const list = new (loadNet().BlockList)();
  for (const network of networks.map(parseNetwork)) {
    if (network !== undefined) list.addSubnet(network.address, network.prefixLength, network.family);
  }

  return (address) => list.check(address, parseNetwork(address)?.family);
}

/**
 * Returns a peer's address as an administrator would write it: without the interface of a link-local address,
 * and without the prefix with which an IPv6 socket shows an IPv4 peer.
 */
export function normalizePeerAddress(address: string): string {
  return address.replace(/^::ffff:(?=\d+\.)|%.*/gi, '');
}
