// The hook on a node that asks each QEMU for its state. noded only knows that a process exists.

import * as v from 'valibot';
import { mapLimited } from '../env/concurrency.ts';
import type { Env, Stream } from '../env/env.ts';
import { parseJson } from '../ganeti/json.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { closeConnections } from '../nodes/firewall.ts';

/** The name of the hook, below `/etc/ganeti/hooks`. */
export const GUESTS_HOOK = 'maintd-guests';

/** The files of Ganeti's KVM hypervisor (lib/hypervisor/hv_kvm, _ROOT_DIR). */
const KVM_DIR = '/var/run/ganeti/kvm-hypervisor';

const QEMU_STATE = v.object({
  name: v.string(),
  /** `status` of QMP's `query-status`, such as `running`, `inmigrate` or `postmigrate`. */
  status: v.string(),
  /** `status` of `query-migrate`. Missing if this process never took part in a migration. */
  migration: v.optional(v.string()),
  /** How long it has been sending its memory. */
  transferMs: v.optional(v.number()),
  /** Whether Ganeti has its runtime file on this node. */
  hasRuntime: v.boolean(),
  /** From its pid file. Another number means that the guest was started again. */
  pid: v.optional(v.number()),
});

export type QemuState = v.InferOutput<typeof QEMU_STATE>;

/** What the hook prints. A QEMU that does not answer is missing in `guests`. */
export const GUESTS_REPORT = v.object({
  guests: v.array(QEMU_STATE),
  /** Instances that their users have shut down, as ganeti-kvmd noted it. */
  userDown: v.array(v.string()),
  /** Instances that have switched themselves off, for whatever reason. Missing if there is none. */
  poweredOff: v.optional(v.array(v.string())),
  /** DRBD minors whose ends are both primary, as during a migration. Missing if there is none. */
  twoPrimaries: v.optional(v.array(v.number())),
  /** Only after a call with `GANETI_MAINTD_COPIES`: the DRBD minors whose metadata call their copy unusable. */
  incomplete: v.optional(v.array(v.number())),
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
 * With `GANETI_MAINTD_PROBE` (the name of a node) it only tries to reach that node.
 * The script of the hook answers `GANETI_MAINTD_FINGERPRINT` by itself: see `askFingerprint`.
 */
export async function reportGuests(env: Env): Promise<GuestsReport> {
  const { GANETI_MAINTD_COPIES: copies, GANETI_MAINTD_PROBE: probed } = env.vars;
  if (probed !== undefined) return { guests: [], userDown: [], signOfLife: await probeNode(env, probed) };
  if (copies !== undefined)
    return { guests: [], userDown: [], incomplete: await listIncomplete(env, copies) };
  const closed = await closeTransfers(env);
  endBackup(env);
  const files = env.files.list(`${KVM_DIR}/ctrl`);
  const namesWith = (ending: string): readonly string[] =>
    files.filter((file) => file.endsWith(ending)).map((file) => file.slice(0, -ending.length));
  const guests = await Promise.all(namesWith('.qmp').map((name) => askQemu(env, name)));
  const twoPrimaries = listTwoPrimaries(env);
  const poweredOff = listPoweredOff(env);
  return {
    ...(poweredOff.length === 0 ? {} : { poweredOff }),
    guests: guests.filter((guest) => guest !== undefined),
    userDown: [...namesWith('.shutdown')],
    ...(twoPrimaries.length === 0 ? {} : { twoPrimaries }),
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

/** No call of noded tells the roles. Ganeti needs DRBD 8, which has them in this file (lib/storage/drbd_info.py). */
function listTwoPrimaries({ files }: Env): number[] {
  const read = files.read('/proc/drbd');
  const lines = read.kind === 'text' ? read.text.matchAll(/^ *(\d+): cs:\S+ ro:Primary\/Primary /gm) : [];
  return [...lines].map(([, minor]) => Number(minor));
}

const METADATA_TIMEOUT_MS = 3_000;

const METADATA_AT_ONCE = 8;

/**
 * Without a device, as after a boot, only the metadata know of a resync that has not ended. `dstate` changes nothing.
 * It prints one word. Older versions of drbdmeta add a slash, and the state of the peer.
 */
async function listIncomplete(env: Env, copies: string): Promise<number[]> {
  const found = await mapLimited(copies.split(' '), METADATA_AT_ONCE, async (word) => {
    const [, minor, volume] = /^(\d{1,7}):(\w[\w.+-]*\/\w[\w.+-]*)$/.exec(word) ?? [];
    if (minor === undefined) return [];
    const args = [minor, 'v08', `/dev/${volume}`, '0', 'dstate'];
    const outcome = await env.run({ program: 'drbdmeta', args, timeoutMs: METADATA_TIMEOUT_MS });
    return outcome.kind === 'exited' && /^(Inconsistent|Outdated)\b/m.test(outcome.stdout)
      ? [Number(minor)]
      : [];
  });
  return found.flat();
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

/** QEMU serves one QMP client at a time. Ganeti's own calls take milliseconds. */
const QMP_TIMEOUT_MS = 3_000;

/** A guest that has broken into its QEMU can write anything to the socket. */
const MAX_QMP_LENGTH = 100_000;

const COMMANDS = ['qmp_capabilities', 'query-migrate', 'query-status'] as const;

const WORD = v.pipe(v.string(), v.regex(/^[a-z-]{1,40}$/));

const RETURNS = v.tuple([
  v.unknown(),
  v.object({ status: v.optional(WORD), 'total-time': v.optional(v.number()) }),
  v.object({ status: WORD }),
]);

async function askQemu(env: Env, name: string): Promise<QemuState | undefined> {
  const pidFile = env.files.read(`${KVM_DIR}/pid/${name}`);
  const pid = pidFile.kind === 'text' ? Number(pidFile.text) : 0;
  // A stopped process cannot answer. Each pass, and so each recovery on any node, would wait for its timeout.
  const stat = env.files.read(`/proc/${pid}/stat`);
  if (stat.kind === 'text' && /\) [Tt] [^)]*$/.test(stat.text)) return undefined;
  const endMs = env.clock.monotonic() + QMP_TIMEOUT_MS;
  const connected = await env.net.connectUnix(`${KVM_DIR}/ctrl/${name}.qmp`, QMP_TIMEOUT_MS);
  if (connected.kind === 'failed') return undefined;
  connected.value.write(COMMANDS.map((command) => `{"execute":"${command}"}\n`).join(''));
  const parsed = v.safeParse(RETURNS, await readReturns(env, connected.value, endMs));
  connected.value.close();
  if (!parsed.success) return undefined;
  const [, { status: migration, 'total-time': transferMs }, { status }] = parsed.output;
  return {
    name,
    status,
    ...(Number.isSafeInteger(pid) && pid > 0 && { pid }),
    ...(migration === undefined ? {} : { migration }),
    ...(transferMs === undefined ? {} : { transferMs }),
    hasRuntime: env.files.stat(`${KVM_DIR}/conf/${name}.runtime`).kind === 'file',
  };
}

const RETURN_LINE = v.object({ return: v.record(v.string(), v.unknown()) });

/** Returns the results of the commands, without the greeting and events. Fewer if the time or the length is over. */
async function readReturns({ clock }: Env, stream: Stream, endMs: number): Promise<readonly unknown[]> {
  const returns: unknown[] = [];
  let unfinished = '';
  let length = 0;
  while (returns.length < COMMANDS.length && length < MAX_QMP_LENGTH && clock.monotonic() < endMs) {
    const chunk = await stream.read(endMs - clock.monotonic());
    if (chunk.kind === 'failed') break;
    length += chunk.value.length;
    const lines = (unfinished + chunk.value).split('\n');
    unfinished = lines.pop() ?? '';
    for (const line of lines) {
      const answer = v.safeParse(RETURN_LINE, parseJson(line));
      if (answer.success) returns.push(answer.output.return);
    }
  }
  return returns;
}
