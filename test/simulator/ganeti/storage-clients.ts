// What agents/storage-probe finds on a simulated host. The errors are those of Ceph 18.2.

import type { Env } from '../../../src/env/env.ts';
import type { UnmetRequirementsReport } from '../../../src/ganeti/node-requirements.ts';
import type { CephPoolReport } from '../../../src/ganeti/storage-probe.ts';
import { SHARED_DIR } from './config-file.ts';
import type { Ganeti, GanetiHost } from './state.ts';

const NFS3_OPTIONS: Readonly<Record<string, string[]>> = {
  nfs3: ['vers=3', 'local_lock=none'],
  nolock: ['vers=3', 'nolock', 'local_lock=all'],
};

const CEPH_ERRORS: Readonly<Record<string, CephPoolReport['errors']>> = {
  'weak-key': [{ step: 'blocklist', code: 'EACCES', message: '[Errno 13] access denied' }],
  'no-key': [{ step: 'connect', code: 'ENOTSUP', message: '[errno 95] error connecting to the cluster' }],
};

/** Returns the kind of mount or Ceph key that a node has. */
export function getStorageClient({ faults }: Ganeti, node: string): string {
  const byLocks = { none: 'good', nfs4: 'good', nfs3: 'nfs3', 'rbd-weak-key': 'weak-key' };
  return faults.storageClients?.get(node) ?? byLocks[faults.locks ?? 'none'];
}

/** Returns a node's report on paths in the shared folder. */
export function describeMounts(
  ganeti: Ganeti,
  node: string,
  paths: string[],
): Pick<UnmetRequirementsReport, 'mounts' | 'unanswered'> {
  const client = getStorageClient(ganeti, node);
  if (client === 'silent') return { unanswered: paths };

  const options = NFS3_OPTIONS[client];
  const mount = options === undefined ? { type: 'nfs4', options: ['vers=4.2'] } : { type: 'nfs', options };
  return { mounts: [{ ...mount, point: SHARED_DIR, paths }] };
}

/** Returns an `Env` in which the storage probe answers for Ceph pools. */
export function withCephProbe(ganeti: Ganeti, { host }: GanetiHost, env: Env): Env {
  const run: Env['run'] = async (command) => {
    const { pools, seconds }: { pools: string[]; seconds: number } = JSON.parse(command.input ?? '');
    const client = getStorageClient(ganeti, host.ganetiName);
    const answering = client === 'silent' ? [] : pools;
    if (answering.length < pools.length) await env.clock.sleep(seconds * 1_000);

    const reports = answering.map((pool) => ({
      pool,
      user: 'client.admin',
      errors: CEPH_ERRORS[client] ?? [],
      mayMarkOsdsDown: client in CEPH_ERRORS ? undefined : client !== 'profile-rbd',
    }));
    return { kind: 'exited', code: 0, stdout: JSON.stringify(reports), stderr: '', durationMs: 0 };
  };

  return {
    ...env,
    run: (command) => (command.program === 'storage-probe' ? run(command) : env.run(command)),
  };
}
