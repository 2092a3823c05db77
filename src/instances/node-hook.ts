// The hook on a node that asks each QEMU for its state. noded only knows that a process exists.

import * as v from 'valibot';
import { acceptOutdated, inspectCopies, markOutdated } from '../drbd/metadata.ts';
import type { Env } from '../env/env.ts';
import { askQemu, KVM_DIR, QEMU_STATE } from '../ganeti/qmp.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { closeConnections } from '../nodes/firewall.ts';

/** The name of the hook, below `/etc/ganeti/hooks`. */
export const GUESTS_HOOK = 'maintd-guests';

/** What the hook prints. A QEMU that does not answer is missing in `guests`. */
export const GUESTS_REPORT = v.object({
  guests: v.array(QEMU_STATE),
  /** Instances that their users have shut down, as ganeti-kvmd noted it. */
  userDown: v.array(v.string()),
  /** Instances that have switched themselves off, for whatever reason. Missing if there is none. */
  poweredOff: v.optional(v.array(v.string())),
  /** Only after a call that names copies: DRBD minors, by their metadata. */
  incomplete: v.optional(v.array(v.number())),
  outdated: v.optional(v.array(v.number())),
  /** Only after a call with `GANETI_MAINTD_PROBE`: why that node seems to be on. Null if nothing answers. */
  signOfLife: v.optional(v.nullable(v.string())),
  /** Only after a call with `GANETI_MAINTD_DEAD`: how many connections were closed, or why none could be. */
  closed: v.optional(v.union([v.number(), v.string()])),
});

export type GuestsReport = v.InferOutput<typeof GUESTS_REPORT>;

/**
 * Reports the guests of this node. With the variables `GANETI_MAINTD_DEAD` (addresses) and `GANETI_MAINTD_PORT`, it
 * first closes the connections of migrations to these dead nodes. With `GANETI_MAINTD_EXPORT` it first ends the
 * transfers that write a backup of that instance here. Ends within `QMP_TIMEOUT_MS` after that.
 * With `GANETI_MAINTD_COPIES` (words `MINOR:GROUP/VOLUME`) it only reads DRBD's metadata in these volumes.
 * With `GANETI_MAINTD_ACCEPT` (the same words) it first declares outdated copies up to date.
 * With `GANETI_MAINTD_OUTDATE` (the same words) it first marks these copies as outdated.
 * With `GANETI_MAINTD_PROBE` (the name of a node) it only tries to reach that node.
 * The script of the hook answers `GANETI_MAINTD_FINGERPRINT` and `GANETI_MAINTD_DRBD` by itself.
 */
export async function reportGuests(env: Env): Promise<GuestsReport> {
  const {
    GANETI_MAINTD_COPIES: copies,
    GANETI_MAINTD_ACCEPT: accepted,
    GANETI_MAINTD_OUTDATE: replaced,
    GANETI_MAINTD_PROBE: probed,
  } = env.vars;
  if (probed !== undefined) return { guests: [], userDown: [], signOfLife: await probeNode(env, probed) };
  if (accepted !== undefined) await acceptOutdated(env, accepted);
  if (replaced !== undefined) await markOutdated(env, replaced);
  const inspected = accepted ?? replaced ?? copies;
  if (inspected !== undefined) return { guests: [], userDown: [], ...(await inspectCopies(env, inspected)) };
  const closed = await closeTransfers(env);
  endBackup(env);
  const files = env.files.list(`${KVM_DIR}/ctrl`);
  const namesWith = (ending: string): readonly string[] =>
    files.filter((file) => file.endsWith(ending)).map((file) => file.slice(0, -ending.length));
  const guests = await Promise.all(namesWith('.qmp').map((name) => askQemu(env, name)));
  const poweredOff = listPoweredOff(env);
  return {
    ...(poweredOff.length === 0 ? {} : { poweredOff }),
    guests: guests.filter((guest) => guest !== undefined),
    userDown: [...namesWith('.shutdown')],
    ...(closed === undefined ? {} : { closed }),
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
function endBackup({ vars: { GANETI_MAINTD_EXPORT: instance }, files, host }: Env): void {
  if (instance === undefined) return;
  for (const transfer of files.list(TRANSFERS_DIR)) {
    const pidFile = files.read(`${TRANSFERS_DIR}/${transfer}/pid`);
    const pid = pidFile.kind === 'text' ? Number(pidFile.text) : 0;
    const command = files.read(`/proc/${pid}/cmdline`);
    const words = command.kind === 'text' ? command.text.split('\0') : [];
    if (words.some((word) => word.startsWith('--cmd-suffix=>') && word.includes(`/${instance}.new/`)))
      host.signal(pid, 'SIGTERM');
  }
}

/**
 * `migrate_cancel` would end any transfer. At its very end the guest could then go on running on both nodes. Closing
 * by address touches only transfers whose target is dead.
 */
async function closeTransfers(env: Env): Promise<GuestsReport['closed']> {
  const { GANETI_MAINTD_DEAD: dead, GANETI_MAINTD_PORT: port = '' } = env.vars;
  if (dead === undefined || !/^[1-9]\d{0,4}$/.test(port)) return undefined;
  const result = await closeConnections(env, dead.split(' '), Number(port));
  return result.kind === 'ended' ? result.count : result.message;
}
