// Joins the file of setup with the options of one run, and reads the secrets that they name. Changes nothing.

import type { Failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import {
  BMC_PASSWORD_FILE,
  FENCE_OPTIONS_FILE,
  SECOND_OPTIONS_FILE,
  SECOND_PASSWORD_FILE,
  SETUP_FILE,
  WEBHOOK_FILE_PREFIX,
} from '../env/paths.ts';
import { hashContent, hashText, readCopiesOf } from './observe.ts';
import { type Copies, chooseNewest, isEdited, planRecord, type SharedFile } from './rules/copies.ts';
import { listPasswordFiles, readOptionsFile } from './rules/devices.ts';
import { planForgetting } from './rules/differences.ts';
import {
  ENTRIES,
  type Entries,
  findContradiction,
  findKey,
  findUnusedEntry,
  findValueMistake,
  IN_FILE,
  listTexts,
  type Mistake,
  mistake,
  type Place,
  planEdits,
  toOptionName,
} from './rules/entries.ts';
import { COPY_PATH, type SetupFacts, type SetupRecord } from './rules/facts.ts';
import { isTarget } from './rules/receivers.ts';

export interface SetupSettings {
  readonly kind: 'settings';
  /** Those of the file, after the options have changed them. */
  readonly entries: Entries;
  /** What each node shall have: the file and the secrets. */
  readonly copies: Copies;
  /** Undefined only for a hook in a cluster without a file. */
  readonly record: SetupRecord | undefined;
  /** The paths of the copies whose content is new in this run. */
  readonly changed: readonly string[];
  /** Whether an earlier setup has copied this file, so that it may be deleted. */
  isCopied(source: string | undefined): boolean;
  /** Returns the message, after the option or the line that it is about. */
  explain(found: Pick<Mistake, 'message' | 'place'>): string;
}

/** The files of the last setup, by path, and its record. */
interface StoredSetup {
  readonly texts: ReadonlyMap<string, string>;
  readonly record: SetupRecord | undefined;
}

const NEW_FILE = `# The settings of gnt-ha setup. Each key is one of its options. Never write a secret here.
# Edit this file on the Ganeti master, then run: gnt-ha setup
`;

/**
 * Returns what this run has to apply. A failure names the line or the option. `isForHook`: nobody reads the plan, so
 * it only takes a removed node out of the file, and a file that was edited since the last setup counts as empty.
 */
export async function loadSettings(
  env: Env,
  facts: SetupFacts,
  options: Entries,
  isForHook: boolean,
): Promise<SetupSettings | (Failure & { readonly isMistake?: true })> {
  const newest = chooseNewest(facts);
  if (newest.kind === 'failed') return newest;
  const read = await readCopiesOf(env, facts, newest.node);
  if (read.kind === 'failed') return read;
  const { report } = newest.node;
  const { given, urls } = hideWebhooks(options);
  const stored = { texts: read.texts, record: report?.record };
  const { parseFile, editFile } = await import('./file.ts');
  const nodes = facts.nodes.map(({ name }) => name);
  const old = isForHook && isEdited(report) ? '' : stored.texts.get(SETUP_FILE);
  const text = old ?? NEW_FILE;
  const before = parseFile(text);
  if (before.kind === 'wrong') return refuse(`${SETUP_FILE}, line ${before.line}: ${before.message}`);
  const explainLine = explainWith({}, old === undefined ? () => undefined : before.findLine);
  const explain = explainWith(given, old === undefined ? () => undefined : before.findLine);
  const [inFile, inOptions] = [findValueMistake(before.entries), findValueMistake(given)];
  if (inFile !== undefined) return refuse(explainLine(inFile));
  const wrong = inOptions ?? findContradiction(given);
  if (wrong !== undefined) return refuse(explain(wrong));
  const edits = isForHook ? planForgetting(before.entries, facts) : planEdits(before.entries, given, nodes);
  const edited = editFile(text, edits);
  const after = parseFile(edited);
  if (after.kind === 'wrong') return refuse(after.message);
  const { entries } = after;
  const unused = findUnusedEntry(entries, nodes);
  if (unused !== undefined) return refuse(explain(unused));
  const isCopied: SetupSettings['isCopied'] = (source) => hasCopyOf(stored, source);
  const common = { kind: 'settings', entries, explain, isCopied } as const;
  const run = { nowMs: env.clock.now(), cluster: facts.clusterName };
  if (isForHook) return { ...common, ...keepCopies(stored, edited === text ? undefined : edited, run) };
  const secrets = readSecrets(env, { entries, given, nodes }, { ...stored, urls });
  if (secrets.kind === 'failed') return refuse(explain(secrets));
  const copies = new Map([[SETUP_FILE, toCopy(SETUP_FILE, edited)], ...secrets.copies]);
  const record = planRecord(stored.record, copies, listOptionNames(copies, [before.entries, entries]), run);
  return { ...common, copies, record, changed: listChanged(stored, copies) };
}

function hasCopyOf({ record }: StoredSetup, source: string | undefined): boolean {
  return Object.entries(record?.copies ?? {}).some(
    ([path, copy]) => copy.source === source && path !== source,
  );
}

function refuse(message: string): Failure & { readonly isMistake: true } {
  return { kind: 'failed', message, isMistake: true };
}

function isGiven(given: Entries, { entry, key }: Place): boolean {
  const value = given[entry];
  if (value === undefined) return false;
  // The file may have the full name of a node, and the option its short one.
  const isSameKey = (other = ''): boolean => other.split('.')[0] === key?.split('.')[0];
  return key === undefined || listTexts(value).some(([other]) => isSameKey(other));
}

function explainWith(
  given: Entries,
  findLine: (place: Place) => number | undefined,
): SetupSettings['explain'] {
  return ({ message, place }) => {
    if (place === undefined) return message;
    if (isGiven(given, place))
      return `--${given[place.entry] === false ? 'no-' : ''}${toOptionName(place.entry)}: ${message}`;
    const line = findLine(place);
    return line === undefined ? message : `${SETUP_FILE}, line ${line}: ${message}`;
  };
}

/** Gives each URL of `--notify` a file of its own. `urls`: by the path of that file. */
function hideWebhooks(options: Entries): { given: Entries; urls: ReadonlyMap<string, string> } {
  const urls = new Map<string, string>();
  const hide = (target: string): string => {
    if (!isTarget(target) || target.startsWith('mailto:')) return target;
    const host = URL.parse(target)?.hostname.replaceAll(/[^\w.-]/g, '');
    const path = `${WEBHOOK_FILE_PREFIX}${host}-${hashText(target).slice(0, 8)}`;
    urls.set(path, target);
    return `${IN_FILE}${path}`;
  };
  const { notify } = options;
  return { given: Array.isArray(notify) ? { ...options, notify: notify.map(hide) } : options, urls };
}

/** Where each node has the URL that a target `file:PATH` names. */
function findWebhookCopy(source: string): string {
  const isOwn = source.startsWith(WEBHOOK_FILE_PREFIX) && COPY_PATH.test(source);
  return isOwn ? source : `${WEBHOOK_FILE_PREFIX}${hashText(source).slice(0, 8)}`;
}

/** The mail addresses and URLs. Undefined if the file says nothing about them. */
export function listTargets({ entries: { notify }, copies }: SetupSettings): readonly string[] | undefined {
  const read = (target: string): string =>
    copies.get(findWebhookCopy(target.slice(IN_FILE.length)))?.content.trim() ?? '';
  if (notify === undefined) return undefined;
  return (notify || []).map((target) => (target.startsWith(IN_FILE) ? read(target) : target));
}

function toCopy(source: string, content: string): SharedFile {
  return { source, content, hash: hashContent(content) };
}

/** For a hook. `edited`: the new text of the file, if it changes. */
function keepCopies(
  { texts, record }: StoredSetup,
  edited: string | undefined,
  run: Parameters<typeof planRecord>[3],
): Pick<SetupSettings, 'copies' | 'record' | 'changed'> {
  const kept = [...texts].filter(([path]) => record === undefined || path in record.copies);
  const copies = new Map(kept.map(([path, text]) => [path, toCopy(path, text)]));
  if (edited === undefined || record === undefined) return { copies, record, changed: [] };
  const file = toCopy(SETUP_FILE, edited);
  const described = Object.entries({ ...record.copies, [SETUP_FILE]: file });
  return {
    copies: copies.set(SETUP_FILE, file),
    record: planRecord(record, described, [], run),
    changed: [],
  };
}

interface SetupInput {
  readonly entries: Entries;
  readonly given: Entries;
  /** Ganeti's names. */
  readonly nodes: readonly string[];
}

const FIXED_COPIES = [
  ['passwordFile', BMC_PASSWORD_FILE],
  ['fenceOptionsFile', FENCE_OPTIONS_FILE],
  ['secondPasswordFile', SECOND_PASSWORD_FILE],
  ['secondOptionsFile', SECOND_OPTIONS_FILE],
] as const;

/** The files with secrets that the entries name. `path`: of the copy on each node. */
function listSources({ entries, nodes }: SetupInput): readonly (Place & { source: string; path: string })[] {
  const { bmc = {}, bmcPasswordFile = {}, notify } = entries;
  return [
    ...FIXED_COPIES.flatMap(([entry, path]) =>
      listTexts(entries[entry]).map(([, source]) => ({ entry, source, path })),
    ),
    ...Object.entries(bmcPasswordFile).map(([key, source]) => {
      const [path = ''] = listPasswordFiles(bmc[findKey(bmc, key, nodes) ?? '']);
      return { entry: 'bmcPasswordFile', key, source, path } as const;
    }),
    ...listTexts(notify).flatMap(([key, target]) => {
      const source = target.slice(IN_FILE.length);
      const path = findWebhookCopy(source);
      return target.startsWith(IN_FILE) ? [{ entry: 'notify', key, source, path } as const] : [];
    }),
  ];
}

/**
 * Reads each file again, so that a new password in it counts. A file that an earlier setup has read may exist only on
 * a former master. Then its copy serves, unless this command line names the file.
 */
function readSecrets(
  { files }: Env,
  told: SetupInput,
  { texts, record, urls }: StoredSetup & { readonly urls: ReadonlyMap<string, string> },
): { readonly kind: 'read'; readonly copies: Copies } | Mistake {
  const earlier = Object.entries(record?.copies ?? {});
  // A device may use a password that no entry names: one from before the file, or one that a person has put there.
  const unnamed = [SECOND_PASSWORD_FILE, BMC_PASSWORD_FILE]
    .concat(Object.values(told.entries.bmc ?? {}).flatMap(listPasswordFiles))
    .filter((path) => path.endsWith('-password') || (record?.copies[path]?.source ?? path) === path);
  const kept = [...texts].filter(([path]) => unnamed.includes(path));
  const copies = new Map<string, SharedFile>();
  for (const { source, path, ...place } of listSources(told)) {
    const fail = (message: string): Mistake => mistake(message, place.entry, place.key);
    const read = files.read(source);
    const [copied = ''] = earlier.find(([, copy]) => copy.source === source) ?? [];
    const fallback = isGiven(told.given, place) ? undefined : texts.get(copied);
    const text = urls.get(source) ?? texts.get(source) ?? (read.kind === 'text' ? read.text : fallback);
    if (text === undefined) return fail(`${source} cannot be read`);
    const message = findContentMistake(place, text.trim());
    if (message !== undefined) return fail(`${source} ${message}`);
    if ((copies.get(path)?.source ?? source) !== source) return fail('One address has two password files');
    copies.set(path, toCopy(source, `${text.trim()}\n`));
  }
  return {
    kind: 'read',
    copies: new Map([...kept.map(([path, text]) => [path, toCopy(path, text)] as const), ...copies]),
  };
}

function findContentMistake({ entry }: Place, text: string): string | undefined {
  if (ENTRIES[entry] === ENTRIES.notify)
    return isTarget(text) ? undefined : 'must have one URL, without quotes';
  if (entry === 'fenceOptionsFile' || entry === 'secondOptionsFile')
    return readOptionsFile(text) === undefined ? 'must have lines of the form NAME=VALUE' : undefined;
  return /\p{Cc}/u.test(text) ? 'has a line break or a control character' : undefined;
}

/** `versions`: the entries before and after this run. An option that leaves the file must leave the devices, too. */
function listOptionNames(copies: Copies, versions: readonly Entries[]): readonly string[] {
  const options = [
    ...versions.flatMap(({ fenceOption, secondOption }) => [fenceOption, secondOption]),
    ...[FENCE_OPTIONS_FILE, SECOND_OPTIONS_FILE].map((path) => readOptionsFile(copies.get(path)?.content)),
  ];
  return options.flatMap((pairs) => Object.keys(pairs ?? {}));
}

/** Compares with the record, because a person may have written a new password right into its copy. */
function listChanged({ texts, record }: StoredSetup, copies: Copies): readonly string[] {
  const paths = new Set([...copies.keys(), ...Object.keys(record?.copies ?? {})]);
  return [...paths].filter(
    (path) => copies.get(path)?.hash !== (record?.copies[path]?.hash ?? hashContent(texts.get(path) ?? '')),
  );
}
