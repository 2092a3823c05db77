// Shuts down the guests that are still on this node when it goes down. It needs neither a master nor noded,
// which accepts calls only from master candidates.

import type { Env } from '../env/env.ts';
import { formatTruncatedList } from '../env/format.ts';
import { readFileOrEmpty } from '../env/process.ts';
import { KVM_DIR, queryQemuState, readQemuPid } from '../ganeti/qmp.ts';
import { readPermissionContextFromTags } from '../permissions/guard.ts';
import { askGuestToShutDown } from '../permissions/nodes.ts';
import { decideGuestShutdownStep, type GuestShutdownStep } from './rules/shutdown.ts';

const POLL_MS = 2_000;

const SOCKET_ENDING = '.qmp';

/** The ways in which Ganeti turns ACPI off on QEMU's command line (lib/hypervisor/hv_kvm). */
const NO_ACPI = /"-no-acpi"|\bacpi=off\b/;

interface LocalGuest {
  readonly name: string;
  readonly step: GuestShutdownStep;
}

/**
 * Presses the power button of each KVM guest on this node, and waits until all have ended, or until `endMs`
 * (monotonic clock). The instances stay `up` in Ganeti, so they are started again after the boot.
 * Scenario: `a-guest-that-cannot-migrate-is-shut-down-and-returns-with-its-node`.
 */
export async function shutDownLocalGuests(env: Env, endMs: number): Promise<void> {
  let lastNames = '';

  for (;;) {
    const guests = await observeLocalGuests(env);
    const awaited = guests.filter(({ step }) => step === 'ask' || step === 'wait');
    if (awaited.length === 0 || env.clock.monotonic() >= endMs) return warnOfRemainingGuests(env, guests);

    const names = formatTruncatedList(awaited.map(({ name }) => name));
    if (names !== lastNames) env.log('info', `the shutdown waits until these guests are off: ${names}`);
    lastNames = names;

    // Like Ganeti, press the button again and again, because a guest that is still booting misses it.
    const permissionContext = readPermissionContextFromTags(env);
    const running = guests.filter(({ step }) => step === 'ask');
    await Promise.all(running.map(({ name }) => askGuestToShutDown(env, permissionContext, name)));
    await env.clock.sleep(POLL_MS);
  }
}

function observeLocalGuests(env: Env): Promise<readonly LocalGuest[]> {
  const sockets = env.files.list(`${KVM_DIR}/ctrl`).filter((file) => file.endsWith(SOCKET_ENDING));

  return Promise.all(
    sockets.map(async (socket) => {
      const name = socket.slice(0, -SOCKET_ENDING.length);
      const step = decideGuestShutdownStep({
        qemu: await queryQemuState(env, name),
        hasProcess: readFileOrEmpty(env, `/proc/${readQemuPid(env, name) ?? 0}/cmdline`).includes(name),
        hasAcpi: !NO_ACPI.test(readFileOrEmpty(env, `${KVM_DIR}/conf/${name}.runtime`)),
      });
      return { name, step };
    }),
  );
}

const WHY_IT_REMAINS = {
  ask: 'it has not shut down in time. Check that it reacts to the ACPI power button',
  wait: 'its QEMU does not answer, or its migration has not ended',
  paused: 'it is paused, so it cannot shut down',
  'no-acpi': 'it has no ACPI, so it cannot be asked to shut down',
} as const;

function warnOfRemainingGuests({ log }: Env, guests: readonly LocalGuest[]): void {
  for (const { name, step } of guests) {
    if (step !== 'ended') log('warning', `${name} loses its power with this node: ${WHY_IT_REMAINS[step]}`);
  }
}
