// Reads from corosync.conf the members, the settings that decide which partition has quorum, and the encryption.

import type { Result, UnknownResult } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { isSameNode, isShortNameOf } from '../ganeti/names.ts';
import {
  type ConfItem,
  listSectionsNamed,
  listSettings,
  parseConf,
  readConfValue,
} from './corosync-syntax.ts';

export const COROSYNC_CONF_FILE = '/etc/corosync/corosync.conf';

/**
 * The first line of a corosync.conf that `gnt-ha setup` wrote. Later runs of setup edit the file only if it
 * has this line, which may have moved.
 */
export const WRITTEN_BY_SETUP_HEADER =
  '# Written by gnt-ha setup. Run it again when Ganeti nodes were added or removed.';

/** Whether `gnt-ha setup` wrote this text of corosync.conf. */
export function isWrittenBySetup(conf: string | undefined): boolean {
  return conf?.includes(WRITTEN_BY_SETUP_HEADER) === true;
}

/** The settings that decide which partition has quorum, and how the messages are protected. */
export interface CorosyncConf {
  readonly security: 'none' | 'authenticated' | 'encrypted';
  readonly twoNode: boolean;
  readonly nodes: number;
  /**
   * The names of further settings in use that affect quorum, such as `quorum.device`. See corosync.conf(5).
   */
  readonly others: readonly string[];
}

export type CorosyncConfReadResult = Result<CorosyncConf, UnknownResult>;

const OTHER_SETTINGS = [
  'quorum.device',
  'quorum.last_man_standing',
  'quorum.auto_tie_breaker',
  'quorum.expected_votes',
  'nodelist.node.quorum_votes',
] as const;

const WAIT_FOR_ALL = 'quorum.wait_for_all';

/** Whether corosync.conf enables `two_node`. Returns false if the file cannot be read. */
export function hasTwoNode(env: Pick<Env, 'files'>): boolean {
  const corosync = readCorosyncConf(env);
  return corosync.kind === 'ok' && corosync.value.twoNode;
}

/**
 * Reads the settings from corosync.conf. The running Corosync may use older ones, if the file was
 * changed without a reload.
 */
export function readCorosyncConf({ files }: Pick<Env, 'files'>): CorosyncConfReadResult {
  const file = files.read(COROSYNC_CONF_FILE);
  if (file.kind !== 'ok') {
    const message = file.kind === 'missing' ? 'is missing' : `cannot be read (${file.message})`;
    return { kind: 'unknown', message: `${COROSYNC_CONF_FILE} ${message}` };
  }

  const conf = parseConf(file.value);
  const settings = listSettings(conf);
  const twoNode = settings.find(([path]) => path === 'quorum.two_node')?.[1];
  const nodes = settings.filter(([path]) => path === 'nodelist.node').length;

  const others: string[] = OTHER_SETTINGS.filter((name) =>
    settings.some(([path, value]) => path === name && value !== '0'),
  );
  // Report `wait_for_all` only if it is explicitly disabled. An enabled one is normal, because `two_node`
  // implies it.
  for (const [path, value] of settings) {
    if (path === WAIT_FOR_ALL && value === '0') others.push(path);
  }

  return {
    kind: 'ok',
    value: { security: readSecurity(conf), twoNode: Number(twoNode) === 1, nodes, others },
  };
}

/**
 * Returns how Corosync protects its messages. The default is not at all, and `crypto_hash` and `crypto_cipher`
 * override `secauth` (corosync.conf(5)).
 */
function readSecurity(conf: readonly ConfItem[]): CorosyncConf['security'] {
  const isOn = (name: string): boolean => {
    const value = readConfValue(conf, `totem.${name}`);
    return value === undefined ? readConfValue(conf, 'totem.secauth') === 'on' : value !== 'none';
  };

  if (!isOn('crypto_hash')) return 'none';
  return isOn('crypto_cipher') ? 'encrypted' : 'authenticated';
}

/** A section `node` of corosync.conf. */
export interface CorosyncNode {
  /** The node's name, or an empty string if the section has none. */
  readonly name: string;
  readonly id: number;
  /** The node's address on each link. A handwritten file may have host names here. */
  readonly addresses: readonly string[];
  readonly items: readonly ConfItem[];
}

/** Returns the members in corosync.conf, or none if the file cannot be read. */
export function readCorosyncNodes({ files }: Pick<Env, 'files'>): readonly CorosyncNode[] {
  return parseCorosyncNodes(files.read(COROSYNC_CONF_FILE).value ?? '');
}

/**
 * Returns this host's name in Pacemaker, which stays the same when the host name changes. Like Corosync, it
 * looks for the host in corosync.conf by name and then by address. Without an entry, it returns the host name.
 */
export function readOwnPacemakerName({ files, host }: Pick<Env, 'files' | 'host'>): string {
  const nodes = readCorosyncNodes({ files });
  // The file that Debian installs lists a "node1" at the loopback address on every host.
  const isOwnAddress = (address: string): boolean =>
    address !== '127.0.0.1' && host.addresses().includes(address);

  const own =
    nodes.find(({ name }) => isSameNode(name, host.nodename)) ??
    nodes.find(({ name }) => isShortNameOf(name, host.nodename)) ??
    nodes.find(({ addresses }) => addresses.some(isOwnAddress));
  return own?.name || host.nodename;
}

/** Parses the text of corosync.conf, and returns the members in its node list. */
export function parseCorosyncNodes(conf: string): readonly CorosyncNode[] {
  return listSectionsNamed(parseConf(conf), 'nodelist')
    .flatMap(({ items }) => listSectionsNamed(items, 'node'))
    .map(({ items }) => ({
      name: readConfValue(items, 'name') ?? '',
      id: Number(readConfValue(items, 'nodeid') ?? 0),
      addresses: listLinks(items).map(([, address]) => address),
      items,
    }));
}

/**
 * The start of a comment that `gnt-ha setup` writes into each `node` section of corosync.conf.
 *
 * The comment lists the addresses that setup has copied from Ganeti. Without it, setup could not tell its own
 * links from those that an administrator added.
 */
const COPIED = '# Addresses in Ganeti at the last gnt-ha setup: ';

function isCopiedNote(item: ConfItem): item is Extract<ConfItem, { kind: 'text' }> {
  return item.kind === 'text' && item.text.startsWith(COPIED);
}

/**
 * Returns the items of a `node` section with an up-to-date comment that lists the node's addresses in Ganeti.
 */
export function updateGanetiAddressesComment(
  items: readonly ConfItem[],
  inGaneti: readonly string[],
): readonly ConfItem[] {
  const text = COPIED + inGaneti.join(' ');
  if (items.find(isCopiedNote)?.text === text) return items;
  return [...items.filter((item) => !isCopiedNote(item)), { kind: 'text', text }];
}

/** A Corosync link that uses an address which the node no longer has in Ganeti. */
interface OutdatedLink {
  /** The name of the setting, such as `ring1_addr`. */
  readonly key: string;
  readonly from: string;
  /**
   * The address that the link should use now. Undefined if Ganeti has no replacement for the old address, or
   * if another link already uses the replacement.
   */
  readonly to: string | undefined;
}

/**
 * Returns a node's Corosync links whose address has changed in Ganeti. Only links that `gnt-ha setup` created
 * are considered.
 *
 * @param inGaneti The node's current addresses, from `listNodeAddresses`.
 */
export function listLinksWithOutdatedAddress(
  { items, addresses }: CorosyncNode,
  inGaneti: readonly string[],
): OutdatedLink[] {
  if (inGaneti.length === 0) return [];

  const copied = items.find(isCopiedNote)?.text.slice(COPIED.length).split(' ') ?? [];
  const outdated = listLinks(items).filter(([, from]) => copied.includes(from) && !inGaneti.includes(from));

  return outdated.map(([key, from]) => {
    const to = inGaneti[copied.indexOf(from)];
    return { key, from, to: addresses.includes(to ?? '') ? undefined : to };
  });
}

/** Returns the setting and the address of each link in a section `node`. */
export function listLinks(items: readonly ConfItem[]): ReturnType<typeof listSettings> {
  return listSettings(items).filter(([path]) => /^ring\d_addr$/.test(path));
}
