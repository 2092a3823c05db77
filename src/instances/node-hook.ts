// The guests hook: what the master can ask a node about its guests and DRBD copies, beyond what noded offers.

import * as v from 'valibot';
import { acceptOutdated, COPIES, inspectCopies, markOutdated } from '../drbd/metadata.ts';
import type { Env } from '../env/env.ts';
import { readHookRequest } from '../ganeti/noded.ts';
import { askQemu, KVM_DIR, QEMU_STATE } from '../ganeti/qmp.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { closeConnections } from '../nodes/firewall.ts';

/** The name of the hook, below `/etc/ganeti/hooks`. */
export const GUESTS_HOOK = 'maintd-guests';

const REQUEST = v.variant('kind', [
  // Asks each QEMU for its state. noded only knows that a process exists.
  v.object({ kind: v.literal('report-guests') }),
  // Tries to reach another node.
  v.object({ kind: v.literal('probe-node'), node: v.string() }),
  // Reads the metadata of DRBD copies. The next two change the metadata first: see src/drbd/metadata.ts.
  v.object({ kind: v.literal('inspect-copies'), copies: COPIES }),
  v.object({ kind: v.literal('accept-outdated'), copies: COPIES }),
  v.object({ kind: v.literal('mark-outdated'), copies: COPIES }),
  // Closes the connections of migrations to dead nodes. `migrate_cancel` would end any transfer, and at its very end
  // the guest could then go on running on both nodes.
  v.object({
    kind: v.literal('close-transfers'),
    addresses: v.array(v.string()),
    port: v.pipe(v.number(), v.integer(), v.minValue(1)),
  }),
  // Ends the transfers that write a backup of the instance to this node.
  v.object({ kind: v.literal('end-backup'), instance: v.string() }),
]);

export type GuestsRequest = v.InferOutput<typeof REQUEST>;

/** The script of the hook answers these requests by itself, with lines of text, because they come in each round. */
export type ScriptRequest = { readonly kind: 'take-fingerprint' | 'report-mirrors' };

/** The DRBD minors of the copies that DRBD would not promote. */
const COPY_STATES = v.object({ incomplete: v.array(v.number()), outdated: v.array(v.number()) });

/** What the hook prints for each request. */
export const GUESTS_ANSWERS = {
  'report-guests': v.object({
    /** A QEMU that does not answer within `QMP_TIMEOUT_MS` is missing. */
    guests: v.array(QEMU_STATE),
    /** Instances that their users have shut down, as ganeti-kvmd noted it. */
    userDown: v.array(v.string()),
    /** Instances that have switched themselves off, for whatever reason. */
    poweredOff: v.array(v.string()),
  }),
  /** Why that node seems to be on. Null if nothing answers. */
  'probe-node': v.object({ signOfLife: v.nullable(v.string()) }),
  'inspect-copies': COPY_STATES,
  'accept-outdated': COPY_STATES,
  'mark-outdated': COPY_STATES,
  'close-transfers': v.variant('kind', [
    v.object({ kind: v.literal('ended'), count: v.number() }),
    v.object({ kind: v.literal('failed'), message: v.string() }),
  ]),
  'end-backup': v.object({}),
} satisfies Record<GuestsRequest['kind'], v.GenericSchema>;

export type GuestsAnswer<K extends GuestsRequest['kind']> = v.InferOutput<(typeof GUESTS_ANSWERS)[K]>;

/** Carries out the request of this call of the hook. Undefined, and nothing is done, if the request is unknown. */
export async function answerGuestsRequest(
  env: Env,
): Promise<GuestsAnswer<GuestsRequest['kind']> | undefined> {
  const request = readHookRequest(env.vars, REQUEST);
  switch (request?.kind) {
    case undefined:
      return undefined;
    case 'report-guests':
      return await reportGuests(env);
    case 'probe-node':
      return { signOfLife: await probeNode(env, request.node) };
    case 'inspect-copies':
      return await inspectCopies(env, request.copies);
    case 'accept-outdated':
      await acceptOutdated(env, request.copies);
      return await inspectCopies(env, request.copies);
    case 'mark-outdated':
      await markOutdated(env, request.copies);
      return await inspectCopies(env, request.copies);
    case 'close-transfers':
      return await closeConnections(env, request.addresses, request.port);
    case 'end-backup':
      endBackup(env, request.instance);
      return {};
    default:
      return request satisfies never;
  }
}

/** Asks each QEMU of this node, and changes nothing. */
export async function reportGuests(env: Env): Promise<GuestsAnswer<'report-guests'>> {
  const files = env.files.list(`${KVM_DIR}/ctrl`);
  const namesWith = (ending: string): string[] =>
    files.filter((file) => file.endsWith(ending)).map((file) => file.slice(0, -ending.length));
  const guests = await Promise.all(namesWith('.qmp').map((name) => askQemu(env, name)));
  return {
    guests: guests.filter((guest) => guest !== undefined),
    userDown: namesWith('.shutdown'),
    poweredOff: listPoweredOff(env),
  };
}

/** A host that is on answers a connection within this time, also if the first packet is lost. */
export const PROBE_MS = 2_000;

async function probeNode(env: Env, node: string): Promise<string | null> {
  const read = readSsconf(env.files);
  if (read.kind !== 'ok') return 'its addresses cannot be read';
  const { findSignOfLife } = await import('../cluster/peers.ts');
  return (await findSignOfLife(env, node, read.ssconf, PROBE_MS)) ?? null;
}

/**
 * QEMU removes its pid file when it ends in order, but not when it crashes. If a signal has ended it, its log says so.
 * Ganeti's own shutdown also removes the runtime file. ganeti-kvmd ignores a shutdown after the power button.
 */
function listPoweredOff({ files }: Env): string[] {
  const names = files.list(`${KVM_DIR}/conf`).flatMap((file) => /^(.+)\.runtime$/.exec(file)?.[1] ?? []);
  return names.filter((name) => {
    if (files.stat(`${KVM_DIR}/pid/${name}`).kind !== 'missing') return false;
    const log = files.read(`/var/log/ganeti/kvm/${name}.log`);
    return log.kind === 'text' && !log.text.includes('terminating on signal');
  });
}

const TRANSFERS_DIR = '/var/run/ganeti/import-export';

/**
 * Does what noded's `impexp_abort` does (lib/backend.py). Only an export writes to the folder `INSTANCE.new`, so this
 * never ends an import or a move.
 */
function endBackup({ files, host }: Env, instance: string): void {
  for (const transfer of files.list(TRANSFERS_DIR)) {
    const pidFile = files.read(`${TRANSFERS_DIR}/${transfer}/pid`);
    const pid = pidFile.kind === 'text' ? Number(pidFile.text) : 0;
    const command = files.read(`/proc/${pid}/cmdline`);
    const words = command.kind === 'text' ? command.text.split('\0') : [];
    if (words.some((word) => word.startsWith('--cmd-suffix=>') && word.includes(`/${instance}.new/`)))
      host.signal(pid, 'SIGTERM');
  }
}
