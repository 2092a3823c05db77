// Creates, lists and removes instances in a lab. They use the cluster's hypervisor, which is `fake` without
// real guests.

import { isVagrant } from './backend.ts';
import type { Lab } from './cluster.ts';
import { diskMiB, hasKvm } from './form.ts';
import { kernelArguments } from './guests/hypervisor.ts';
import { queryLuxid } from './luxi.ts';
import { fullName, guestAddresses, shortName } from './network.ts';

/** The disk templates of the lab. plain and drbd need `blockStorage`, and rbd and ext need Ceph. */
type LabTemplate = 'diskless' | 'file' | 'sharedfile' | 'plain' | 'drbd' | 'rbd' | 'ext';

export interface NewInstance {
  /** The instance name, without the domain. */
  readonly name: string;
  readonly template: LabTemplate;
  /** Parameters of the disk besides its size, as `gnt-instance add --disk` takes them. */
  readonly disk?: Readonly<Record<string, string>>;
  readonly host: string;
  /** The secondary node of a DRBD instance. */
  readonly secondary?: string;
  /** Whether to start the instance, instead of leaving it ADMIN_down. Default: true. */
  readonly up?: boolean;
  /**
   * The memory in MiB. Default: 128. Each host has this machine's free memory, minus that of its instances.
   */
  readonly memory?: number;
  readonly tags?: readonly string[];
}

/** An instance in Ganeti's configuration. Names of instances and hosts have no domain. */
export interface LabInstance {
  readonly name: string;
  readonly host: string;
  readonly secondary: string | undefined;
  /** The state that the administrator has set: up, down or offline. */
  readonly admin: string;
  readonly tags: readonly string[];
}

/**
 * Creates all instances at the same time. Each takes one or two seconds, with drbd ten. Throws if no master
 * answers.
 */
export async function addInstances(lab: Lab, wanted: readonly NewInstance[]): Promise<void> {
  const master = await masterOf(lab);
  const file = '/root/instances.json';
  const hasNestedKvm = await hasKvm(lab, master);
  const parametersOf = ({ name }: NewInstance): object => {
    if (lab.hasRealGuests) return { kernel_args: kernelArguments(name) };
    return hasNestedKvm ? { kernel_args: `address=${guestAddresses.get(name) ?? ''}` } : {};
  };

  // An emulated master cannot start several jobs within Ganeti's time limit.
  for (const batch of isVagrant ? wanted.map((instance) => [instance]) : [wanted]) {
    await lab.exec(master, ['tee', file], {
      input: JSON.stringify(batch.map((instance) => buildCreateRequest(instance, parametersOf(instance)))),
    });
    await lab.exec(master, ['gnt-instance', 'batch-create', file], {
      timeoutMs: 120_000 + batch.length * 60_000,
    });
  }
}

function buildCreateRequest(wanted: NewInstance, hvparams: object): object {
  const { name, template, host, secondary, up = true, memory = 128, tags = [] } = wanted;
  return {
    mode: 'create',
    instance_name: fullName(name),
    disk_template: template,
    disks: template === 'diskless' ? [] : [{ size: diskMiB, ...wanted.disk }],
    ...(template === 'file' || template === 'sharedfile' ? { file_driver: 'loop' } : {}),
    nics: [{}],
    pnode: fullName(host),
    ...(secondary === undefined ? {} : { snode: fullName(secondary) }),
    os_type: 'noop+default',
    beparams: { maxmem: memory, minmem: memory, vcpus: 1 },
    hvparams,
    start: up,
    name_check: false,
    ip_check: false,
    conflicts_check: false,
    tags,
  };
}

/** Removes instances and their disks, also on offline nodes. */
export async function removeInstances(lab: Lab, names: readonly string[]): Promise<void> {
  const master = await masterOf(lab);
  for (const name of names) {
    const remove = ['gnt-instance', 'remove', '--force', '--ignore-failures', '--shutdown-timeout=0'];
    await lab.exec(master, [...remove, fullName(name)], { timeoutMs: 60_000 });
  }
}

/** Returns all instances by name. Uses only static fields, because nodes may not answer. */
export async function listInstances(lab: Lab, host?: string): Promise<ReadonlyMap<string, LabInstance>> {
  const fields = ['name', 'pnode', 'snodes', 'admin_state', 'tags'];
  type Row = readonly [string, string, string[], string, string[]];
  const rows = await queryLuxid<Row>(lab, host ?? (await masterOf(lab)), 'instance', fields);

  return new Map(
    rows.map(([qualifiedName, primary, secondaries, admin, tags]) => {
      const name = shortName(qualifiedName);
      const secondary = secondaries.map(shortName)[0];
      return [name, { name, host: shortName(primary), secondary, admin, tags }];
    }),
  );
}

/** Returns the current Ganeti master. Throws unless exactly one answers. */
export async function masterOf(lab: Lab): Promise<string> {
  const master = await lab.ganetiMaster();
  if (master === undefined) throw new Error('no Ganeti master answers: nothing was done to instances');
  return master;
}
