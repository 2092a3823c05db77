// Handles a mirror that breaks during a live migration, when both ends are primary and call their handlers.

import type { Env } from '../env/env.ts';
import { describeOutcome } from '../env/tools.ts';
import { queryQemuState, readQemuPid } from '../ganeti/qmp.ts';
import { readSsconfLines } from '../ganeti/ssconf.ts';
import { closeMigrationSocket } from '../permissions/drbd.ts';
import { findInstanceOfDevice, type HandlerCall } from './calls.ts';
import type { LocalDevice } from './rules/node.ts';

/** The head start of the end that runs the guest. The two ends notice a lost link less than this apart. */
const TURN_MS = 15_000;

const DEFAULT_MIGRATION_PORT = '8102';

const TIMEOUT_MS = 5_000;

function isMigrating({ allowsTwoPrimaries, role }: LocalDevice): boolean {
  return allowsTwoPrimaries && role === 'Primary';
}

/**
 * Whether a device must wait, so that the other end of a migration can store its record first.
 * A record from the end without the guest would keep the guest suspended. Drill: `drbd-suspension`.
 */
export async function mustYieldToMigrationPeer(
  env: Env,
  device: LocalDevice,
  call: HandlerCall | undefined,
): Promise<boolean> {
  if (call === undefined || call.ageMs >= 2 * TURN_MS) return false;

  // Ganeti demotes the target when it aborts a migration. The target's call is then not about a promotion.
  if (device.role === 'Secondary') return device.isSuspended;
  if (!isMigrating(device)) return false;

  const instance = findInstanceOfDevice(env, device.minor);
  if (instance === undefined) return true;

  // A QEMU that does not answer waits only one turn: it is probably stuck in the migration's final flush.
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
 * Returns the line that `ss` prints for each TCP connection from or to `port`.
 * A failure is only logged: the outdated copy stays suspended, so no write is lost.
 */
async function listSockets(env: Env, port: string): Promise<readonly string[]> {
  const filter = ['sport', '=', port, 'or', 'dport', '=', port];
  const args = ['--no-header', '--numeric', '--tcp', '--processes', ...filter];
  const outcome = await env.run({ program: 'ss', args, timeoutMs: TIMEOUT_MS });
  if (outcome.kind === 'exited' && outcome.code === 0) return outcome.stdout.split('\n');

  env.log('warning', `ss ${args.join(' ')}: ${describeOutcome(outcome)}`);
  return [];
}
