// Keeps the secret options of fence devices out of Pacemaker's configuration, each change of which is logged.
//
// The configuration has `lrm://` in place of such a value, and the fencer reads the value from a file on its
// own node. These are the files of cibsecret(8). Setup writes them itself, because cibsecret takes the secret
// as an argument, and reaches only the nodes that are members already.

import { hashText } from '../../env/hash.ts';
import { CIB_SECRETS_DIR } from '../../env/paths.ts';
import { CIBSECRET_PLACEHOLDER, type FenceDevice } from '../../fencing/rules.ts';
import type { XmlElement } from '../../pacemaker/xml.ts';
import type { SetupRecord } from '../../state/setup-record.ts';
import {
  buildMetaAttributesXml,
  buildResourceParametersXml,
  readManagedFenceDevices,
  toFenceDeviceId,
} from '../cib.ts';
import type { ConfigStringMap } from './config-values.ts';
import type { SetupFacts, SetupNode, SetupStep } from './facts.ts';
import { DEVICE_SECRET_FILES, readOptionsFile } from './fence-devices.ts';
import { hideSecretValues } from './options-file.ts';
import { findMasterHostReport, isConfiguredAsRemote, isNameOfNode, planCommandOnNodes } from './remote.ts';
import type { DistributedFiles } from './shared-files.ts';

/** Returns the path at which each member has the copy of a device's `options-file`. */
export function findOptionsFileCopy({ cord }: FenceDevice): string {
  return DEVICE_SECRET_FILES[cord === undefined ? 0 : 1].options;
}

function readOptionsOf({ cord }: FenceDevice, copies: DistributedFiles): ConfigStringMap {
  return readOptionsFile(copies, cord === undefined ? 0 : 1);
}

/** Returns the values that the `options-file` has for the placeholders in a device's options. */
export function readSecretOptions(device: FenceDevice, copies: DistributedFiles): ConfigStringMap {
  const pairs = Object.entries(readOptionsOf(device, copies));
  return Object.fromEntries(pairs.filter(([name]) => device.options[name] === CIBSECRET_PLACEHOLDER));
}

interface FenceSecretFacts {
  readonly facts: SetupFacts;
  readonly present: XmlElement | undefined;
  /** The nodes that become remote nodes in this run. */
  readonly remote: readonly SetupNode[];
  readonly settings: {
    readonly copies: DistributedFiles;
    readonly changed: readonly string[];
    readonly record: SetupRecord | undefined;
  };
  /** The devices that this run configures. */
  readonly devices: readonly FenceDevice[];
  /** Whether `devices` are all that their nodes will have. */
  readonly areDevicesComplete: boolean;
  readonly nowMs: number;
}

interface FenceSecretPlan {
  /** The steps to run before a node joins, and before a device refers to its secrets. */
  readonly first: readonly SetupStep[];
  /** The steps to run once the devices are configured. */
  readonly last: readonly SetupStep[];
  /** The names of the secret options whose values Pacemaker's configuration has had so far. */
  readonly exposed: readonly string[];
}

/** Plans the steps that give each member exactly the secrets that the fence devices need. */
export function planFenceSecrets(input: FenceSecretFacts): FenceSecretPlan {
  const { facts, present, remote, settings, devices } = input;
  const { copies } = settings;
  const old = (['first', 'second'] as const).flatMap((level) =>
    readManagedFenceDevices(present, level, true),
  );

  // Setup leaves the devices alone in observe mode, and those of offline nodes. Only their secrets are hidden.
  const kept = old.filter((device) => isKept(device, input));
  const hide = (device: FenceDevice): FenceDevice => ({
    ...device,
    options: { ...device.options, ...listExposedOptions(device, copies) },
  });
  const wanted = [...devices, ...kept.map(hide)];

  const isMember = (node: SetupNode): boolean => !remote.includes(node) && !isConfiguredAsRemote(facts, node);
  const store = planStorage(facts.nodes.filter(isMember), wanted, copies);
  const hasChanged =
    store.length > 0 || DEVICE_SECRET_FILES.some(({ options }) => settings.changed.includes(options));

  return {
    first: [...store, ...(hasChanged ? planReload(old, input) : [])],
    last: [
      ...kept.flatMap((device) => planHiding(device, copies)),
      ...facts.nodes.flatMap((node) => planRemoval(node, isMember(node) ? wanted : [], settings.record)),
    ],
    exposed: [...new Set(old.flatMap((device) => Object.keys(listExposedOptions(device, copies))))],
  };
}

/** Whether a device of Pacemaker's configuration is neither replaced nor removed by this run. */
function isKept(device: FenceDevice, { facts, devices, areDevicesComplete }: FenceSecretFacts): boolean {
  const isReplaced = devices.some((other) =>
    areDevicesComplete ? other.node === device.node : toFenceDeviceId(other) === toFenceDeviceId(device),
  );
  return !isReplaced && facts.nodes.some((node) => isNameOfNode(device.node, node));
}

/** Returns a placeholder for each secret of the `options-file` that the device has as plain text. */
function listExposedOptions(device: FenceDevice, copies: DistributedFiles): ConfigStringMap {
  const pairs = Object.entries(hideSecretValues(readOptionsOf(device, copies)));
  return Object.fromEntries(
    pairs.filter(
      ([name, value]) => value === CIBSECRET_PLACEHOLDER && (device.options[name] ?? value) !== value,
    ),
  );
}

function planHiding(device: FenceDevice, copies: DistributedFiles): readonly SetupStep[] {
  const options = listExposedOptions(device, copies);
  if (Object.keys(options).length === 0) return [];

  const xml = buildResourceParametersXml(toFenceDeviceId(device), options);
  return [{ text: "take the secret options out of Pacemaker's configuration", xml }];
}

/**
 * A script that stores each line "DEVICE/OPTION VALUE" of its input, with the checksum that the fencer
 * requires. The value is written last, because a node counts as finished once it has the value.
 */
const STORE_SCRIPT = [
  'set -e; umask 077',
  `while read -r name value; do file=${CIB_SECRETS_DIR}/$name`,
  'mkdir -p "$(dirname "$file")"',
  'printf %s "$value" | md5sum | cut -c -32 >"$file.sign"',
  'printf "%s\\n" "$value" >"$file"; done',
].join('; ');

function planStorage(
  members: readonly SetupNode[],
  devices: readonly FenceDevice[],
  copies: DistributedFiles,
): readonly SetupStep[] {
  const secrets = devices.flatMap((device) =>
    Object.entries(readSecretOptions(device, copies)).map(([name, value]) => ({
      file: `${toFenceDeviceId(device)}/${name}`,
      hash: hashText(`${value}\n`),
      value,
    })),
  );

  const stale = members.filter(
    ({ report }) => report && secrets.some(({ file, hash }) => report.fenceSecrets?.[file] !== hash),
  );
  const input = secrets.map(({ file, value }) => `${file} ${value}\n`).join('');
  const text =
    "store the secret options of the fence devices on each member, outside Pacemaker's configuration";
  return planCommandOnNodes(text, stale, STORE_SCRIPT).map((step) => ({ ...step, input }));
}

/**
 * Plans a harmless change of the devices that have secrets. The fencer keeps a secret in memory until the
 * configuration of its device changes (daemons/fenced/fenced_commands.c, stonith_device_execute).
 */
function planReload(old: readonly FenceDevice[], { facts, nowMs }: FenceSecretFacts): readonly SetupStep[] {
  const ids = old
    .filter(({ options }) => Object.values(options).includes(CIBSECRET_PLACEHOLDER))
    .map(toFenceDeviceId);
  if (ids.length === 0 || findMasterHostReport(facts)?.isRunning !== true) return [];

  const xml = buildMetaAttributesXml(ids, { 'secrets-stored-at': String(nowMs) });
  return [{ text: 'let Pacemaker read the secret options again', xml }];
}

/** Plans the removal of the secrets that no device needs. Those that an administrator has stored are kept. */
function planRemoval(
  node: SetupNode,
  devices: readonly FenceDevice[],
  record: SetupRecord | undefined,
): readonly SetupStep[] {
  const optionsById = new Map(devices.map((device) => [toFenceDeviceId(device), device.options]));
  const unused = Object.keys(node.report?.fenceSecrets ?? {}).filter((file) => {
    const [id = '', name = ''] = file.split('/');
    return record?.optionNames.includes(name) && optionsById.get(id)?.[name] !== CIBSECRET_PLACEHOLDER;
  });
  if (unused.length === 0) return [];

  const files = unused.flatMap((file) => [file, `${file}.sign`]).join(' ');
  return planCommandOnNodes(
    'remove secrets that are not used',
    [node],
    `cd ${CIB_SECRETS_DIR} && rm -f ${files}`,
  );
}
