// Reads from corosync.conf the members, and the settings that decide which partition has quorum.

import type { Unknown } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { type Item, listSettings, parseConf, readConfValue, sectionsIn } from './corosync-syntax.ts';

export const COROSYNC_CONF = '/etc/corosync/corosync.conf';

/** The first line of a corosync.conf that `gnt-ha setup` wrote. Only such a file is changed later. */
export const SETUP_HEADER =
  '# Written by gnt-ha setup. Run it again when Ganeti nodes were added or removed.';

export function isOwnConf(conf: string | undefined): boolean {
  return conf?.startsWith(SETUP_HEADER) === true;
}

/** The settings that decide which partition has quorum. */
export interface CorosyncConf {
  readonly twoNode: boolean;
  readonly nodes: number;
  /** Further settings that change this, by their names in corosync.conf(5), such as `quorum.device`. */
  readonly others: readonly string[];
}

export type CorosyncConfAnswer = { readonly kind: 'known'; readonly conf: CorosyncConf } | Unknown;

const OTHER_SETTINGS = [
  'quorum.device',
  'quorum.last_man_standing',
  'quorum.auto_tie_breaker',
  'quorum.expected_votes',
  'nodelist.node.quorum_votes',
] as const;

const WAIT_FOR_ALL = 'quorum.wait_for_all';

/** Whether the file on disk has `two_node`. False if it cannot be read. */
export function hasTwoNode(env: Pick<Env, 'files'>): boolean {
  const corosync = readCorosyncConf(env);
  return corosync.kind === 'known' && corosync.conf.twoNode;
}

/** Reads the file on disk. The running Corosync may use older settings, if the file was changed without a reload. */
export function readCorosyncConf({ files }: Pick<Env, 'files'>): CorosyncConfAnswer {
  const file = files.read(COROSYNC_CONF);
  if (file.kind !== 'text') {
    const message = file.kind === 'missing' ? 'is missing' : `cannot be read (${file.message})`;
    return { kind: 'unknown', message: `${COROSYNC_CONF} ${message}` };
  }
  const settings = listSettings(parseConf(file.text));
  const twoNode = settings.find(([path]) => path === 'quorum.two_node')?.[1];
  const nodes = settings.filter(([path]) => path === 'nodelist.node').length;
  const others = [
    ...OTHER_SETTINGS.filter((name) => settings.some(([path, value]) => path === name && value !== '0')),
    // `two_node` enables `wait_for_all` by itself, so only a disabled `wait_for_all` is listed.
    ...settings.flatMap(([path, value]) => (path === WAIT_FOR_ALL && value === '0' ? [path] : [])),
  ];
  return { kind: 'known', conf: { twoNode: Number(twoNode) === 1, nodes, others } };
}

/** A section `node` of corosync.conf. */
export interface CorosyncNode {
  /** Empty if the section has none. */
  readonly name: string;
  readonly id: number;
  /** One for each link. In a file that was written by hand, these may be host names. */
  readonly addresses: readonly string[];
  readonly items: readonly Item[];
}

/** Reads the members from the file on disk. Empty if it cannot be read. */
export function readCorosyncNodes({ files }: Pick<Env, 'files'>): readonly CorosyncNode[] {
  return listEntries(files.read(COROSYNC_CONF).text ?? '');
}

/** `conf`: the text of corosync.conf. */
export function listEntries(conf: string): readonly CorosyncNode[] {
  return sectionsIn(parseConf(conf), 'nodelist')
    .flatMap(({ items }) => sectionsIn(items, 'node'))
    .map(({ items }) => ({
      name: readConfValue(items, 'name') ?? '',
      id: Number(readConfValue(items, 'nodeid') ?? 0),
      addresses: listLinks(items).map(([, address]) => address),
      items,
    }));
}

/** Begins a comment in a section `node`. Only this comment tells a link that setup has copied from one of a person. */
const COPIED = '# Addresses in Ganeti at the last gnt-ha setup: ';

function isCopiedNote(item: Item): item is Extract<Item, { kind: 'text' }> {
  return item.kind === 'text' && item.text.startsWith(COPIED);
}

/** Returns the items of a section `node` with a note of these addresses, in place of an older note. */
export function noteCopied(items: readonly Item[], inGaneti: readonly string[]): readonly Item[] {
  const text = COPIED + inGaneti.join(' ');
  if (items.find(isCopiedNote)?.text === text) return items;
  return [...items.filter((item) => !isCopiedNote(item)), { kind: 'text', text }];
}

/**
 * Returns the links that setup has copied from Ganeti, and whose address Ganeti no longer has. `inGaneti`: see
 * `addressesOf`. `key` is such as `ring1_addr`. `to` is undefined if the node has lost that network, or has a link in it.
 */
export function listOutdatedLinks({ items, addresses }: CorosyncNode, inGaneti: readonly string[]) {
  const copied = items.find(isCopiedNote)?.text.slice(COPIED.length).split(' ') ?? [];
  return listLinks(items).flatMap(([key, from]) => {
    if (!copied.includes(from) || inGaneti.includes(from) || inGaneti.length === 0) return [];
    const to = inGaneti[copied.indexOf(from)];
    return [{ key, from, to: addresses.includes(to ?? '') ? undefined : to }];
  });
}

/** Returns the setting and the address of each link in a section `node`. */
export function listLinks(items: readonly Item[]): ReturnType<typeof listSettings> {
  return listSettings(items).filter(([path]) => /^ring\d_addr$/.test(path));
}
