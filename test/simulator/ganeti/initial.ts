// The Ganeti cluster with which a scenario begins.

import { FENCING_POLICY } from '../../../src/drbd/rules/device.ts';
import { SCENARIO_START_MS } from '../world/process.ts';
import type { SimHost, World } from '../world/world.ts';
import { type Configuration, DISK_TEMPLATES, type InstanceEntry, type NodeEntry } from './config.ts';
import { MIGRATION_PORT } from './config-file.ts';
import { toNodeUuid } from './network.ts';
import { mustExist } from './state.ts';

/** The settings of a simulated Ganeti cluster. Hosts can be given by their Pacemaker or their Ganeti name. */
export interface GanetiOptions {
  /** The master. Default: the first host that is neither offline nor drained. */
  readonly master?: string;
  /** The master candidates. Default: the first hosts that can be candidates, up to `candidatePoolSize`. */
  readonly candidates?: readonly string[];
  readonly offline?: readonly string[];
  readonly drained?: readonly string[];
  readonly notMasterCapable?: readonly string[];
  readonly notVmCapable?: readonly string[];
  readonly clusterTags?: readonly string[];
  /** Whether the nodes have an out-of-band program. Default: false. */
  readonly oob?: boolean;
  /** The master IP address. Default: 192.0.2.200. */
  readonly masterIp?: string;
  /** How many master candidates Ganeti wants. Default: 10. */
  readonly candidatePoolSize?: number;
  readonly instances?: readonly InitialInstance[];
  /** Whether Ganeti gives DRBD devices the fencing policy, as after an armed `gnt-ha setup`. Default: false. */
  readonly hasDrbdPolicy?: boolean;
  /** Whether an activation waits for DRBD's handshake, as in Ganeti's master branch. Default: false. */
  readonly waitsForHandshake?: boolean;
  readonly groupTags?: readonly string[];
  /** The tags of each node, by host name. */
  readonly nodeTags?: Readonly<Record<string, readonly string[]>>;
  /** The default iallocator, or an empty string for none. Default: hail. */
  readonly iallocator?: string;
  /** The memory of each node, in MiB. Default: 16384. */
  readonly nodeMemory?: number;
  /** The memory of the hosts that differ from `nodeMemory`, by host name. */
  readonly memoryOf?: Readonly<Record<string, number>>;
  /** The disk space of each node, in MiB. Default: 1048576. */
  readonly nodeDisk?: number;
  /** Whether Debian's init script starts Ganeti at boot. Default: true. */
  readonly startAtBoot?: boolean;
  /** How long a host is off when Ganeti power-cycles it, in milliseconds. Default: 10000. */
  readonly rebootMs?: number;
}

/** An instance that exists from the beginning. It runs if `admin` is `up` and its primary node is not offline. */
export interface InitialInstance {
  /** The full name of the instance. */
  readonly name: string;
  readonly template: string;
  readonly primary: string;
  readonly secondary?: string | undefined;
  readonly admin: InstanceEntry['admin_state'];
  /** The instance's `maxmem`, in MiB. */
  readonly memory: number;
  readonly min_memory?: number | undefined;
  /** The pool or subfolder of a shared disk, if it is not the default one. */
  readonly storage?: string | undefined;
  readonly needs?: InstanceEntry['needs'];
  readonly vcpus?: number | undefined;
  /** The size of the only disk, in MiB. */
  readonly disk: number;
  readonly tags: readonly string[];
}

const POOL_SIZE = 10;

/** The uuid of the only node group, which must match ssconf_nodegroups. */
const GROUP_UUID = 'uuid-default';

const MASTER_IP = '192.0.2.200';

const OOB_PROGRAM = '/etc/ganeti/oob';

const INITIAL_MTIME_SECONDS = SCENARIO_START_MS / 1000 - 86_400;

/** Returns the configuration with which a scenario begins. */
export function createInitialConfiguration(world: World, options: GanetiOptions): Configuration {
  const poolSize = options.candidatePoolSize ?? POOL_SIZE;
  const { master, nodes } = createNodeEntries(world, options, poolSize);
  const instances = (options.instances ?? []).map((instance) => createInstanceEntry(world, instance));

  return {
    serial_no: 10 + nodes.length,
    mtime: INITIAL_MTIME_SECONDS,
    cluster: {
      serial_no: 1 + nodes.length,
      cluster_name: 'gcluster.lab.test',
      master_node: toNodeUuid({ host: master }),
      master_ip: options.masterIp ?? MASTER_IP,
      master_netdev: 'eth0',
      master_netmask: 32,
      primary_ip_family: 2,
      candidate_pool_size: poolSize,
      default_iallocator: options.iallocator ?? 'hail',
      enabled_hypervisors: ['kvm'],
      ...(instances.some(({ disk_template: template }) => template === 'drbd') && {
        enabled_disk_templates: DISK_TEMPLATES,
        diskparams: { drbd: { 'disk-custom': options.hasDrbdPolicy ? `--fencing=${FENCING_POLICY}` : '' } },
      }),
      nicparams: { default: { mode: 'routed' } },
      hvparams: { kvm: { migration_port: MIGRATION_PORT } },
      tags: options.clusterTags ?? [],
    },
    nodes: Object.fromEntries(nodes.map((node) => [node.uuid, node])),
    instances: Object.fromEntries(instances.map((entry) => [entry.name, entry])),
    nodegroups: {
      [GROUP_UUID]: { uuid: GROUP_UUID, name: 'default', tags: options.groupTags ?? [] },
    },
  };
}

function createNodeEntries(
  world: World,
  options: GanetiOptions,
  poolSize: number,
): { readonly master: SimHost; readonly nodes: readonly NodeEntry[] } {
  const isListed = (names: readonly string[] | undefined, host: SimHost): boolean =>
    names?.some((name) => name === host.name || name === host.ganetiName) ?? false;
  const isUnavailable = (host: SimHost): boolean =>
    isListed(options.offline, host) || isListed(options.drained, host);

  const eligible = world.hosts.filter(
    (host) => !isUnavailable(host) && !isListed(options.notMasterCapable, host),
  );
  const candidates = options.candidates ?? eligible.slice(0, poolSize).map(({ ganetiName }) => ganetiName);
  const master = mustExist(
    world.hosts.find((host) =>
      options.master === undefined ? !isUnavailable(host) : isListed([options.master], host),
    ),
    options.master ?? 'master',
  );

  const nodes = world.hosts.map((host): NodeEntry => {
    return {
      uuid: toNodeUuid({ host }),
      name: host.ganetiName,
      primary_ip: host.address,
      secondary_ip: host.address,
      serial_no: 1,
      mtime: INITIAL_MTIME_SECONDS,
      master_candidate: host === master || (isListed(candidates, host) && !isUnavailable(host)),
      master_capable: !isListed(options.notMasterCapable, host),
      vm_capable: !isListed(options.notVmCapable, host),
      offline: isListed(options.offline, host),
      drained: isListed(options.drained, host),
      powered: true,
      oob_program: options.oob === true ? OOB_PROGRAM : '',
      tags: options.nodeTags?.[host.name] ?? [],
    };
  });
  return { master, nodes };
}

function createInstanceEntry(world: World, instance: InitialInstance): InstanceEntry {
  const node = (name: string): string => mustExist(world.host(name), name).ganetiName;
  return {
    name: instance.name,
    uuid: `uuid-${instance.name}`,
    primary_node: node(instance.primary),
    secondary_node: instance.secondary === undefined ? undefined : node(instance.secondary),
    disk_template: instance.template,
    admin_state: instance.admin,
    serial_no: 0,
    disks_active: instance.admin === 'up',
    memory: instance.memory,
    min_memory: instance.min_memory,
    storage: instance.storage,
    needs: instance.needs,
    vcpus: instance.vcpus,
    disk: instance.disk,
    tags: instance.tags,
  };
}
