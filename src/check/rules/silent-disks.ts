// Finds the running guests whose own node gets no answer from their storage.

import { formatTruncatedList } from '../../env/format.ts';
import { isPathSilent } from '../../ganeti/node-requirements.ts';
import type { SharedDisk } from '../../ganeti/shared-disks.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise } from '../../problems/remedy.ts';
import type { RepairInstance } from '../../repair/facts.ts';
import type { MasterOnlyFacts } from './facts.ts';
import type { NodeStorage } from './takeover.ts';

/**
 * Returns a problem if running guests may hang on their disks. QEMU cannot show this, because it counts only
 * the requests that have ended. The problem is a warning, because the node may merely be overloaded.
 * Scenario: `silent-storage-ends-only-the-protection-of-its-own-instances`.
 */
export function listSilentDiskProblems({ repairs, readiness, needs }: MasterOnlyFacts): readonly Problem[] {
  const mayHang = ({ name, primary, observed }: RepairInstance): boolean => {
    const storage = readiness.get(primary)?.value;
    if (storage === undefined || observed.state.kind !== 'running') return false;

    const disks = needs?.sharedDisks.byInstance.get(name) ?? [];
    return disks.some((disk) => isDiskSilent(disk, storage));
  };
  const affected = repairs.value?.instances.filter(mayHang) ?? [];
  if (affected.length === 0) return [];

  const instances = affected.map(({ name }) => name);
  const nodes = formatTruncatedList([...new Set(affected.map(({ primary }) => primary))]);
  const text = `${formatTruncatedList(instances)} may hang, because the storage does not answer on ${nodes}.`;
  const remedy = advise('Check the storage and its network. Do not fail a hanging guest over by hand.');
  return [{ code: Reason.instanceStateUnknown, topic: 'silent-disks', instances, text, remedy }];
}

/**
 * Whether a node's probe of a disk has timed out. A probe that has crashed says nothing about the disk.
 *
 * Only `sharedfile` and `rbd` disks are probed. The path of an `ext` or `blockdev` device answers even while
 * its storage hangs, and Ganeti mounts a `gluster` volume only on demand.
 */
export function isDiskSilent(disk: SharedDisk, storage: Omit<NodeStorage, 'node'>): boolean {
  if (disk.kind === 'file') return isPathSilent(storage, disk.path);

  const { pools, poolFailures = [] } = storage;
  if (disk.kind !== 'rbd' || pools === undefined) return false;
  if (poolFailures.some(({ subjects }) => subjects.includes(disk.pool))) return false;

  const report = pools.find(({ pool }) => pool === disk.pool);
  return report === undefined || report.errors.some(({ code }) => code === 'ETIMEDOUT');
}
