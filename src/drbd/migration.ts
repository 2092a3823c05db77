// During a live migration both ends are primary, so both call their handlers when the mirror breaks.

import type { Env } from '../env/env.ts';
import { describeOutcome } from '../env/tools.ts';
import { askQemu, readQemuPid } from '../ganeti/qmp.ts';
import { readSsconfLines } from '../ganeti/ssconf.ts';
import { closeMigrationSocket } from '../permissions/drbd.ts';
import { type Call, findInstance } from './calls.ts';
import type { OwnDevice } from './rules/node.ts';

/** Longer than the two ends of a mirror differ in noticing that their connection is lost. */
const TURN_MS = 15_000;

const TIMEOUT_MS = 5_000;

function isMigrating({ allowsTwoPrimaries, role }: OwnDevice): boolean {
  return allowsTwoPrimaries && role === 'Primary';
}

/**
 * The end without the guest lets the other one go first, or its record would keep that guest suspended. A QEMU that does
 * not answer comes second: it most likely waits for the last flush of the migration. Drill: `drbd-suspension`.
 */
export async function mustYield(env: Env, device: OwnDevice, call: Call | undefined): Promise<boolean> {
  if (call === undefined || call.ageMs >= 2 * TURN_MS) return false;
  // Ganeti demotes the target when it gives a migration up. Its call is then no request for a promotion.
  if (device.role === 'Secondary') return device.isSuspended;
  if (!isMigrating(device)) return false;
  const instance = findInstance(env, device.minor);
  if (instance === undefined) return true;
  const status = (await askQemu(env, instance))?.status;
  if (status === undefined) return call.ageMs < TURN_MS || readQemuPid(env, instance) === undefined;
  return status === 'inmigrate' || status === 'postmigrate';
}

/**
 * Makes the migration of a device fail, so that its guest stays with the copy that gets its writes. Closing the sockets
 * also works while QEMU waits for the suspended disk, and does not answer `migrate_cancel`. Drill: `drbd-suspension`.
 */
export async function endTransfer(env: Env, device: OwnDevice): Promise<void> {
  const instance = isMigrating(device) ? findInstance(env, device.minor) : undefined;
  const pid = instance === undefined ? undefined : readQemuPid(env, instance);
  if (pid === undefined) return;
  const port = readMigrationPort(env);
  const sockets = await runSs(env, '--processes', 'sport', '=', port, 'or', 'dport', '=', port);
  for (const line of sockets.filter((socket) => socket.includes(`,pid=${pid},`))) {
    const [, , , local = '', remote = ''] = line.split(/\s+/);
    env.log('warning', `the migration of ${instance} is ended, because its mirror is broken`);
    const closed = await closeMigrationSocket(env, local, remote);
    if (closed.kind === 'failed') env.log('warning', closed.message);
  }
}

/** An instance cannot have its own value (src/Ganeti/Constants.hs, hvcGlobals). */
function readMigrationPort({ files }: Env): string {
  const read = readSsconfLines(files, 'hvparams_kvm');
  return /^migration_port=(\d+)$/m.exec(read.kind === 'lines' ? read.lines.join('\n') : '')?.[1] ?? '8102';
}

/** Returns one line for each TCP connection. A failure is only logged: the old copy stays suspended, so no write is lost. */
async function runSs(env: Env, ...words: readonly string[]): Promise<readonly string[]> {
  const args = ['--no-header', '--numeric', '--tcp', ...words];
  const outcome = await env.run({ program: 'ss', args, timeoutMs: TIMEOUT_MS });
  if (outcome.kind === 'exited' && outcome.code === 0) return outcome.stdout.split('\n');
  env.log('warning', `ss ${args.join(' ')}: ${describeOutcome(outcome)}`);
  return [];
}
