// The file `config.data`. Its instances and disks have the real format, because ganeti-ha reads them.

import type { Configuration, InstanceEntry } from './config.ts';

export const MIGRATION_PORT = 8102;

const DISK_PREFIX = 'disk-of-';

/** Precedes an odd name in hex digits. Ganeti makes the names of its volumes from a UUID, so they are never odd. */
const HEX_MARK = '_';

/** Returns the name of the instance that has the disk with this uuid. */
export function instanceOfDisk(uuid: string): string {
  const rest = uuid.slice(DISK_PREFIX.length);
  return rest.startsWith(HEX_MARK) ? Buffer.from(rest.slice(HEX_MARK.length), 'hex').toString() : rest;
}

export const VOLUME_GROUP = 'xenvg';

export const BRIDGE = 'br-vlan';
export const ISO_FILE = '/srv/install.iso';
export const SHARED_DIR = '/srv/shared';
export const EXT_STORAGE_PROVIDER = 'pool';

/** Returns the name of an instance's only logical volume, which is also the uuid of its disk. */
export function toVolumeName(instance: string): string {
  const isOrdinary = /^[a-z\d-][\w.-]*$/i.test(instance);
  return DISK_PREFIX + (isOrdinary ? instance : HEX_MARK + Buffer.from(instance).toString('hex'));
}

interface ConfigFile extends Omit<Configuration, 'instances'> {
  /** The instances, by uuid. */
  readonly instances: Readonly<Record<string, StoredInstance>>;
  /** The disks, by uuid. */
  readonly disks: Readonly<Record<string, StoredDisk>>;
}

interface StoredInstance extends Omit<InstanceEntry, 'secondary_node' | 'memory' | 'disk'> {
  readonly hypervisor: 'kvm';
  readonly beparams: { readonly maxmem: number };
  readonly hvparams: object;
  readonly nics: readonly object[];
  readonly disks: readonly [string];
}

interface StoredDisk {
  readonly dev_type: string;
  readonly size: number;
  readonly params: { readonly pool: string | undefined };
  /** The uuids of the nodes that have the disk. */
  readonly nodes: readonly (string | undefined)[];
  /** The disk's identity in its storage. For DRBD: both nodes, the port, both minors and the secret. */
  readonly logical_id: readonly (string | number | undefined)[];
  readonly children: readonly { readonly dev_type: 'plain'; readonly logical_id: readonly string[] }[];
}

export const FIRST_DRBD_PORT = 11_000;

function toFile(config: Configuration): ConfigFile {
  const uuids = new Map(Object.values(config.nodes).map(({ name, uuid }) => [name, uuid]));
  const instances: Record<string, StoredInstance> = {};
  const disks: Record<string, StoredDisk> = {};

  for (const [minor, entry] of Object.values(config.instances).entries()) {
    const { secondary_node: secondary, memory, disk: size, ...sharedFields } = entry;
    const primary = uuids.get(entry.primary_node) ?? '';
    const disk = toVolumeName(entry.name);
    const stored = { hypervisor: 'kvm', beparams: { maxmem: memory }, disks: [disk] } as const;
    instances[entry.uuid] = { ...sharedFields, ...stored, ...describeNeeds(entry), primary_node: primary };

    const nodes = secondary === undefined ? [primary] : [primary, uuids.get(secondary)];
    const id =
      secondary === undefined
        ? identifyDisk(entry)
        : [...nodes, FIRST_DRBD_PORT + minor, minor, minor, 'secret'];
    const volume = { size, dev_type: 'plain', logical_id: [VOLUME_GROUP, toVolumeName(entry.name)] } as const;
    const meta = { ...volume, size: 0, logical_id: [VOLUME_GROUP, `${toVolumeName(entry.name)}_meta`] };
    const identity =
      entry.disk_template === 'plain' ? volume : { dev_type: entry.disk_template, logical_id: id };
    disks[disk] = {
      ...identity,
      params: { pool: entry.storage },
      size,
      nodes,
      children: secondary === undefined ? [] : [volume, meta],
    };
  }

  return { ...config, instances, disks };
}

function describeNeeds({ needs = [] }: InstanceEntry): Pick<StoredInstance, 'hvparams' | 'nics'> {
  return {
    hvparams: needs.includes('iso') ? { cdrom_image_path: ISO_FILE } : {},
    nics: needs.includes('bridge') ? [{ nicparams: { mode: 'bridged', link: BRIDGE } }] : [],
  };
}

function identifyDisk({ name, disk_template: template, storage }: InstanceEntry): readonly string[] {
  if (template === 'blockdev') return ['manual', `/dev/disk/by-id/${name}`];
  if (template === 'rbd') return ['rbd', name];

  const folder = storage === undefined ? SHARED_DIR : `${SHARED_DIR}/${storage}`;
  return template === 'ext' ? [EXT_STORAGE_PROVIDER, name] : ['loop', `${folder}/${name}/disk0`];
}

function fromFile({ instances, disks, ...config }: ConfigFile): Configuration {
  const entries = Object.values(instances).map((stored): InstanceEntry => {
    const { hypervisor: _, hvparams: __, nics: ___, beparams, disks: diskIds, ...sharedFields } = stored;
    const disk = disks[diskIds[0]];
    return {
      ...sharedFields,
      primary_node: config.nodes[stored.primary_node]?.name ?? '',
      secondary_node: config.nodes[disk?.nodes[1] ?? '']?.name,
      memory: beparams.maxmem,
      disk: disk?.size ?? 0,
    };
  });

  return { ...config, instances: Object.fromEntries(entries.map((entry) => [entry.name, entry])) };
}

const configTextCache = new WeakMap<Configuration, string>();

/** Returns the text of `config.data`. */
export function formatConfig(config: Configuration): string {
  const cached = configTextCache.get(config);
  if (cached !== undefined) return cached;

  const text = JSON.stringify(toFile(config));
  configTextCache.set(config, text);
  parsedConfigCache.set(text, config);
  if (parsedConfigCache.size > MAX_CACHED_TEXTS) parsedConfigCache.clear();
  return text;
}

const MAX_CACHED_TEXTS = 200;

/** Cache of parsed texts. The same text is on many disks, and almost every request reads it. */
const parsedConfigCache = new Map<string, Configuration | undefined>();

/** Parses `config.data`. Returns undefined if Ganeti could not load it either. */
export function parseConfig(text: string): Configuration | undefined {
  if (parsedConfigCache.has(text)) return parsedConfigCache.get(text);

  let config: Configuration | undefined;
  try {
    const json: unknown = JSON.parse(text);
    config = isConfigFile(json) ? fromFile(json) : undefined;
  } catch {
    config = undefined;
  }

  if (parsedConfigCache.size > MAX_CACHED_TEXTS) parsedConfigCache.clear();
  parsedConfigCache.set(text, config);
  return config;
}

function isConfigFile(json: unknown): json is ConfigFile {
  if (typeof json !== 'object' || json === null) return false;
  const { serial_no: serial, cluster, nodes }: Readonly<Record<string, unknown>> = { ...json };
  return typeof serial === 'number' && typeof cluster === 'object' && typeof nodes === 'object';
}
