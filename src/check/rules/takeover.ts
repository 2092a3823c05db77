// Decides whether other nodes could take over an instance's disks from a dead node, which leaves its locks.

import { shell } from '../../env/quote.ts';
import type { UnmetRequirementsReport } from '../../ganeti/node-requirements.ts';
import type { SharedDisk } from '../../ganeti/shared-disks.ts';
import type { CephPoolReport, Mount, StorageProbeFailure } from '../../ganeti/storage-probe.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';

/** What a node has reported about its storage. */
export interface NodeStorage extends Pick<UnmetRequirementsReport, 'mounts' | 'unanswered' | 'pathFailures'> {
  readonly node: string;
  readonly pools?: readonly CephPoolReport[] | undefined;
  readonly poolFailures?: readonly StorageProbeFailure[] | undefined;
}

/** The facts about the storage of one instance. */
export interface TakeoverFacts {
  readonly disks: readonly SharedDisk[];
  /** All paths and storage that the instance requires, such as a CD image. */
  readonly needs: readonly string[];
  /** The node that is assumed to die. */
  readonly source: NodeStorage;
  /** The nodes that a recovery may choose. */
  readonly targets: readonly NodeStorage[];
}

/** Why a takeover may fail, and what to do about it. */
export interface TakeoverObstacle {
  readonly risk: 'no-takeover' | 'unknown';
  readonly because: string;
  readonly remedy: Remedy;
}

/**
 * Returns what may keep a target from using the instance's disks. A known fault outranks a missing answer.
 *
 * Every target must pass, because a recovery does not know these results, and may choose any of them.
 * Scenario: `a-weak-ceph-key-on-one-target-ends-the-protection`.
 */
export function findTakeoverObstacle({
  disks,
  needs,
  source,
  targets,
}: TakeoverFacts): TakeoverObstacle | undefined {
  const obstacles = targets
    .flatMap((target) => [
      ...needs
        .filter((need) => target.unanswered?.includes(need))
        .map((need) => describeUnansweredPath(target, need)),
      ...disks.map((disk) => assessDisk(disk, source, target)),
    ])
    .filter((obstacle) => obstacle !== undefined);

  return obstacles.find(({ risk }) => risk === 'no-takeover') ?? obstacles[0];
}

function assessDisk(
  disk: SharedDisk,
  source: NodeStorage,
  target: NodeStorage,
): TakeoverObstacle | undefined {
  switch (disk.kind) {
    case 'file':
      return assessFile(disk.path, source, target);
    case 'rbd':
      return assessPool(disk.pool, source, target);
    case 'ext':
      // A provider has no query for this. The administrator vouches for it by declaring it shared.
      return undefined;
    case 'gluster':
      // Ganeti mounts the volume only when a guest needs it, so there may be no mount to examine.
      return undefined;
    case 'blockdev':
      // QEMU's lock on a device ends with its node.
      return undefined;
  }
}

function noTakeover(because: string, remedy: Remedy): TakeoverObstacle {
  return { risk: 'no-takeover', because, remedy };
}

/** Reports the error that has ended the probe of a path or a pool, if there is one. */
function describeFailedProbe(
  node: string,
  subject: string,
  failures: readonly StorageProbeFailure[] = [],
): TakeoverObstacle | undefined {
  const found = failures.find(({ subjects }) => subjects.includes(subject));
  if (found === undefined) return undefined;

  return {
    risk: 'unknown',
    because: `the storage probe failed on ${node}: ${found.failure}`,
    remedy: [
      ...advise('If the error concerns a mount, repair that mount.'),
      ...advise('Otherwise look for damaged programs with', 'dpkg --verify', node),
    ],
  };
}

function describeUnansweredPath({ node, pathFailures }: NodeStorage, path: string): TakeoverObstacle {
  return describeFailedProbe(node, path, pathFailures) ?? describeSilentMount(node);
}

function describeSilentMount(node: string): TakeoverObstacle {
  return {
    risk: 'unknown',
    because: `${node} gets no answer from a file system that the instance needs`,
    remedy: advise("Check the file server. For the kernel's messages, run", 'journalctl -k -n 50', node),
  };
}

/** Reports a file whose lock the dead node would leave on the server, where the target would find it. */
function assessFile(path: string, source: NodeStorage, target: NodeStorage): TakeoverObstacle | undefined {
  const [from, to] = [source, target].map((storage) => findMount(storage, path));
  if (to === undefined) return describeUnansweredPath(target, path);

  if (to.options.includes('ro')) {
    const remedy = advise('Run', shell`mount -o remount,rw ${to.point}`, target.node);
    return noTakeover(`${target.node} mounts ${to.point} read-only`, remedy);
  }

  if (classifyLocks(to) === 'local') return undefined;
  if (from === undefined) return to.type.startsWith('nfs') ? describeUnansweredPath(source, path) : undefined;
  if (classifyLocks(from) !== 'lasting') return undefined;

  return noTakeover(
    `${source.node} mounts ${from.point} with NFSv3 locks, which outlive a dead node and would block ${target.node}`,
    [
      ...advise(`On every node, give ${from.point} the mount option vers=4 in /etc/fstab or the autofs map.`),
      ...advise(
        'If the server has only NFSv3, use the option nolock. Then only fencing and the gate prevent a second writer.',
      ),
      ...advise('Empty each node in turn, unmount the folder and mount it again. A remount is not enough'),
    ],
  );
}

function findMount({ mounts }: Pick<NodeStorage, 'mounts'>, path: string): Mount | undefined {
  return mounts?.find(({ paths }) => paths.includes(path));
}

/**
 * Names a disk's storage if its locks cannot be examined, so that `gnt-ha check` can say so.
 *
 * Such storage is no obstacle, because no change could make it pass. By default, Gluster releases a dead
 * client's locks after about 42 s (`server.tcp-user-timeout`), and CephFS within 300 s (`session_autoclose`).
 */
export function nameUnexaminedStorage(
  disk: SharedDisk,
  source: Pick<NodeStorage, 'mounts'>,
): string | undefined {
  if (disk.kind === 'ext') return `the ext storage ${disk.provider}`;
  if (disk.kind === 'gluster') return 'Gluster';

  const mount = disk.kind === 'file' ? findMount(source, disk.path) : undefined;
  const isUnexamined = mount !== undefined && classifyLocks(mount) === 'unexamined';
  return isUnexamined ? `the file system ${mount.type}` : undefined;
}

/** The file systems whose locks exist only in the node's own kernel, which may also hold those of NFS clients. */
const LOCAL_FILE_SYSTEMS = ['btrfs', 'ext3', 'ext4', 'overlay', 'tmpfs', 'xfs', 'zfs'];

/**
 * Returns what becomes of QEMU's POSIX locks on a mount, see nfs(5):
 * - `lasting`: the server keeps them until their node boots again;
 * - `local`: the node neither sends them to the server, nor sees the locks of other nodes;
 * - `expiring`: they end with the node's kernel, or with the lease of NFSv4, which ignores `nolock`;
 * - `unexamined`: it depends on settings of the server, which the mount does not show.
 */
function classifyLocks({ type, options }: Mount): 'lasting' | 'local' | 'expiring' | 'unexamined' {
  if (type === 'nfs4' || LOCAL_FILE_SYSTEMS.includes(type)) return 'expiring';
  if (type !== 'nfs') return 'unexamined';
  if (options.some((option) => option.startsWith('vers=4'))) return 'expiring';

  const isLocal = ['nolock', 'local_lock=all', 'local_lock=posix'].some((option) => options.includes(option));
  return isLocal ? 'local' : 'lasting';
}

function assessPool(pool: string, source: NodeStorage, target: NodeStorage): TakeoverObstacle | undefined {
  const { node } = target;
  const [from, to] = [source, target].map(({ pools }) => pools?.find((report) => report.pool === pool));
  if (to === undefined) {
    return describeFailedProbe(node, pool, target.poolFailures) ?? describeSilentPool(node, pool);
  }

  const isOtherCluster = from?.fsid !== undefined && to.fsid !== undefined && from.fsid !== to.fsid;
  if (isOtherCluster) {
    const remedy = advise(`Copy /etc/ceph/ceph.conf and the keyring from ${source.node} to ${node}`);
    return noTakeover(`${node} uses another Ceph cluster than ${source.node}`, remedy);
  }

  const [error] = to.errors;
  return error && (describeWeakKey(node, to) ?? describeCephError(node, to, error));
}

function describeSilentPool(node: string, pool: string): TakeoverObstacle {
  const because = `${node} gets no answer from the Ceph pool ${pool}`;
  return { risk: 'unknown', because, remedy: advise('Run', 'ceph health detail') };
}

/** Reports the capabilities that Ceph has found a key to lack. */
function describeWeakKey(node: string, report: CephPoolReport): TakeoverObstacle | undefined {
  const denied = report.errors
    .filter(({ code }) => code === 'EACCES' || code === 'EPERM')
    .map(({ step }) => step)
    .filter((step) => step !== 'connect');
  if (denied.length === 0) return undefined;

  const actions = { blocklist: 'blocklist a dead node', pool: `write to the pool ${report.pool}` };
  return noTakeover(
    `the Ceph key ${report.user} on ${node} may not ${denied.map((step) => actions[step]).join(' or ')}`,
    adviseCapabilities(report, denied),
  );
}

/**
 * Returns the command that appends capabilities to a key. `ceph auth caps` would replace those for other
 * pools, which a weak key cannot read.
 */
function adviseCapabilities(
  { pool, user }: CephPoolReport,
  steps: readonly ('blocklist' | 'pool')[],
): Remedy {
  const forPool = `profile rbd pool=${toShellWord(pool, 'POOL')}`;
  const edits = {
    blocklist: `-e '/caps mon/s/"$/, profile rbd"/'`,
    // The line for the OSDs comes last, and may be missing.
    pool: `-e '/caps osd/{s/"$/, ${forPool}"/;q}' -e '$a caps osd = "${forPool}"'`,
  };

  // The command has no pipe, because the output for Nagios may contain no vertical bar.
  const script = steps.map((step) => edits[step]).join(' ');
  const readKeyring = `keyring=$(ceph auth get ${toShellWord(user, 'KEY')})`;
  const command = `${readKeyring} && ceph auth import -i <(sed ${script} <<<"$keyring")`;
  return [
    ...advise('To add to its capabilities, run in bash with a key that may administer Ceph', command),
    ...advise('Open connections keep the old capabilities, so then empty each node once'),
  ];
}

function describeCephError(
  node: string,
  report: CephPoolReport,
  { step, code, message }: CephPoolReport['errors'][number],
): TakeoverObstacle {
  const { pool, user } = report;
  if (code === 'ModuleNotFoundError') {
    const remedy = advise('Run', 'apt install python3-rados', node);
    return { risk: 'unknown', because: `${node} cannot test Ceph: ${message}`, remedy };
  }

  // Ceph's EBLOCKLISTED is another name for ESHUTDOWN.
  if (code === 'ESHUTDOWN') {
    return noTakeover(`${node} is on Ceph's blocklist`, [
      ...advise('Make sure that no old guest runs there. To find its entry, run', 'ceph osd blocklist ls'),
      ...advise('Remove the entry, with "range rm" if it is a range', 'ceph osd blocklist rm ADDRESS'),
    ]);
  }

  if (code === 'ETIMEDOUT' && step === 'pool') {
    // The OSDs never answer a key that has no capabilities for them at all (seen with Ceph 18.2).
    const silent = describeSilentPool(node, pool);
    const hint = advise(`If Ceph is healthy, the key ${user} may have no capabilities for the OSDs.`);
    return { ...silent, remedy: [...silent.remedy, ...hint, ...adviseCapabilities(report, ['pool'])] };
  }

  if (code === 'ETIMEDOUT') {
    const remedy = advise('Check the network, and mon_host in ceph.conf. Then run', 'ceph status', node);
    return { risk: 'unknown', because: `${node} gets no answer from Ceph's monitors`, remedy };
  }

  if (step === 'connect') {
    const name = toShellWord(user, 'KEY');
    const advice = `Check ceph.conf and /etc/ceph/ceph.${name}.keyring on ${node}. To print the right keyring, run with a key that may administer Ceph`;
    return noTakeover(
      `${node} cannot connect to Ceph: ${message}`,
      advise(advice, shell`ceph auth get ${name}`),
    );
  }

  const remedy = advise('Compare the disk parameter rbd:pool with the output of', 'ceph osd pool ls');
  return noTakeover(`${node} cannot use the Ceph pool ${pool}: ${message}`, remedy);
}

/** Returns a name for use inside a script of sed, or the placeholder if sed or a shell would interpret it. */
function toShellWord(word: string, placeholder: 'KEY' | 'POOL'): string {
  return /^\w[\w.-]*$/.test(word) ? word : placeholder;
}
