// The actions that tell Ceph of a fencing.

import type { Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { type Osd, runCephShortcut } from '../ganeti/ceph.ts';
import { STRING_LIST_SCHEMA } from '../ganeti/luxi-table.ts';
import { runIfAllowed } from './guard.ts';
import type { PermissionContextFor } from './rules/table.ts';

/** Marks these OSDs down, except those that have started again or are down already. Returns the others' IDs. */
export function markOsdsDown(
  env: Env,
  permissionContext: PermissionContextFor<'mark-osds-down'>,
  osds: readonly Osd[],
): Promise<Result<readonly string[]>> {
  return runIfAllowed(env, permissionContext, 'mark-osds-down', () =>
    runCephShortcut(env, 'mark-down', { osds }, STRING_LIST_SCHEMA),
  );
}

/** Puts these clients on Ceph's blocklist, where they stay for an hour by default, and returns them. */
export function blocklistClients(
  env: Env,
  permissionContext: PermissionContextFor<'blocklist-clients'>,
  clients: readonly string[],
): Promise<Result<readonly string[]>> {
  return runIfAllowed(env, permissionContext, 'blocklist-clients', () =>
    runCephShortcut(env, 'blocklist', { clients }, STRING_LIST_SCHEMA),
  );
}
