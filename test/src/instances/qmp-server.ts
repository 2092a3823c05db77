// The QMP socket of a QEMU, at the place where Ganeti puts it.

import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { after } from 'node:test';
import type { Machine } from '../ganeti/machine.ts';

export const KVM_DIR = '/var/run/ganeti/kvm-hypervisor';

const GREETING = { QMP: { version: { qemu: { micro: 22, minor: 2, major: 7 } }, capabilities: ['oob'] } };

/** Answers one command. */
export type QmpScript = (command: string, socket: Socket) => void;

export function formatQmp(message: unknown): string {
  return `${JSON.stringify(message)}\r\n`;
}

/** The answer of a QEMU with this run state and this result of `query-migrate`. */
export function answerQmp(command: string, status: string, migration: object = {}): string {
  if (command === 'query-status') {
    return formatQmp({ return: { status, singlestep: false, running: status === 'running' } });
  }
  if (command === 'query-blockstats') return formatQmp({ return: [] });
  return formatQmp({ return: command === 'query-migrate' ? migration : {} });
}

/** Listens until the test ends. Returns the commands that it gets, in their order. */
export async function startQmp(
  { root }: Machine,
  name: string,
  script: QmpScript,
): Promise<readonly string[]> {
  const commands: string[] = [];
  const server = createServer((socket) => {
    socket.on('error', () => {});
    socket.write(formatQmp(GREETING));
    const lines = createInterface({ input: socket }).on('error', () => {});
    lines.on('line', (line) => {
      const { execute } = JSON.parse(line);
      commands.push(execute);
      script(execute, socket);
    });
  });
  mkdirSync(`${root}${KVM_DIR}/ctrl`, { recursive: true });
  await once(server.listen(`${root}${KVM_DIR}/ctrl/${name}.qmp`), 'listening');
  // This waits for all connections. So a hook that leaves one open fails the test.
  after(() => once(server.close(), 'close'), { timeout: 5_000 });
  return commands;
}
