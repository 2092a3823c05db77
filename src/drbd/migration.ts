// Handles a DRBD connection that breaks during a live migration. Both nodes are DRBD primaries then, so both
// call their fence-peer handlers.

import type { Env } from '../env/env.ts';
import { describeCommandFailure } from '../env/tools.ts';
import { queryQemuState, readQemuPid } from '../ganeti/qmp.ts';
import { readSsconfLines } from '../ganeti/ssconf.ts';
import { closeMigrationSocket } from '../permissions/drbd.ts';
import { type FencePeerCall, findInstanceOfDevice } from './fence-peer-calls.ts';
import type { LocalDevice } from './rules/node.ts';

/**
 * The head start for the node that runs the guest when DRBD disconnects during a live migration. The other
 * node delays its fence-peer answer meanwhile.
 *
 * Both nodes notice a lost connection within this time of each other.
 */
const TURN_MS = 15_000;

const DEFAULT_MIGRATION_PORT = '8102';

const TIMEOUT_MS = 5_000;

function isMigrating({ allowsTwoPrimaries, role }: LocalDevice): boolean {
  return allowsTwoPrimaries && role === 'Primary';
}

/**
 * Whether to delay the answer to a fence-peer call, because the other node of a live migration may be running
 * the guest.
 *
 * The node with the guest must be the first to commit its copy as ahead. Otherwise its DRBD
 * copy would count as outdated, and the guest's I/O would stay suspended.
 * Drill: `drbd-suspension`.
 */
export async function mustDelayFencePeerForMigration(
  env: Env,
  device: LocalDevice,
  call: FencePeerCall | undefined,
): Promise<boolean> {
  if (call === undefined || call.ageMs >= 2 * TURN_MS) return false;

  // A secondary with suspended I/O is a migration target that Ganeti has demoted while aborting the
  // migration. Its fence-peer call is not a request for promotion, so the call can wait.
  if (device.role === 'Secondary') return device.isSuspended;
  if (!isMigrating(device)) return false;

  const instance = findInstanceOfDevice(env, device.minor);
  if (instance === undefined) return true;

  // A QEMU that runs but does not answer is probably the migration's source, stuck in its final disk flush.
  // It still has the guest, so this node waits only half as long as the target does.
  const status = (await queryQemuState(env, instance))?.status;
  if (status === undefined) return call.ageMs < TURN_MS || readQemuPid(env, instance) === undefined;

  return status === 'inmigrate' || status === 'postmigrate';
}

/**
 * Aborts the live migration that uses a device, so that the guest stays with the copy that gets its writes.
 * The sockets are closed, because a QEMU that waits for a suspended disk does not answer `migrate_cancel`.
 * Drill: `drbd-suspension`.
 */
export async function abortMigrationOfDevice(env: Env, device: LocalDevice): Promise<void> {
  if (!isMigrating(device)) return;

  const instance = findInstanceOfDevice(env, device.minor);
  const pid = instance === undefined ? undefined : readQemuPid(env, instance);
  if (pid === undefined) return;

  const sockets = await listSockets(env, readMigrationPort(env));
  for (const line of sockets.filter((socket) => socket.includes(`,pid=${pid},`))) {
    const [local = '', remote = ''] = line.split(/\s+/).slice(3);
    env.log('warning', `the migration of ${instance} is ended, because its mirror is broken`);

    const closed = await closeMigrationSocket(env, local, remote);
    if (closed.kind === 'failed') env.log('warning', closed.message);
  }
}

/** Returns KVM's migration port, which no instance can override (src/Ganeti/Constants.hs, hvcGlobals). */
function readMigrationPort({ files }: Env): string {
  const read = readSsconfLines(files, 'hvparams_kvm');
  const parameters = read.kind === 'ok' ? read.value.join('\n') : '';
  return /^migration_port=(\d+)$/m.exec(parameters)?.[1] ?? DEFAULT_MIGRATION_PORT;
}

/**
 * Returns the output lines of `ss` for the TCP connections from or to `port`.
 *
 * If `ss` fails, the list is empty and the caller cannot abort the migration. That loses no writes, because
 * I/O on the outdated DRBD copy stays suspended.
 */
async function listSockets(env: Env, port: string): Promise<readonly string[]> {
  const filter = ['sport', '=', port, 'or', 'dport', '=', port];
  const args = ['--no-header', '--numeric', '--tcp', '--processes', ...filter];
  const outcome = await env.run({ program: 'ss', args, timeoutMs: TIMEOUT_MS });
  if (outcome.kind === 'exited' && outcome.code === 0) return outcome.stdout.split('\n');

  env.log('warning', `ss ${args.join(' ')}: ${describeCommandFailure(outcome)}`);
  return [];
}
