// Loads the configuration file, applies the edits of one run, and reads the secrets that it names. Writes nothing.

import { type Failure, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { hashContent, hashText } from '../env/hash.ts';
import { EXAMPLE_FILE, SETUP_FILE, WEBHOOK_FILE_PREFIX } from '../env/paths.ts';
import { COPY_PATH, isEdited, type SetupRecord } from '../state/setup-record.ts';
import { readCopiesOf } from './observe.ts';
import { type Copies, chooseNewest, planRecord, type SharedFile } from './rules/copies.ts';
import { DEVICE_FILES, listPasswordFiles, readOptionsFile } from './rules/devices.ts';
import { planForgetting } from './rules/differences.ts';
import {
  type Edits,
  type Entries,
  findDeviceMistake,
  findKey,
  type Mistake,
  mistake,
  respellKey,
} from './rules/entries.ts';
import type { SetupFacts } from './rules/facts.ts';
import { isTarget } from './rules/receivers.ts';
import { deviceKey } from './rules/schema.ts';
import { listWantedTags, planAdoption } from './rules/tags.ts';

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
  /** The record of the last setup. */
  readonly previous: SetupRecord | undefined;
  /** The keys that a first setup has taken from cluster tags. */
  readonly adopted: readonly string[];
  /** Returns the message, after the line and the key that it is about. */
  explain(found: Mistake): string;
}

/** The files of the last setup, by path, and its record. */
interface StoredSetup {
  readonly texts: ReadonlyMap<string, string>;
  readonly record: SetupRecord | undefined;
}

const NEW_FILE = `# The configuration file of ganeti-ha. All settings: ${EXAMPLE_FILE}
# Edit it on the Ganeti master, then run: gnt-ha setup
`;

/**
 * Returns what this run has to apply. `isForHook`: nobody reads the plan, so only the lines of nodes change, and a file
 * that was edited since the last setup is neither used nor copied. `isUsageError`: the mistake is in `options`.
 */
export async function loadSettings(
  env: Env,
  facts: SetupFacts,
  options: Edits,
  isForHook: boolean,
): Promise<SetupSettings | (Failure & { readonly isUsageError?: boolean })> {
  const stored = await readStored(env, facts, isForHook);
  if (stored.kind === 'failed') return stored;
  const { parseFile, editFile } = await import('./file.ts');
  const text = stored.texts.get(SETUP_FILE) ?? NEW_FILE;
  const previous = stored.record;
  const before = parseFile(text);
  if (before.mistakes.length > 0) {
    return failure(before.mistakes.map(explainWith(before.lines, {})).join('\n'));
  }
  const nodes = facts.nodes.map(({ name }) => name);
  const { given, urls } = prepareEdits(options, before.entries, nodes);
  const adoption = isForHook || previous !== undefined ? {} : planAdoption(before.entries, facts.tags);
  const edited = editFile(text, {
    ...(isForHook ? planForgetting(before.entries, facts) : adoption),
    ...given,
  });
  const { entries, mistakes } = parseFile(edited);
  const explain = explainWith(before.lines, given);
  const wrong = mistakes[0] ?? findDeviceMistake(entries, nodes);
  if (wrong !== undefined) return { ...failure(explain(wrong)), isUsageError: isGiven(given, wrong.key) };
  const adopted = Object.keys(adoption).filter((key) => !(key in given));
  const common = { kind: 'settings', entries, explain, previous, adopted } as const;
  const run = { nowMs: env.clock.now(), cluster: facts.clusterName };
  if (isForHook) return { ...common, ...keepCopies(stored, edited === text ? undefined : edited, run) };
  const secrets = readSecrets(env, { entries, given, nodes }, { ...stored, urls });
  if (secrets.kind === 'failed') return failure(explain(secrets));
  const copies = new Map([[SETUP_FILE, toCopy(SETUP_FILE, edited)], ...secrets.copies]);
  const optionNames = listOptionNames(copies, [before.entries, entries]);
  const record = planRecord(
    previous,
    copies,
    { optionNames, tags: listWantedTags(entries, facts.tags) },
    run,
  );
  return { ...common, copies, record, changed: listChanged(stored, copies) };
}

async function readStored(env: Env, facts: SetupFacts, isForHook: boolean) {
  const newest = chooseNewest(facts);
  if (newest.kind === 'failed') return newest;
  const read = await readCopiesOf(env, facts, newest.value);
  if (read.kind === 'failed') return read;
  const texts = new Map(read.texts);
  const { copies, record } = newest.value.report ?? {};
  if (isForHook && isEdited(copies?.[SETUP_FILE], record)) texts.delete(SETUP_FILE);
  return { ...read, texts, record };
}

/** An item of a list counts as given with its list. */
function isGiven(given: Edits, key = ''): boolean {
  return Object.keys(given).some((edited) =>
    [key, key.replace(/\.\d+$/, '')].includes(edited.replace('+', '')),
  );
}

function explainWith(lines: ReadonlyMap<string, number>, given: Edits): SetupSettings['explain'] {
  return ({ message, key }) => {
    const line = key === undefined || isGiven(given, key) ? undefined : lines.get(key);
    return [line && `${SETUP_FILE}, line ${line}`, key, message].filter(Boolean).join(': ');
  };
}

const RECEIVERS = 'notifications.receivers';

/** Begins a receiver whose URL is the content of a file. */
const IN_FILE = 'file:';

/** Spells nodes as the file does, and moves each URL of a webhook to a file of its own. `urls`: by the path of that file. */
function prepareEdits(options: Edits, entries: Entries, nodes: readonly string[]) {
  const urls = new Map<string, string>();
  const hide = (target: string): string => {
    if (!isTarget(target) || target.startsWith('mailto:')) return target;
    const host = URL.parse(target)?.hostname.replaceAll(/[^\w.-]/g, '');
    const path = `${WEBHOOK_FILE_PREFIX}${host}-${hashText(target).slice(0, 8)}`;
    urls.set(path, target);
    return `${IN_FILE}${path}`;
  };
  const given: Edits = Object.fromEntries(
    Object.entries(options).map(([key, value]) => [
      respellKey(key, entries, nodes),
      key.startsWith(RECEIVERS) && typeof value === 'object' ? value.map(hide) : value,
    ]),
  );
  return { given, urls };
}

/** Where each node has the URL that a target `file:PATH` names. */
function findWebhookCopy(source: string): string {
  const isOwn = source.startsWith(WEBHOOK_FILE_PREFIX) && COPY_PATH.test(source);
  return isOwn ? source : `${WEBHOOK_FILE_PREFIX}${hashText(source).slice(0, 8)}`;
}

/** The mail addresses and URLs that get notifications. */
export function listTargets({ entries, copies }: SetupSettings): readonly string[] {
  const read = (target: string): string =>
    copies.get(findWebhookCopy(target.slice(IN_FILE.length)))?.content.trim() ?? '';
  return (entries[RECEIVERS] ?? []).map((target) => (target.startsWith(IN_FILE) ? read(target) : target));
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
    record: planRecord(record, described, record, run),
    changed: [],
  };
}

interface SetupInput {
  readonly entries: Entries;
  readonly given: Edits;
  /** Ganeti's names. */
  readonly nodes: readonly string[];
}

/** The files with secrets that the entries name. `path`: of the copy on each node. */
function listSources({ entries: { devices, [RECEIVERS]: receivers = [] }, nodes }: SetupInput) {
  const { nodes: addresses = {}, 'node-password-files': ownFiles = {} } = devices[0] ?? {};
  return [
    ...DEVICE_FILES.flatMap(({ password, options }, index) => [
      { key: deviceKey(index, 'password-file'), source: devices[index]?.['password-file'], path: password },
      { key: deviceKey(index, 'options-file'), source: devices[index]?.['options-file'], path: options },
    ]),
    ...Object.entries(ownFiles).map(([node, source]) => {
      const [path] = listPasswordFiles(addresses[findKey(addresses, node, nodes) ?? '']);
      return { key: deviceKey(0, 'node-password-files', node), source, path };
    }),
    ...receivers.flatMap((target, index) => {
      const key = `${RECEIVERS}.${index}`;
      const source = target.slice(IN_FILE.length);
      return target.startsWith(IN_FILE) ? [{ key, source, path: findWebhookCopy(source) }] : [];
    }),
  ];
}

const OUTDATED = 'differs from the secret in use, and predates the last setup. If it is outdated, delete it.';

/**
 * Reads each file again, so that a new password in it counts. A file that an earlier setup has read may exist only on
 * a former master. Then its copy serves, unless this command line names the file. A new master may also have an
 * outdated file, which must not replace a newer secret unasked.
 */
function readSecrets(
  { files }: Env,
  input: SetupInput,
  { texts, record, urls }: StoredSetup & { readonly urls: ReadonlyMap<string, string> },
): { readonly kind: 'read'; readonly copies: Copies } | Mistake {
  const named = Object.values(input.given).flat();
  const isNamed = (source: string): boolean => named.includes(source) || named.includes(IN_FILE + source);
  const earlier = Object.entries(record?.copies ?? {}).filter(([, { source }]) => !isNamed(source));
  // A device may use a password that no entry names: one from before the file, or one that a person has put there.
  const unnamed = DEVICE_FILES.map(({ password }): string => password)
    .concat(Object.values(input.entries.devices[0]?.nodes ?? {}).flatMap(listPasswordFiles))
    .filter((path) => path.endsWith('-password') || (record?.copies[path]?.source ?? path) === path);
  const kept = [...texts].filter(([path]) => unnamed.includes(path));
  const copies = new Map<string, SharedFile>();
  for (const { source, path, key } of listSources(input)) {
    if (source === undefined || path === undefined) continue;
    const fail = (message: string): Mistake => mistake(message, key);
    const own = urls.get(source) ?? texts.get(source);
    const read = own === undefined ? files.read(source) : undefined;
    const [copied = '', applied] = earlier.find(([, copy]) => copy.source === source) ?? [];
    const isOlder = read?.kind === 'text' && read.mtimeMs < (record?.timeMs ?? 0);
    const isOutdated = isOlder && applied !== undefined && hashContent(read.text) !== applied.hash;
    // Disarming may be urgent, so it continues with the secret in use.
    if (isOutdated && input.given.mode !== 'observe') {
      return fail(`${source} ${OUTDATED} To apply it, first run: touch ${source}`);
    }
    const text = own ?? (isOutdated ? undefined : read?.text) ?? texts.get(copied);
    if (text === undefined) return fail(`${source} cannot be read`);
    const message = findContentMistake(key, text.trim());
    if (message !== undefined) return fail(`${source} ${message}`);
    if ((copies.get(path)?.source ?? source) !== source) {
      return fail('Two different password files are given for the same address');
    }
    copies.set(path, toCopy(source, `${text.trim()}\n`));
  }
  return {
    kind: 'read',
    copies: new Map([...kept.map(([path, text]) => [path, toCopy(path, text)] as const), ...copies]),
  };
}

function findContentMistake(key: string, text: string): string | undefined {
  if (key.startsWith(RECEIVERS)) return isTarget(text) ? undefined : 'must have one URL, without quotes';
  if (key.endsWith('.options-file')) {
    return readOptionsFile(text) === undefined ? 'must have lines of the form NAME=VALUE' : undefined;
  }
  return /\p{Cc}/u.test(text) ? 'has a line break or a control character' : undefined;
}

/** `versions`: the entries before and after this run. An option that leaves the file must leave the devices, too. */
function listOptionNames(copies: Copies, versions: readonly Entries[]): readonly string[] {
  const options = [
    ...versions.flatMap(({ devices }) => devices.map((device) => device.options)),
    ...DEVICE_FILES.map(({ options: path }) => readOptionsFile(copies.get(path)?.content)),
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
