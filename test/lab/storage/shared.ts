// The kinds of real shared storage that a lab can have. Without one, its hosts share a plain folder.

import type { Lab } from '../cluster.ts';
import { CEPH_SOFTWARE, startCeph } from './ceph/ceph.ts';
import { mountNfs, NFS_SOFTWARE } from './nfs/nfs.ts';

interface SharedStorage {
  /** The Debian packages that each host needs. */
  readonly packages: readonly string[];
  /** The folder in test/lab whose build.sh adapts the packages to the lab. */
  readonly image: string;
  /** Creates the storage unless it exists, and waits until the hosts can use it. Ganeti already works. */
  readonly start: (lab: Lab) => Promise<void>;
}

export type StorageName = 'ceph' | 'ceph-on-h1' | 'nfs3' | 'nfs4';

export const SHARED_STORAGES: Readonly<Record<StorageName, SharedStorage>> = {
  ceph: { ...CEPH_SOFTWARE, start: (lab) => startCeph(lab, lab.hosts) },
  'ceph-on-h1': { ...CEPH_SOFTWARE, start: (lab) => startCeph(lab, ['h1']) },
  nfs3: { ...NFS_SOFTWARE, start: (lab) => mountNfs(lab, '3') },
  nfs4: { ...NFS_SOFTWARE, start: (lab) => mountNfs(lab, '4.2') },
};

/** Returns the value of `--storage`. Throws if the lab has no such storage. */
export function parseStorageName(word: string): StorageName {
  if (Object.hasOwn(SHARED_STORAGES, word)) return word as StorageName;
  throw new Error(`no lab was started: --storage takes one of ${Object.keys(SHARED_STORAGES).join(', ')}`);
}

/** Starts the storage, and turns QEMU's image locks on (guests/image/lab-qemu). */
export async function startSharedStorage(lab: Lab, name: StorageName): Promise<void> {
  await lab.exec('h1', ['touch', '/lab-pool/image-locks']);
  await SHARED_STORAGES[name].start(lab);
}
