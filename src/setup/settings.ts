// Loads the configuration file, applies the command-line options of `gnt-ha setup` to it in memory, and reads
// the secret files that it refers to. This module writes no file.

import { type Failure, failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { hashText, hashTrimmedText } from '../env/hash.ts';
import { SETUP_EXAMPLE_FILE, SETUP_YAML_FILE, WEBHOOK_FILE_PREFIX } from '../env/paths.ts';
import { readTypedFile } from '../env/typed-file.ts';
import { DISTRIBUTED_FILE_PATH_PATTERN, isSetupFileEdited, type SetupRecord } from '../state/setup-record.ts';
import { readConfigAndSecretsFrom } from './observe.ts';
import { observeOwnRepairs } from './own-repairs.ts';
import { planConfigEditsForRemovedNodes } from './rules/config-differences.ts';
import { toFenceDeviceConfigKey } from './rules/config-schema.ts';
import {
  type ConfigFileEdits,
  type ConfigFileValues,
  type ConfigMistake,
  findConfigMistake,
  findMapKeyMatchingNodeName,
  normalizeNodeNameInKey,
  toConfigMistake,
} from './rules/config-values.ts';
import { decideDefaultPolicy, isFirstArming } from './rules/default-policy.ts';
import type { SetupFacts } from './rules/facts.ts';
import { DEVICE_SECRET_FILES, listBmcPasswordFiles } from './rules/fence-devices.ts';
import { parseOptionsFile } from './rules/options-file.ts';
import { keepSwitchedOff } from './rules/rearming.ts';
import { findWebhookMistake } from './rules/receivers.ts';
import {
  buildSetupRunRecord,
  chooseNodeWithNewestFiles,
  type DistributedFile,
  type DistributedFiles,
} from './rules/shared-files.ts';
import { listClusterTagsForConfigFile, planSettingsImportFromTags } from './rules/tags.ts';

/** The settings that one run of setup applies. */
export interface SetupSettings {
  readonly kind: 'settings';
  /** The values of the configuration file, after the command-line options have been applied. */
  readonly entries: ConfigFileValues;
  /** The files to distribute to the nodes: the configuration file and the secrets. */
  readonly copies: DistributedFiles;
  /**
   * The record of what this setup run applies, to be stored on each node. Undefined only if a Ganeti hook has
   * started setup in a cluster without a configuration file.
   */
  readonly record: SetupRecord | undefined;
  /** The paths of the distributed files whose content changes in this run. */
  readonly changed: readonly string[];
  /** The stored record of what the previous `gnt-ha setup` applied, or undefined in the first run. */
  readonly previous: SetupRecord | undefined;
  /** The settings that the first run of setup has imported from cluster tags into the configuration file. */
  readonly adopted: readonly string[];
  /** Whether this run adds the default repair policy to the configuration file. */
  readonly addsDefaultPolicy?: boolean;
  /** Whether this run may arm the cluster: it is the first, an option asks for that, or a person confirms. */
  readonly mayArm: boolean;
  /** A note for each setting that stays off, although the configuration file would switch it on. */
  readonly notes: readonly string[];
  /** Formats an error, prefixed with the line and the key that caused it. */
  explain(found: ConfigMistake): string;
}

/** Who runs setup. Only a `person` confirms the plan. */
export type SetupCaller = 'person' | 'script' | 'hook';

/** What the previous `gnt-ha setup` left on a node. `texts` holds the content of each file, by path. */
interface StoredSetup {
  readonly texts: ReadonlyMap<string, string>;
  readonly record: SetupRecord | undefined;
}

const NEW_FILE = `# The configuration file of ganeti-ha. All settings: ${SETUP_EXAMPLE_FILE}
# Edit it on the Ganeti master, then run: gnt-ha setup
`;

/**
 * Loads the configuration file, applies the command-line options, and reads the secret files.
 *
 * @param caller Who runs setup. A Ganeti hook changes only per-node settings, and ignores a
 *   configuration file that was edited since the last setup.
 * @returns The settings, or a failure. `isUsageError` means that the mistake is in `options`.
 */
export async function loadSettings(
  env: Env,
  facts: SetupFacts,
  options: ConfigFileEdits,
  caller: SetupCaller,
): Promise<SetupSettings | (Failure & { readonly isUsageError?: boolean })> {
  const isForHook = caller === 'hook';
  const result = await readStored(env, facts, isForHook);
  if (result.kind === 'failed') return result;
  const stored = result.value;

  const { parseConfigFile, editConfigFile } = await import('./config-file.ts');
  const text = stored.texts.get(SETUP_YAML_FILE) ?? NEW_FILE;
  const previous = stored.record;
  const before = parseConfigFile(text);
  if (before.mistakes.length > 0) {
    return failure(before.mistakes.map(explainWith(before.lines, {})).join('\n'));
  }

  if (isEmptiedByAccident(stored, before.entries, caller)) return failure(NO_SETTINGS);

  const nodes = facts.nodes.map(({ name }) => name);
  const { given, urls } = prepareEdits(options, before.entries, nodes);
  const adoption =
    isForHook || previous !== undefined ? {} : planSettingsImportFromTags(before.entries, facts.tags);
  const implicitEdits = isForHook ? planConfigEditsForRemovedNodes(before.entries, facts) : adoption;
  const edited = editConfigFile(text, { ...implicitEdits, ...given });

  const { entries: wanted, mistakes } = parseConfigFile(edited);
  const explain = explainWith(before.lines, given);
  const error = mistakes[0] ?? findConfigMistake(wanted, nodes);
  if (error !== undefined) return { ...failure(explain(error)), isUsageError: isGiven(given, error.key) };

  const { entries, notes } =
    caller === 'script' ? keepSwitchedOff(wanted, given, facts) : { entries: wanted, notes: [] };
  const mayArm = previous === undefined || given.mode === 'armed' || caller === 'person';
  const adopted = Object.keys(adoption).filter((key) => !(key in given));
  const common = { kind: 'settings', entries, explain, previous, adopted, mayArm, notes } as const;
  const run = { nowMs: env.clock.now(), cluster: facts.clusterName };
  if (isForHook) return { ...common, ...keepCopies(stored, edited === text ? undefined : edited, run) };

  const secrets = readSecrets(env, { entries, given, nodes }, { ...stored, urls });
  if (secrets.kind === 'failed') return failure(explain(secrets));

  const draft = { text: edited, secrets: secrets.value, given, oldEntries: before.entries, caller };
  return await completeSettings(env, facts, { ...draft, stored }, common);
}

/** The configuration file after the edits of the command line, with the secrets that it names. */
interface SettingsDraft {
  readonly text: string;
  readonly secrets: DistributedFiles;
  readonly given: ConfigFileEdits;
  /** The values of the file before the edits. */
  readonly oldEntries: ConfigFileValues;
  readonly caller: SetupCaller;
  readonly stored: StoredSetup;
}

/** Adds the default repair policy, and then the files and the record that the nodes get. */
async function completeSettings(
  env: Env,
  facts: SetupFacts,
  { text, secrets, given, oldEntries, caller, stored }: SettingsDraft,
  settings: Omit<SetupSettings, 'copies' | 'record' | 'changed'>,
): Promise<SetupSettings> {
  const { previous } = settings;
  const input = { facts, entries: settings.entries, given, previous, isUnattended: caller === 'script' };
  const hasOwnRepairs = isFirstArming(input) && (await observeOwnRepairs(env));
  const policy = decideDefaultPolicy({ ...input, hasOwnRepairs });
  const entries = { ...settings.entries, ...policy.values };

  const { editConfigFile } = await import('./config-file.ts');
  const file = toCopy(SETUP_YAML_FILE, editConfigFile(text, policy.edits));
  const copies = new Map([[SETUP_YAML_FILE, file], ...secrets]);
  const optionNames = listOptionNames(copies, [oldEntries, entries]);
  const tags = listClusterTagsForConfigFile(entries, facts.tags);
  const run = { nowMs: env.clock.now(), cluster: facts.clusterName };

  return {
    ...settings,
    entries,
    notes: [...settings.notes, ...policy.notes],
    addsDefaultPolicy: 'repairs.policy' in policy.edits && policy.remembered.hasDefaultPolicy === true,
    copies,
    record: buildSetupRunRecord(previous, copies, { optionNames, tags, ...policy.remembered }, run),
    changed: listChanged(stored, copies),
  };
}

/**
 * Whether the configuration file has lost its content, as after a full disk or a failed template. Applying it
 * would remove the repair policy and all receivers.
 */
function isEmptiedByAccident(
  { texts, record }: StoredSetup,
  { devices, ...values }: ConfigFileValues,
  caller: SetupCaller,
): boolean {
  if (caller === 'hook') return false;
  if (devices.length > 0 || Object.values(values).some((value) => value.length > 0)) return false;

  const text = texts.get(SETUP_YAML_FILE) ?? NEW_FILE;
  return record === undefined ? text.trim() === '' : isSetupFileEdited(hashTrimmedText(text), record);
}

const NO_SETTINGS = `${SETUP_YAML_FILE} is missing or has no settings. Restore it, for example from another node. To use only defaults, write the one line "mode: observe" or "mode: armed"`;

/** Reads the files of the last setup from the node that has the newest ones. */
async function readStored(env: Env, facts: SetupFacts, isForHook: boolean): Promise<Result<StoredSetup>> {
  const newest = chooseNodeWithNewestFiles(facts);
  if (newest.kind === 'failed') return newest;

  const read = await readConfigAndSecretsFrom(env, facts, newest.value);
  if (read.kind === 'failed') return read;

  const texts = new Map(read.value);
  const { copies, record } = newest.value.report ?? {};
  if (isForHook && isSetupFileEdited(copies?.[SETUP_YAML_FILE], record)) texts.delete(SETUP_YAML_FILE);

  return { kind: 'ok', value: { texts, record } };
}

/** Whether the command line sets this configuration key. Setting a list counts for all its items. */
function isGiven(given: ConfigFileEdits, key = ''): boolean {
  const listKey = key.replace(/\.\d+$/, '');
  const givenKeys = Object.keys(given).map((edited) => edited.replace('+', ''));
  return givenKeys.includes(key) || givenKeys.includes(listKey);
}

function explainWith(lines: ReadonlyMap<string, number>, given: ConfigFileEdits): SetupSettings['explain'] {
  return ({ message, key }) => {
    const line = key === undefined || isGiven(given, key) ? undefined : lines.get(key);
    return [line && `${SETUP_YAML_FILE}, line ${line}`, key, message].filter(Boolean).join(': ');
  };
}

const RECEIVERS = 'notifications.receivers';

/** The prefix of a notification receiver whose URL is stored in a file. */
const IN_FILE = 'file:';

interface PreparedEdits {
  readonly given: ConfigFileEdits;
  /** The webhook URLs from the command line, by the path of the file that will store each. */
  readonly urls: ReadonlyMap<string, string>;
}

/**
 * Prepares the command-line options for the configuration file. Node names get the spelling that the file
 * already uses. Each webhook URL, being secret, is replaced with the path of a file that will hold it.
 */
function prepareEdits(
  options: ConfigFileEdits,
  entries: ConfigFileValues,
  nodes: readonly string[],
): PreparedEdits {
  const urls = new Map<string, string>();
  const hide = (target: string): string => {
    if (!/^https?:/i.test(target)) return target;

    const host = URL.parse(target)?.hostname.replaceAll(/[^\w.-]/g, '') ?? '';
    const path = `${WEBHOOK_FILE_PREFIX}${host}-${hashText(target).slice(0, 8)}`;
    urls.set(path, target);
    return `${IN_FILE}${path}`;
  };

  const given: ConfigFileEdits = Object.fromEntries(
    Object.entries(options).map(([key, value]) => [
      normalizeNodeNameInKey(key, entries, nodes),
      key.startsWith(RECEIVERS) && typeof value === 'object' ? value.map(hide) : value,
    ]),
  );
  return { given, urls };
}

/** Returns the path at which the nodes store their copy of a file with a webhook URL. */
function findWebhookCopy(source: string): string {
  const isOwn = source.startsWith(WEBHOOK_FILE_PREFIX) && DISTRIBUTED_FILE_PATH_PATTERN.test(source);
  return isOwn ? source : `${WEBHOOK_FILE_PREFIX}${hashText(source).slice(0, 8)}`;
}

/** Lists the mail addresses and URLs that get notifications. */
export function listNotificationTargets({
  entries,
  copies,
}: Pick<SetupSettings, 'entries' | 'copies'>): readonly string[] {
  const read = (target: string): string =>
    copies.get(findWebhookCopy(target.slice(IN_FILE.length)))?.content.trim() ?? '';
  return (entries[RECEIVERS] ?? []).map((target) => (target.startsWith(IN_FILE) ? read(target) : target));
}

/** Describes a file to distribute. A secret is stored as it is tested: without the white space around it. */
export function toCopy(source: string, text: string): DistributedFile {
  const content = source === SETUP_YAML_FILE ? text : `${text.trim()}\n`;
  return { source, content, hash: hashTrimmedText(content) };
}

/**
 * Returns the files to distribute when setup runs from a Ganeti hook. Such a run reuses the secrets that the
 * previous setup stored. It does not read the administrator's original files again.
 *
 * @param edited The new text of the configuration file, if it changes.
 */
function keepCopies(
  { texts, record }: StoredSetup,
  edited: string | undefined,
  run: Parameters<typeof buildSetupRunRecord>[3],
): Pick<SetupSettings, 'copies' | 'record' | 'changed'> {
  const kept = [...texts].filter(([path]) => record === undefined || path in record.copies);
  const copies = new Map(kept.map(([path, text]) => [path, toCopy(path, text)]));
  if (edited === undefined || record === undefined) return { copies, record, changed: [] };

  const file = toCopy(SETUP_YAML_FILE, edited);
  const described = Object.entries({ ...record.copies, [SETUP_YAML_FILE]: file });
  return {
    copies: copies.set(SETUP_YAML_FILE, file),
    record: buildSetupRunRecord(record, described, record, run),
    changed: [],
  };
}

interface SetupInput {
  readonly entries: ConfigFileValues;
  readonly given: ConfigFileEdits;
  /** The names of all nodes in Ganeti. */
  readonly nodes: readonly string[];
}

/** A secret file, such as a BMC password file, that the configuration file refers to. */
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

  for (const [index, { password, options }] of DEVICE_SECRET_FILES.entries()) {
    add(toFenceDeviceConfigKey(index, 'password-file'), devices[index]?.['password-file'], password);
    add(toFenceDeviceConfigKey(index, 'options-file'), devices[index]?.['options-file'], options);
  }

  const addresses = devices[0]?.nodes ?? {};
  for (const [node, source] of Object.entries(devices[0]?.['node-password-files'] ?? {})) {
    const [path] = listBmcPasswordFiles(addresses[findMapKeyMatchingNodeName(addresses, node, nodes) ?? '']);
    add(toFenceDeviceConfigKey(0, 'node-password-files', node), source, path);
  }

  for (const [index, target] of (entries[RECEIVERS] ?? []).entries()) {
    if (!target.startsWith(IN_FILE)) continue;

    const source = target.slice(IN_FILE.length);
    add(`${RECEIVERS}.${index}`, source, findWebhookCopy(source));
  }

  return sources;
}

/** The secrets that need no source file: copies from the previous setup, and URLs from the command line. */
type KnownSecrets = StoredSetup & Pick<PreparedEdits, 'urls'>;

/** Reads and validates all secrets. Each run reads the source files again, so a new password takes effect. */
function readSecrets(
  env: Env,
  input: SetupInput,
  known: KnownSecrets,
): Result<DistributedFiles, ConfigMistake> {
  const copies = new Map<string, DistributedFile>();

  for (const { source, path, key } of listSources(input)) {
    const secret = readSecret(env, source, input.given, known);
    if (secret.kind === 'failed') return toConfigMistake(secret.message, key);

    const text = secret.value;
    const message = findContentMistake(key, text);
    const subject = known.urls.has(source) ? 'the option' : source;
    if (message !== undefined) return toConfigMistake(`${subject} ${message}`, key);

    const other = copies.get(path);
    if (other !== undefined && other.source !== source) {
      return toConfigMistake('Two different password files are given for the same address', key);
    }
    copies.set(path, toCopy(source, text));
  }

  return { kind: 'ok', value: new Map([...keepUnnamedSecrets(input.entries, known), ...copies]) };
}

const OUTDATED = 'differs from the secret in use, and predates the last setup. If it is outdated, delete it.';

/** Reads one secret from its source file, or else from the copy that an earlier setup has made. */
function readSecret(
  { files }: Env,
  source: string,
  given: ConfigFileEdits,
  { texts, record, urls }: KnownSecrets,
): Result<string> {
  const knownText = urls.get(source) ?? texts.get(source);
  if (knownText !== undefined) return { kind: 'ok', value: knownText };

  // The secret's source file may exist only on a former master. Fall back to the copy that the previous setup
  // distributed, unless the administrator has just named the source file on the command line.
  const givenValues = Object.values(given).flat();
  const isOnCommandLine = givenValues.includes(source) || givenValues.includes(IN_FILE + source);
  const earlierCopies = isOnCommandLine ? [] : Object.entries(record?.copies ?? {});
  const [copyPath = '', applied] = earlierCopies.find(([, copy]) => copy.source === source) ?? [];

  // After a master failover, this node's source file may be older than the secret in use, and must not
  // silently replace it.
  const read = readTypedFile(files, source);
  if (read.kind === 'unreadable') return failure(read.message);

  const isOlder = read.kind === 'ok' && read.mtimeMs < (record?.timeMs ?? 0);
  const isOutdated = isOlder && applied !== undefined && hashTrimmedText(read.value) !== applied.hash;

  // Refuse a source file that is older than the secret in use. A switch to observe mode may be urgent, so it
  // continues with the current secret instead.
  if (isOutdated && given.mode !== 'observe') {
    return failure(`${source} ${OUTDATED} To apply it, first run: touch ${source}`);
  }

  const text = (isOutdated ? undefined : read.value) ?? texts.get(copyPath);
  return text === undefined
    ? failure(`${source} cannot be read, because it does not exist`)
    : { kind: 'ok', value: text };
}

/**
 * Returns the secret files to keep although the configuration file does not mention them. A fence device
 * may still read such a file, for example one that an administrator installed by hand.
 */
function keepUnnamedSecrets({ devices }: ConfigFileValues, { texts, record }: StoredSetup): DistributedFiles {
  const sharedPaths = DEVICE_SECRET_FILES.map(({ password }) => password);
  const nodePaths = Object.values(devices[0]?.nodes ?? {}).flatMap(listBmcPasswordFiles);
  const isOwnSource = (path: string): boolean => (record?.copies[path]?.source ?? path) === path;
  const paths = [...sharedPaths, ...nodePaths].filter(
    (path) => path.endsWith('-password') || isOwnSource(path),
  );

  // If the file lists no device, Pacemaker keeps its devices, and a new member needs their secret options.
  if (devices.length === 0) paths.push(...DEVICE_SECRET_FILES.map(({ options }) => options));

  const kept = [...texts].filter(([path]) => paths.includes(path));
  return new Map(kept.map(([path, text]) => [path, toCopy(path, text)]));
}

/** A password is passed in the environment, whose size is limited. */
const MAX_PASSWORD_LENGTH = 4_096;

function findContentMistake(key: string, content: string): string | undefined {
  const text = content.trim();
  if (text === '') return 'is empty';
  if (key.startsWith(RECEIVERS)) return findWebhookMistake(text);
  if (key.endsWith('.options-file')) {
    const options = parseOptionsFile(content);
    return options.kind === 'failed' ? options.message : undefined;
  }

  if (/\p{Cc}/u.test(text)) return 'has a line break or a control character. It must hold only the password';
  return text.length > MAX_PASSWORD_LENGTH ? `has more than ${MAX_PASSWORD_LENGTH} characters` : undefined;
}

/**
 * Lists the names of the fence agent options that the configuration file sets, before or after this run.
 * Setup remembers them, so that it can delete an option from the CIB once the file no longer has it.
 *
 * @param versions The values of the configuration file before and after this run.
 */
function listOptionNames(copies: DistributedFiles, versions: readonly ConfigFileValues[]): readonly string[] {
  const options = [
    ...versions.flatMap(({ devices }) => devices.map((device) => device.options)),
    ...DEVICE_SECRET_FILES.map(({ options: path }) => parseOptionsFile(copies.get(path)?.content).value),
  ];
  return options.flatMap((pairs) => Object.keys(pairs ?? {}));
}

/**
 * Lists the distributed files whose content changes in this run. Each file is compared with the hash that the
 * previous setup recorded, if there is one. Comparing with the file on disk would miss a new password that an
 * administrator has written directly into that file.
 */
function listChanged({ texts, record }: StoredSetup, copies: DistributedFiles): readonly string[] {
  const paths = new Set([...copies.keys(), ...Object.keys(record?.copies ?? {})]);

  return [...paths].filter((path) => {
    const oldHash = record?.copies[path]?.hash ?? hashTrimmedText(texts.get(path) ?? '');
    return copies.get(path)?.hash !== oldHash;
  });
}
