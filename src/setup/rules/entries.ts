// The table of all that setup can be told. Each entry is an option of `gnt-ha setup`, and a key of its file.

import type { Failure } from '../../env/attempt.ts';
import { findUnsafeDevice, isHarmless } from '../../fencing/rules.ts';
import { resolveName } from '../../ganeti/names.ts';
import { MIN_TOKEN_MS } from '../../pacemaker/detection.ts';
import { REPAIR_TYPES } from '../../repair/facts.ts';
import { isTarget } from './receivers.ts';
import { DEFAULT_MEMBERS } from './remote.ts';

export type Pairs = Readonly<Record<string, string>>;

interface EntryValues {
  readonly flag: boolean;
  readonly text: string;
  /** The option may be repeated, and replaces the whole list. */
  readonly list: readonly string[];
  /** NAME=VALUE. The option may be repeated, and changes only the names that it has. */
  readonly pairs: Pairs;
  /** Like `pairs`, by node. The option is NODE=VALUE,... */
  readonly nodes: Pairs;
}

export interface EntrySpec {
  readonly kind: keyof EntryValues;
  /** What the help calls the value. A `file` is a path, and has a secret. */
  readonly value?: string;
  /** The help of `--NAME`. Without it there is only `--no-NAME`. */
  readonly help?: string;
  /** The help of `--no-NAME`, which sets the entry to false. */
  readonly end?: string;
  readonly choices?: readonly string[];
  /** Returns what is wrong with one value, without repeating it. `key`: its name among pairs. */
  readonly findMistake?: (value: string, key: string) => string | undefined;
  /** The entry means nothing without that one. */
  readonly needs?: string;
  /** These options contradict the entry, so they remove it from the file. Their `--no-` forms do not. */
  readonly endedBy?: readonly string[];
}

const FIRST = { needs: 'fence' } as const;

const SECOND = { needs: 'secondFence' } as const;

/** The options that ask for a fencing. */
export const FENCES = ['fence', 'secondFence', 'watchdog'] as const;

/** Fewer than three members have no quorum after a failure. Pacemaker supports up to 32. */
const MEMBERS = { least: 3, most: 32 } as const;

/** With the largest value a dead node is noticed after more than a minute. */
const TOKEN_MS = { least: MIN_TOKEN_MS, most: 30_000 } as const;

/** In the order of the help. `passwordFile` is the option `--password-file`, and the key `password-file`. */
export const ENTRIES = {
  observeOnly: {
    kind: 'flag',
    help: 'only watch and tell; a failed node waits for gnt-ha recover. Needs no fence device, and --fence ends it',
    end: 'end that',
    endedBy: FENCES,
  },
  fence: {
    kind: 'text',
    value: 'agent',
    help: 'fence agent for all nodes, such as ipmilan',
    findMistake: findAgentMistake,
  },
  bmc: {
    ...FIRST,
    kind: 'nodes',
    value: 'list',
    help: 'address of the fence device of each node: NODE=ADDRESS[:PORT],...',
    // An address becomes a part of a file name, and of a command.
    findMistake: (text) =>
      /^[\w[][\w.:%[\]-]*$/.test(text) ? undefined : 'It must be ADDRESS or ADDRESS:PORT',
  },
  user: { ...FIRST, kind: 'text', value: 'name', help: 'user name for the fence devices' },
  passwordFile: {
    ...FIRST,
    kind: 'text',
    value: 'file',
    help: 'file with the password for the fence devices',
  },
  bmcUser: { ...FIRST, kind: 'nodes', value: 'list', help: 'for BMCs with another user: NODE=NAME,...' },
  bmcPasswordFile: {
    ...FIRST,
    kind: 'nodes',
    value: 'file',
    help: 'for BMCs with another password: NODE=FILE,...',
  },
  fenceOption: {
    ...FIRST,
    kind: 'pairs',
    value: 'pair',
    help: 'another option of the fence agent, as NAME=VALUE; may be repeated',
    findMistake: (value, name) => findOptionMistake(name, value, 'fence-options-file'),
  },
  fenceOptionsFile: {
    ...FIRST,
    kind: 'text',
    value: 'file',
    help: 'file with such options, one in each line; for secrets',
  },
  secondFence: {
    kind: 'text',
    value: 'agent',
    help: 'fence agent for the case that the first one fails, such as apc',
    end: 'end that',
    findMistake: findAgentMistake,
  },
  secondPlugs: {
    ...SECOND,
    kind: 'nodes',
    value: 'list',
    help: 'its plugs: NODE=ADDRESS[:PORT]/PLUG,... Join two power cords with +',
    findMistake: (text) =>
      text.split('+').every((cord) => /^[^/]+\/.+$/.test(cord)) ? undefined : 'It must be ADDRESS/PLUG',
  },
  secondUser: { ...SECOND, kind: 'text', value: 'name', help: 'like --user' },
  secondPasswordFile: { ...SECOND, kind: 'text', value: 'file', help: 'like --password-file' },
  secondOption: {
    ...SECOND,
    kind: 'pairs',
    value: 'pair',
    help: 'like --fence-option',
    findMistake: (value, name) => findOptionMistake(name, value, 'second-options-file'),
  },
  secondOptionsFile: { ...SECOND, kind: 'text', value: 'file', help: 'like --fence-options-file' },
  watchdog: {
    kind: 'flag',
    help: 'a node without quorum resets itself, with its guests: alone, or if all devices fail',
    end: 'end that',
  },
  qdevice: {
    kind: 'text',
    value: 'host',
    help: 'for two nodes: a third machine with corosync-qnetd gets a vote',
    end: 'end that',
    // The name becomes a part of corosync.conf.
    findMistake: (text) =>
      /^[A-Za-z0-9:][\w.:-]*$/.test(text) ? undefined : 'It must be the name or the address of a host',
  },
  fencing: {
    kind: 'flag',
    end: 'work without fencing. Then no dead node is marked offline',
    endedBy: FENCES,
  },
  members: {
    kind: 'text',
    value: 'number',
    help: `how many nodes become full members (default: ${DEFAULT_MEMBERS}); the others become remote nodes`,
    findMistake: (text) => findNumberMistake(text, MEMBERS),
  },
  token: {
    kind: 'text',
    value: 'ms',
    help: "Corosync's token timeout; below 3000 it needs two links",
    findMistake: (text) => findNumberMistake(text, TOKEN_MS),
  },
  autorepair: {
    kind: 'text',
    value: 'type',
    help: 'allow this repair for all instances; `failover` starts them on other nodes',
    end: 'end that',
    choices: REPAIR_TYPES,
  },
  notify: {
    kind: 'list',
    value: 'target',
    help: 'who is told of failures: mailto:ADDRESS, the URL of a webhook, or file:PATH with such a URL; may be repeated; replaces those of earlier runs',
    end: 'end that',
    findMistake: findTargetMistake,
  },
} as const satisfies Readonly<Record<string, EntrySpec>>;

export type EntryName = keyof typeof ENTRIES;

/** What the file or a command line has. On a command line an empty text removes an entry, or one of its pairs. */
export type Entries = {
  readonly [Name in EntryName]?:
    | EntryValues[(typeof ENTRIES)[Name]['kind']]
    | ((typeof ENTRIES)[Name] extends { end: string } ? false : never)
    | undefined;
};

export type EntryValue = EntryValues[keyof EntryValues];

export const ENTRY_NAMES = Object.keys(ENTRIES) as readonly EntryName[];

/** The key in the file, and the option without its dashes. */
export function toOptionName(name: string): string {
  return name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

/** An entry, or one of its pairs or items. */
export interface Place {
  readonly entry: EntryName;
  readonly key?: string | undefined;
}

/** A failure that an entry causes. So its message can name the line, or the option. */
export interface Mistake extends Failure {
  readonly place?: Place | undefined;
}

export function mistake(message: string, entry: EntryName, key?: string): Mistake {
  return { kind: 'failed', message, place: { entry, key } };
}

function findAgentMistake(text: string): string | undefined {
  return /^(?:\w+|ganeti-oob)$/.test(text)
    ? undefined
    : 'It must be the name of a fence agent, such as ipmilan';
}

function findNumberMistake(text: string, range: { least: number; most: number }): string | undefined {
  const isInRange = /^\d+$/.test(text) && Number(text) >= range.least && Number(text) <= range.most;
  return isInRange ? undefined : `It must be a number from ${range.least} to ${range.most}`;
}

/** Agents have many names for secrets. So only options that are known to be harmless get into the file. */
function findOptionMistake(name: string, value: string, optionsFile: string): string | undefined {
  if (!/^\w+$/.test(name)) return 'Each option of a fence agent needs the form NAME=VALUE';
  const unsafe = findUnsafeDevice([{ node: '', agent: '', options: { [name]: value } }]);
  if (unsafe !== undefined || isHarmless(name)) return unsafe;
  return `${name} may be a secret. Write ${name}=VALUE into a file, and name that with --${optionsFile}`;
}

/** A target of notifications that is the content of this file. */
export const IN_FILE = 'file:';

/** A URL on the command line is put into such a file before it comes here. */
function findTargetMistake(text: string): string | undefined {
  if (text.startsWith(`${IN_FILE}/`) || (isTarget(text) && text.startsWith('mailto:'))) return undefined;
  return isTarget(text)
    ? `The URL of a webhook is a secret. Write it into a file of its own, and here: ${IN_FILE}/PATH`
    : `It must be mailto:NAME@DOMAIN, a URL with https:// or http://, or ${IN_FILE}/PATH`;
}

/** Each text of a value, with its key. The key of an item is its index. */
export function listTexts(value: EntryValue | undefined): readonly (readonly [string | undefined, string])[] {
  if (typeof value === 'string') return [[undefined, value]];
  return typeof value === 'object' ? Object.entries(value) : [];
}

/** Checks each value by itself. An empty text is no mistake here, because it removes something. */
export function findValueMistake(entries: Entries): Mistake | undefined {
  for (const name of ENTRY_NAMES) {
    const { value, choices, findMistake }: EntrySpec = ENTRIES[name];
    for (const [key, text] of listTexts(entries[name]).filter(([, text]) => text !== '')) {
      if (/\p{Cc}/u.test(text)) return mistake('It has a line break or a control character', name, key);
      if (value === 'file' && !text.startsWith('/')) return mistake('The path must begin with /', name, key);
      if (choices?.includes(text) === false)
        return mistake(`It must be one of ${choices.join(', ')}`, name, key);
      const message = findMistake?.(text, key ?? '');
      if (message !== undefined) return mistake(message, name, key);
    }
  }
  return undefined;
}

/** The key with which these pairs name a node. A node that is not in Ganeti has a short and a full name, too. */
export function findKey(
  pairs: Pairs | undefined,
  node: string,
  nodes: readonly string[],
): string | undefined {
  const keys = Object.keys(pairs ?? {});
  const full = [...keys, node].filter((name) => name.includes('.') && resolveName(name, nodes) === undefined);
  const toName = (key: string): string =>
    resolveName(key, nodes) ?? resolveName(key, [...new Set(full)]) ?? key;
  return keys.find((key) => toName(key) === toName(node));
}

/** The pairs whose key is a node. */
export function listNodePlaces(entries: Entries): readonly (Place & { key: string; text: string })[] {
  return ENTRY_NAMES.filter((entry) => ENTRIES[entry].kind === 'nodes').flatMap((entry) =>
    listTexts(entries[entry]).map(([key = '', text]) => ({ entry, key, text })),
  );
}

/** Finds an entry of the file that would have no effect, because of the others. */
export function findUnusedEntry(entries: Entries, nodes: readonly string[]): Mistake | undefined {
  for (const name of ENTRY_NAMES) {
    const { needs }: EntrySpec = ENTRIES[name];
    const isMissing = needs !== undefined && entries[needs as EntryName] === undefined;
    if (isMissing && listTexts(entries[name]).length > 0)
      return mistake(`${toOptionName(name)} needs a fence agent: --${toOptionName(needs)} AGENT`, name);
  }
  for (const { entry, key } of listNodePlaces(entries)) {
    const first = findKey(entries[entry] as Pairs, key, nodes);
    if (first !== key) return mistake(`${key} and ${first} are the same node`, entry, key);
    if (ENTRIES[entry] !== ENTRIES.secondPlugs && findKey(entries.bmc, key, nodes) === undefined)
      return mistake(`bmc has no address for ${key}`, entry, key);
  }
  return undefined;
}

/** Finds an option that contradicts another one of the same command line. */
export function findContradiction(given: Entries): Mistake | undefined {
  // `--no-observe-only` agrees with the options that end its entry.
  const isAsked = (entry: EntryName): boolean => given[entry] === 'help' in ENTRIES[entry];
  const name = ENTRY_NAMES.find((entry) => isAsked(entry) && findEnder(entry, given));
  return name && mistake(`It contradicts --${toOptionName(findEnder(name, given) ?? '')}`, name);
}

/** Returns the option of this command line that ends the entry. */
export function findEnder(name: EntryName, given: Entries): string | undefined {
  const { endedBy = [] }: EntrySpec = ENTRIES[name];
  return endedBy.find((other) => given[other as EntryName]);
}

/** `value`: undefined removes it. */
export interface Edit extends Place {
  readonly value: EntryValue | undefined;
}

/** Returns what the options change in the file. Empty if it says the same already. `nodes`: Ganeti's names. */
export function planEdits(before: Entries, given: Entries, nodes: readonly string[]): readonly Edit[] {
  return ENTRY_NAMES.flatMap((entry): readonly Edit[] => {
    const [{ kind }, old, wanted] = [ENTRIES[entry], before[entry], given[entry]];
    if (wanted === '' || findEnder(entry, given) !== undefined)
      return old === undefined ? [] : [{ entry, value: undefined }];
    if (wanted === undefined || JSON.stringify(wanted) === JSON.stringify(old)) return [];
    if (kind !== 'pairs' && kind !== 'nodes') return [{ entry, value: wanted }];
    const pairs = (old ?? {}) as Pairs;
    return listTexts(wanted).flatMap(([name = '', text]) => {
      const key = (kind === 'nodes' && findKey(pairs, name, nodes)) || name;
      return (pairs[key] ?? '') === text ? [] : [{ entry, key, value: text === '' ? undefined : text }];
    });
  });
}
