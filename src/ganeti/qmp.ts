// Talks to the QEMU of an instance on this node, through its QMP socket.

import * as v from 'valibot';
import type { Env } from '../env/env.ts';
import { readText } from '../env/process.ts';
import { parseAs, parseJson } from './json.ts';

/** The files of Ganeti's KVM hypervisor (lib/hypervisor/hv_kvm, _ROOT_DIR). */
export const KVM_DIR = '/var/run/ganeti/kvm-hypervisor';

export const QEMU_STATE = v.object({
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

/** QEMU serves one QMP client at a time. Ganeti's own calls take milliseconds. */
const QMP_TIMEOUT_MS = 3_000;

/** A guest that has broken into its QEMU can write anything to the socket. */
const MAX_QMP_LENGTH = 100_000;

const WORD = v.pipe(v.string(), v.regex(/^[a-z-]{1,40}$/));

const RETURNS = v.tuple([
  v.object({ status: v.optional(WORD), 'total-time': v.optional(v.number()) }),
  v.object({ status: WORD }),
]);

/** Undefined without a valid pid file. The process may have ended. */
export function readQemuPid(env: Env, name: string): number | undefined {
  const pid = Number(readText(env, `${KVM_DIR}/pid/${name}`));
  return Number.isSafeInteger(pid) && pid > 0 ? pid : undefined;
}

/** Undefined if there is no such process, or if it does not answer within three seconds. */
export async function askQemu(env: Env, name: string): Promise<QemuState | undefined> {
  const pid = readQemuPid(env, name);
  // A stopped process cannot answer. Each pass, and so each recovery on any node, would wait for its timeout.
  if (/\) [Tt] [^)]*$/.test(readText(env, `/proc/${pid ?? 0}/stat`))) return undefined;
  const parsed = v.safeParse(RETURNS, await runQmpCommands(env, name, ['query-migrate', 'query-status']));
  if (!parsed.success) return undefined;
  const [{ status: migration, 'total-time': transferMs }, { status }] = parsed.output;
  return {
    name,
    status,
    ...(pid !== undefined && { pid }),
    ...(migration === undefined ? {} : { migration }),
    ...(transferMs === undefined ? {} : { transferMs }),
    hasRuntime: env.files.stat(`${KVM_DIR}/conf/${name}.runtime`).kind === 'file',
  };
}

/** The greeting and events do not match. */
const RETURN_LINE = v.object({ return: v.record(v.string(), v.unknown()) });

/** Returns the results of the commands. There are fewer if one fails, or if QEMU does not answer in time. */
export async function runQmpCommands(
  env: Env,
  name: string,
  commands: readonly string[],
): Promise<readonly unknown[]> {
  const endMs = env.clock.monotonic() + QMP_TIMEOUT_MS;
  const connected = await env.net.connectUnix(`${KVM_DIR}/ctrl/${name}.qmp`, QMP_TIMEOUT_MS);
  if (connected.kind === 'failed') return [];
  const all = ['qmp_capabilities', ...commands];
  connected.value.write(all.map((command) => `{"execute":"${command}"}\n`).join(''));
  const returns: unknown[] = [];
  let unfinished = '';
  let length = 0;
  while (returns.length < all.length && length < MAX_QMP_LENGTH && env.clock.monotonic() < endMs) {
    const chunk = await connected.value.read(endMs - env.clock.monotonic());
    if (chunk.kind === 'failed') break;
    length += chunk.value.length;
    const lines = (unfinished + chunk.value).split('\n');
    unfinished = lines.pop() ?? '';
    returns.push(...lines.flatMap((line) => parseAs(RETURN_LINE, parseJson(line))?.return ?? []));
  }
  connected.value.close();
  return returns.slice(1);
}
