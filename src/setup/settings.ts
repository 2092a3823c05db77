// Loads the configuration file, applies the edits of one run, and reads the secrets that it names. Writes
// nothing.

import { type Failure, failure, type Result } from '../env/attempt.ts';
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

/** The settings that one run of setup applies. */
export interface SetupSettings {
  readonly kind: 'settings';
  /** The values of the configuration file, after the command-line options have been applied. */
  readonly entries: Entries;
  /** The files to distribute to the nodes: the configuration file and the secrets. */
  readonly copies: Copies;
  /**
   * The setup record of this run. Is undefined only when a hook runs in a cluster without a configuration
   * file.
   */
  readonly record: SetupRecord | undefined;
  /** The paths of the distributed files whose content changes in this run. */
  readonly changed: readonly string[];
  /** The record of the last setup. */
  readonly previous: SetupRecord | undefined;
  /** The keys that a first setup has taken from cluster tags. */
  readonly adopted: readonly string[];
  /** Formats an error, prefixed with the line and the key that caused it. */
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
 * Loads the configuration file, applies the command-line options to it, and reads the secrets that it names.
 *
 * @param isForHook Whether setup runs from a hook, where nobody reviews the plan. Only the entries of nodes
 *   then change, and a file that was edited since the last setup is neither used nor copied.
 * @returns The settings, or a failure. `isUsageError` means that the mistake is in `options`.
 */
export async function loadSettings(
  env: Env,
  facts: SetupFacts,
  options: Edits,
  isForHook: boolean,
): Promise<SetupSettings | (Failure & { readonly isUsageError?: boolean })> {
  const result = await readStored(env, facts, isForHook);
  if (result.kind === 'failed') return result;
  const stored = result.value;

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
  const implicitEdits = isForHook ? planForgetting(before.entries, facts) : adoption;
  const edited = editFile(text, { ...implicitEdits, ...given });

  const { entries, mistakes } = parseFile(edited);
  const explain = explainWith(before.lines, given);
  const error = mistakes[0] ?? findDeviceMistake(entries, nodes);
  if (error !== undefined) return { ...failure(explain(error)), isUsageError: isGiven(given, error.key) };

  const adopted = Object.keys(adoption).filter((key) => !(key in given));
  const common = { kind: 'settings', entries, explain, previous, adopted } as const;
  const run = { nowMs: env.clock.now(), cluster: facts.clusterName };
  if (isForHook) return { ...common, ...keepCopies(stored, edited === text ? undefined : edited, run) };

  const secrets = readSecrets(env, { entries, given, nodes }, { ...stored, urls });
  if (secrets.kind === 'failed') return failure(explain(secrets));

  const copies = new Map([[SETUP_FILE, toCopy(SETUP_FILE, edited)], ...secrets.value]);
  const optionNames = listOptionNames(copies, [before.entries, entries]);
  const tags = listWantedTags(entries, facts.tags);
  const record = planRecord(previous, copies, { optionNames, tags }, run);
  return { ...common, copies, record, changed: listChanged(stored, copies) };
}

/** Reads the files of the last setup from the node that has the newest ones. */
async function readStored(env: Env, facts: SetupFacts, isForHook: boolean): Promise<Result<StoredSetup>> {
  const newest = chooseNewest(facts);
  if (newest.kind === 'failed') return newest;

  const read = await readCopiesOf(env, facts, newest.value);
  if (read.kind === 'failed') return read;

  const texts = new Map(read.value);
  const { copies, record } = newest.value.report ?? {};
  if (isForHook && isEdited(copies?.[SETUP_FILE], record)) texts.delete(SETUP_FILE);

  return { kind: 'ok', value: { texts, record } };
}

/** Whether the command line sets this key, or the list that the key is an item of. */
function isGiven(given: Edits, key = ''): boolean {
  const listKey = key.replace(/\.\d+$/, '');
  const givenKeys = Object.keys(given).map((edited) => edited.replace('+', ''));
  return givenKeys.includes(key) || givenKeys.includes(listKey);
}

function explainWith(lines: ReadonlyMap<string, number>, given: Edits): SetupSettings['explain'] {
  return ({ message, key }) => {
    const line = key === undefined || isGiven(given, key) ? undefined : lines.get(key);
    return [line && `${SETUP_FILE}, line ${line}`, key, message].filter(Boolean).join(': ');
  };
}

const RECEIVERS = 'notifications.receivers';

/** The prefix of a notification receiver whose URL is stored in a file. */
const IN_FILE = 'file:';

interface PreparedEdits {
  readonly given: Edits;
  /** The webhook URLs from the command line, by the path of the file that will store each. */
  readonly urls: ReadonlyMap<string, string>;
}

/**
 * Spells node names as the configuration file does, and replaces each secret webhook URL with a file's path.
 */
function prepareEdits(options: Edits, entries: Entries, nodes: readonly string[]): PreparedEdits {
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

/** Returns the path at which the nodes store their copy of a file with a webhook URL. */
function findWebhookCopy(source: string): string {
  const isOwn = source.startsWith(WEBHOOK_FILE_PREFIX) && COPY_PATH.test(source);
  return isOwn ? source : `${WEBHOOK_FILE_PREFIX}${hashText(source).slice(0, 8)}`;
}

/** Lists the mail addresses and URLs that get notifications. */
export function listTargets({ entries, copies }: SetupSettings): readonly string[] {
  const read = (target: string): string =>
    copies.get(findWebhookCopy(target.slice(IN_FILE.length)))?.content.trim() ?? '';
  return (entries[RECEIVERS] ?? []).map((target) => (target.startsWith(IN_FILE) ? read(target) : target));
}

function toCopy(source: string, content: string): SharedFile {
  return { source, content, hash: hashContent(content) };
}

/**
 * Returns the stored files and the record for a run from a hook, which reads no secret again.
 *
 * @param edited The new text of the configuration file, if it changes.
 */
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
  /** The names of all nodes in Ganeti. */
  readonly nodes: readonly string[];
}

/** A file with a secret that the configuration file names. */
interface SecretSource {
  /** The full key of the setting that names the file. */
  readonly key: string;
  /** The path that the administrator has given. */
  readonly source: string;
  /** The path of the copy on each node. */
  readonly path: string;
}

function listSources({ entries, nodes }: SetupInput): readonly SecretSource[] {
  const { devices } = entries;
  const sources: SecretSource[] = [];
  const add = (key: string, source: string | undefined, path: string | undefined): void => {
    if (source !== undefined && path !== undefined) sources.push({ key, source, path });
  };

  for (const [index, { password, options }] of DEVICE_FILES.entries()) {
    add(deviceKey(index, 'password-file'), devices[index]?.['password-file'], password);
    add(deviceKey(index, 'options-file'), devices[index]?.['options-file'], options);
  }

  const addresses = devices[0]?.nodes ?? {};
  for (const [node, source] of Object.entries(devices[0]?.['node-password-files'] ?? {})) {
    const [path] = listPasswordFiles(addresses[findKey(addresses, node, nodes) ?? '']);
    add(deviceKey(0, 'node-password-files', node), source, path);
  }

  for (const [index, target] of (entries[RECEIVERS] ?? []).entries()) {
    if (!target.startsWith(IN_FILE)) continue;

    const source = target.slice(IN_FILE.length);
    add(`${RECEIVERS}.${index}`, source, findWebhookCopy(source));
  }

  return sources;
}

/** The secrets that setup has before it reads any source file. */
type KnownSecrets = StoredSetup & Pick<PreparedEdits, 'urls'>;

/** Reads and validates all secrets. Each run reads the source files again, so a new password takes effect. */
function readSecrets(env: Env, input: SetupInput, known: KnownSecrets): Result<Copies, Mistake> {
  const copies = new Map<string, SharedFile>();

  for (const { source, path, key } of listSources(input)) {
    const secret = readSecret(env, source, input.given, known);
    if (secret.kind === 'failed') return mistake(secret.message, key);

    const text = secret.value.trim();
    const message = findContentMistake(key, text);
    if (message !== undefined) return mistake(`${source} ${message}`, key);

    const other = copies.get(path);
    if (other !== undefined && other.source !== source) {
      return mistake('Two different password files are given for the same address', key);
    }
    copies.set(path, toCopy(source, `${text}\n`));
  }

  return { kind: 'ok', value: new Map([...keepUnnamedPasswords(input.entries, known), ...copies]) };
}

const OUTDATED = 'differs from the secret in use, and predates the last setup. If it is outdated, delete it.';

/** Reads one secret from its source file, or else from the copy that an earlier setup has made. */
function readSecret(
  { files }: Env,
  source: string,
  given: Edits,
  { texts, record, urls }: KnownSecrets,
): Result<string> {
  const knownText = urls.get(source) ?? texts.get(source);
  if (knownText !== undefined) return { kind: 'ok', value: knownText };

  // The source may exist only on a former master. Its copy is then used, unless the command line names the
  // file.
  const givenValues = Object.values(given).flat();
  const isOnCommandLine = givenValues.includes(source) || givenValues.includes(IN_FILE + source);
  const earlierCopies = isOnCommandLine ? [] : Object.entries(record?.copies ?? {});
  const [copyPath = '', applied] = earlierCopies.find(([, copy]) => copy.source === source) ?? [];

  // A new master may have an outdated source, which must not silently replace a newer secret.
  const read = files.read(source);
  const isOlder = read.kind === 'ok' && read.mtimeMs < (record?.timeMs ?? 0);
  const isOutdated = isOlder && applied !== undefined && hashContent(read.value) !== applied.hash;

  // Disarming may be urgent, so it continues with the secret in use.
  if (isOutdated && given.mode !== 'observe') {
    return failure(`${source} ${OUTDATED} To apply it, first run: touch ${source}`);
  }

  const text = (isOutdated ? undefined : read.value) ?? texts.get(copyPath);
  return text === undefined ? failure(`${source} cannot be read`) : { kind: 'ok', value: text };
}

/**
 * Returns the stored passwords that a device may use although no setting names them. Such a password predates
 * the configuration file, or an administrator has put it in place.
 */
function keepUnnamedPasswords({ devices }: Entries, { texts, record }: StoredSetup): Copies {
  const sharedPaths = DEVICE_FILES.map(({ password }) => password);
  const nodePaths = Object.values(devices[0]?.nodes ?? {}).flatMap(listPasswordFiles);
  const isOwnSource = (path: string): boolean => (record?.copies[path]?.source ?? path) === path;
  const paths = [...sharedPaths, ...nodePaths].filter(
    (path) => path.endsWith('-password') || isOwnSource(path),
  );

  const kept = [...texts].filter(([path]) => paths.includes(path));
  return new Map(kept.map(([path, text]) => [path, toCopy(path, text)]));
}

function findContentMistake(key: string, text: string): string | undefined {
  if (key.startsWith(RECEIVERS)) return isTarget(text) ? undefined : 'must have one URL, without quotes';
  if (key.endsWith('.options-file')) {
    return readOptionsFile(text) === undefined ? 'must have lines of the form NAME=VALUE' : undefined;
  }
  return /\p{Cc}/u.test(text) ? 'has a line break or a control character' : undefined;
}

/**
 * Lists the device options that setup manages, so that an option removed from the file also leaves the
 * devices.
 *
 * @param versions The values of the configuration file before and after this run.
 */
function listOptionNames(copies: Copies, versions: readonly Entries[]): readonly string[] {
  const options = [
    ...versions.flatMap(({ devices }) => devices.map((device) => device.options)),
    ...DEVICE_FILES.map(({ options: path }) => readOptionsFile(copies.get(path)?.content)),
  ];
  return options.flatMap((pairs) => Object.keys(pairs ?? {}));
}

/**
 * Lists the files whose content changes in this run. The recorded hash takes precedence over the stored text,
 * because an administrator may have written a new password directly into the copy.
 */
function listChanged({ texts, record }: StoredSetup, copies: Copies): readonly string[] {
  const paths = new Set([...copies.keys(), ...Object.keys(record?.copies ?? {})]);

  return [...paths].filter((path) => {
    const oldHash = record?.copies[path]?.hash ?? hashContent(texts.get(path) ?? '');
    return copies.get(path)?.hash !== oldHash;
  });
}
