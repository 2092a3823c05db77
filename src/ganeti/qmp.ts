// Talks to the QEMU of an instance on this node, through its QMP socket.

import * as v from 'valibot';
import type { Env } from '../env/env.ts';
import { readFileOrEmpty } from '../env/process.ts';
import { joinFileName } from '../env/quote.ts';
import { DISK_REQUEST_COUNT_SCHEMA, type DiskRequestCount, parseBlockStats } from './block-stats.ts';
import { parseAs, parseJson } from './json.ts';

/** The runtime directory of Ganeti's KVM hypervisor (lib/hypervisor/hv_kvm, _ROOT_DIR). */
export const KVM_DIR = '/var/run/ganeti/kvm-hypervisor';

/** The schema of the state of one QEMU process. */
export const QEMU_STATE_SCHEMA = v.object({
  name: v.string(),
  /** The run state from QMP's `query-status`, such as `running`, `inmigrate` or `postmigrate`. */
  status: v.string(),
  /** The status from `query-migrate`, if this process ever took part in a migration. */
  migration: v.optional(v.string()),
  /** How long a migration has been sending the guest's memory. */
  transferMs: v.optional(v.number()),
  /** Whether Ganeti's KVM runtime file for the instance exists on this node. */
  hasRuntime: v.boolean(),
  /** The process ID from the pid file. A changed ID means that the guest was restarted. */
  pid: v.optional(v.number()),
  /** The disk requests that have failed and not succeeded again, or null if QEMU gave no block statistics. */
  diskFailures: v.optional(v.nullable(v.array(DISK_REQUEST_COUNT_SCHEMA))),
});

export type QemuState = v.InferOutput<typeof QEMU_STATE_SCHEMA>;

/** The state of a QEMU, or only its name if it has given an invalid answer. Such a QEMU may run its guest. */
export type QemuReport = QemuState | Pick<QemuState, 'name'>;

/**
 * The timeout for a QMP session. It can be short although QEMU serves one client at a time, because Ganeti's
 * own calls occupy the socket for only milliseconds.
 */
const QMP_TIMEOUT_MS = 3_000;

/**
 * The size limit for QEMU's answers. A limit is needed, because a guest that has compromised its QEMU can
 * write anything to the socket. It leaves room for the event that QEMU sends for each failed disk request.
 */
const MAX_QMP_LENGTH = 500_000;

const WORD = v.pipe(v.string(), v.regex(/^[a-z-]{1,40}$/));

const RETURNS = v.tuple([
  v.object({ status: v.optional(WORD), 'total-time': v.optional(v.pipe(v.number(), v.finite())) }),
  v.object({ status: WORD }),
]);

/** The size limit for a pid file, into which a compromised QEMU can write anything. */
const MAX_PID_FILE_BYTES = 32;

/**
 * Returns the PID in an instance's pid file, or undefined without a valid one. The process may have ended.
 */
export function readQemuPid(env: Env, name: string): number | undefined {
  const pid = Number(env.files.read(joinFileName(`${KVM_DIR}/pid`, name), MAX_PID_FILE_BYTES).value);
  return Number.isSafeInteger(pid) && pid > 0 ? pid : undefined;
}

/**
 * Returns the state of an instance's QEMU, or undefined if there is none or it does not answer within three
 * seconds.
 */
export async function queryQemuState(env: Env, name: string): Promise<QemuState | undefined> {
  const answer = await queryQemu(env, name, []);
  return answer === 'invalid' ? undefined : answer?.state;
}

/** The state of a QEMU with the counts of its disk requests, which are undefined if QEMU did not give them. */
export interface QemuStateAndCounts {
  readonly state: QemuState;
  readonly counts: readonly DiskRequestCount[] | undefined;
}

/** Returns the state and the block statistics of an instance's QEMU, or undefined if it does not answer. */
export async function queryQemuStateAndCounts(
  env: Env,
  name: string,
): Promise<QemuStateAndCounts | 'invalid' | undefined> {
  const answer = await queryQemu(env, name, ['query-blockstats']);
  if (answer === undefined || answer === 'invalid') return answer;

  return { state: answer.state, counts: parseBlockStats(answer.furtherReturns[0]) };
}

/** Asks a QEMU for its state, and then runs further commands, whose failure does not affect the state. */
async function queryQemu(
  env: Env,
  name: string,
  furtherCommands: readonly string[],
): Promise<{ state: QemuState; furtherReturns: readonly unknown[] } | 'invalid' | undefined> {
  const pid = readQemuPid(env, name);
  // Do not query a QEMU that is suspended by a signal. It cannot answer, and waiting for the timeout would
  // delay every poll of the guests, and with it the recovery of guests on any node.
  const isSuspended = /\) [Tt] [^)]*$/.test(readFileOrEmpty(env, `/proc/${pid ?? 0}/stat`));
  if (isSuspended) return undefined;

  const returns = await runQmpCommands(env, name, ['query-migrate', 'query-status', ...furtherCommands]);
  const parsed = v.safeParse(RETURNS, returns);
  if (!parsed.success) return returns.length === 0 ? undefined : 'invalid';

  const [{ status: migration, 'total-time': transferMs }, { status }] = parsed.output;
  const state = {
    name,
    status,
    ...(pid !== undefined && { pid }),
    ...(migration !== undefined && { migration }),
    ...(transferMs !== undefined && { transferMs }),
    hasRuntime: env.files.stat(joinFileName(`${KVM_DIR}/conf`, `${name}.runtime`)).kind === 'file',
  };
  return { state, furtherReturns: returns.slice(parsed.output.length) };
}

/** The schema of a QMP line that carries a command's result, as opposed to the greeting or an event. */
const RETURN_LINE = v.object({ return: v.union([v.array(v.unknown()), v.record(v.string(), v.unknown())]) });

/**
 * Runs QMP commands on an instance's QEMU, and returns their results. Results are missing if a command fails
 * or QEMU does not answer in time.
 */
export async function runQmpCommands(
  env: Env,
  name: string,
  commands: readonly string[],
): Promise<readonly unknown[]> {
  const endMs = env.clock.monotonic() + QMP_TIMEOUT_MS;
  const socket = joinFileName(`${KVM_DIR}/ctrl`, `${name}.qmp`);
  const connected = await env.net.connectUnix(socket, QMP_TIMEOUT_MS);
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
    for (const line of lines) {
      const reply = parseAs(RETURN_LINE, parseJson(line));
      if (reply !== undefined) returns.push(reply.return);
    }
  }

  connected.value.close();
  return returns.slice(1);
}
