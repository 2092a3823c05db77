// Names and addresses of the lab's hosts. 192.0.2.0/24 is reserved for documentation (RFC 5737).

import { isVagrant } from './backend.ts';

export const domain = 'lab.test';
export const clusterName = `gcluster.${domain}`;
export const clusterAddress = '192.0.2.100';
/** The maximum number of hosts. /etc/hosts lists all of them, so that a lab can grow. */
export const MAX_HOSTS = 9;

/** The network device that has the master IP. */
export const clusterDevice = isVagrant ? 'gnt-br0' : 'eth0';

/** The addresses of the instances that answer pings on virtual machines, by name. */
export const guestAddresses: ReadonlyMap<string, string> = new Map(
  ['shop', 'wiki', 'mail', 'blog'].map((name, index) => [name, `192.0.2.${201 + index}`]),
);

/** The addresses and ports of the real guests' network. They must match those in guests/image/. */
export const guestNetwork = {
  clientAddress: '203.0.113.1',
  broadcastAddress: '203.0.113.255',
  acknowledgementPort: 7777,
  orderPort: 7778,
  /** The port on `bmcAddress` to which the guests' consoles connect. */
  consolePort: 7779,
} as const;

/** The address of all BMCs. Each has its own port. */
export const bmcAddress = '192.0.2.1';
/** The port to which host/lab-bmc sends its power commands. */
export const bmcControlPort = 9620;
/** The BMCs' credentials, which match those in the documentation. */
export const bmcLogin = { user: 'u', password: 'p' } as const;

export function bmcPort(host: string): number {
  return bmcControlPort + hostNumber(host);
}

/** Returns the names of the first `count` hosts: h1, h2 and so on. */
export function hostNames(count: number): readonly string[] {
  return Array.from({ length: count }, (_, index) => `h${index + 1}`);
}

export function hostNumber(host: string): number {
  const number = Number(/^h([1-9])$/.exec(host)?.[1]);
  if (!Number.isInteger(number)) throw new Error(`${host} is not a lab host's name: h1 to h${MAX_HOSTS}`);
  return number;
}

export function hostAddress(host: string): string {
  return `192.0.2.${10 + hostNumber(host)}`;
}

/** Returns a host's address on the second network. Hosts in namespaces get that network from links.ts. */
export function replicationAddress(host: string): string {
  return `198.51.100.${10 + hostNumber(host)}`;
}

/** Returns the host's name in Ganeti. Pacemaker uses the short name. */
export function fullName(host: string): string {
  return `${host}.${domain}`;
}

/** Returns the name without the domain, as Pacemaker uses it for hosts and drills for instances. */
export function shortName(inGaneti: string): string {
  return inGaneti.replace(`.${domain}`, '');
}
