// Real NFS in a lab. The server is NFS-Ganesha, and each host's storage kernel is a client (image/).

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../cluster.ts';
import { enterOverlay } from '../../layer/enter.ts';
import type { LabPaths } from '../../paths.ts';

export const NFS_SOFTWARE = {
  packages: ['nfs-common', 'nfs-ganesha-vfs', 'python3-fusepy'],
  image: 'storage/nfs/image',
};

/** The address of the file server in the storage network. */
export const NFS_SERVER_ADDRESS = '198.18.0.1';

/** The folder on which each host mounts the export. */
export const NFS_MOUNT_POINT = '/srv/ganeti/shared-file-storage';

/** The exported folder, as image/ganesha.conf names it. */
const EXPORT = '/mnt/guests';

/** The longest delay that Node.js allows for a timer, almost 25 days. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

/**
 * Starts the file server in the holder, so that it outlives every host. It exports the lab's usual shared
 * folder, where the verdict reads what has really reached the server. Its log is the holder's.
 */
export function startNfsServer(paths: LabPaths, layers: readonly string[]): void {
  const source = join(paths.shared, 'storage');
  mkdirSync(source, { recursive: true });

  enterOverlay(['/usr/lib/lab-nfs/serve.sh'], {
    lower: layers,
    binds: [{ source, target: EXPORT, readOnly: false }],
    network: true,
    show: true,
    check: false,
    timeoutMs: MAX_TIMEOUT_MS,
  }).then(({ code }) => console.error(`the NFS server has ended with exit code ${code}`), console.error);
}

/** Mounts the export on every host, now and at each boot. A host keeps a line that its /etc/fstab has. */
export async function mountNfs(lab: Lab, version: '3' | '4.2'): Promise<void> {
  const line = `${NFS_SERVER_ADDRESS}:${EXPORT} ${NFS_MOUNT_POINT} nfs noauto,vers=${version} 0 0`;
  const script = `grep -q ${NFS_MOUNT_POINT} /etc/fstab || echo '${line}' >>/etc/fstab
    systemctl --quiet enable --now lab-nfs || { journalctl --unit=lab-nfs; exit 1; }`;
  await Promise.all(lab.hosts.map((host) => lab.exec(host, script, { timeoutMs: 180_000 })));
}
