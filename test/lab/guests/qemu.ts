// Asks the QEMU processes of a lab directly, on a QMP socket that only the lab uses (image/lab-qemu).

import { existsSync, readdirSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Lab } from '../cluster.ts';
import { findHostInitPid } from '../holder/client.ts';
import { NotYet } from '../wait.ts';

/** The part of QEMU's answers that is used here. */
interface QmpAnswer {
  readonly status?: string;
  readonly ram?: { readonly transferred: number };
}

const ANSWER_TIMEOUT_MS = 3_000;

const SOCKET_DIR = '/run/lab-qemu';

/**
 * Returns QEMU's status on each host that has a process for the guest. Examples: running, inmigrate,
 * postmigrate, shutdown. A process that does not answer, as on a frozen host, has `no-answer`.
 */
export async function qemuStates(lab: Lab, name: string): Promise<Readonly<Record<string, string>>> {
  const states = await Promise.all(
    lab.hosts.map(async (host) => {
      const socket = (await findSockets(lab, host)).get(name);
      const status = socket === undefined ? undefined : (await queryQmp(socket, 'query-status'))?.status;
      return status === undefined ? undefined : ([host, status] as const);
    }),
  );
  return Object.fromEntries(states.filter((state) => state !== undefined));
}

/** Returns how many writes have failed in the guest's process on this host. */
export async function countFailedWrites(lab: Lab, host: string, name: string): Promise<number> {
  const socket = (await findSockets(lab, host)).get(name) ?? '';
  const disks: unknown = await queryQmp(socket, 'query-blockstats');
  if (!Array.isArray(disks)) throw new Error(`${name} on ${host} gives no statistics of its disks`);

  return disks.reduce((sum: number, { stats }) => sum + stats.failed_wr_operations, 0);
}

/**
 * The amount of memory that a slow migration transfers in a second or two. By then Ganeti's job polls its
 * progress.
 */
const UNDER_WAY_BYTES = 8 * 1024 * 1024;

/** Waits until a guest's memory is on its way from `sourceHost` to another host. Returns the guest's name. */
export async function waitForTransfer(lab: Lab, sourceHost: string, timeoutMs = 90_000): Promise<string> {
  const findGuest = async (): Promise<string | NotYet> => {
    const seen: string[] = [];
    for (const [name, socket] of await findSockets(lab, sourceHost)) {
      const { status = 'no migration', ram } = (await queryQmp(socket, 'query-migrate')) ?? {};
      if (status === 'active' && (ram?.transferred ?? 0) >= UNDER_WAY_BYTES) return name;
      seen.push(`${name}: ${status}`);
    }
    return new NotYet(seen.join(', '));
  };

  return await lab.waitFor(`a live migration from ${sourceHost}`, findGuest, timeoutMs);
}

/** Returns the paths of the sockets by the names of their guests. A socket may have outlived its process. */
async function findSockets(lab: Lab, host: string): Promise<ReadonlyMap<string, string>> {
  const init = await findHostInitPid(lab.paths, host);
  const folder = `/proc/${init}/root${SOCKET_DIR}`;
  const names = init !== undefined && existsSync(folder) ? readdirSync(folder) : [];
  return new Map(names.map((name) => [name, join(folder, name)]));
}

/** Sends a QMP command and returns the answer, or undefined if no process listens on the socket. */
function queryQmp(path: string, command: string): Promise<QmpAnswer | undefined> {
  const socket = connect(path);
  return new Promise<QmpAnswer | undefined>((resolve) => {
    const noAnswer = { status: 'no-answer' };
    setTimeout(resolve, ANSWER_TIMEOUT_MS, noAnswer).unref();

    // EAGAIN: the process lives, but has not accepted the earlier connections.
    socket.on('error', (error: NodeJS.ErrnoException) =>
      resolve(error.code === 'EAGAIN' ? noAnswer : undefined),
    );
    for (const event of ['end', 'close']) socket.on(event, () => resolve(undefined));

    const lines = createInterface({ input: socket }).on('error', () => undefined);
    lines.on('line', (line) => {
      // A process that is killed may leave half a line.
      if (!line.endsWith('}')) return;
      const message = JSON.parse(line) as { readonly id?: string; readonly return?: QmpAnswer };
      if (message.id === command) resolve(message.return ?? noAnswer);
    });

    socket.write(`{"execute":"qmp_capabilities"}\n${JSON.stringify({ execute: command, id: command })}\n`);
  }).finally(() => socket.destroy());
}
