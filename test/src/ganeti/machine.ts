// A stand-in for a Ganeti host, for tests that need real files and processes.

import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  copyFileSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs';
import { type AddressInfo, createServer, type ListenOptions, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import type { Env, Host } from '../../../src/env/env.ts';
import { createRealEnv } from '../../../src/env/real.ts';

/**
 * A test machine: a folder that replaces `/`, and a real Env that uses it. Its daemons are real processes with the
 * names of Ganeti's daemons.
 */
export interface Machine {
  readonly root: string;
  readonly env: Env;
  /** Returns the same Env with changes to the host, for example other addresses. */
  withHost(host: Partial<Host>): Env;
  /** A path below /proc gives the machine a /proc of its own, without the real processes. */
  put(path: string, text: string | Buffer): void;
  read(path: string): string | undefined;
  /** Installs the stub test/stubs/BEHAVIOUR as this program. */
  program(name: string, behaviour: string): void;
  /** Starts a process with this name and writes its pid file. Returns the process id. */
  daemon(name: string): Promise<number>;
  /** Sends SIGSTOP, and waits until the process has stopped. */
  suspend(pid: number): Promise<void>;
  /** Sends SIGKILL, and waits until the process is gone or a zombie. */
  kill(pid: number): Promise<void>;
  /** Lets this server listen until the machine is closed. Returns its port, which is a free one by default. */
  listen(server: Server, host: string, port?: number): Promise<number>;
  /** Opens a Unix socket that gives this answer to every request. Without an answer it hangs. */
  socket(path: string, answer?: string): Promise<void>;
  /** The calls that the stubs have recorded, one line each. */
  calls(): readonly string[];
  close(): void;
}

export const DATA = '/var/lib/ganeti';
export const RUN = '/var/run/ganeti';
const STUBS = join(import.meta.dirname, '..', '..', 'stubs');
const DAEMONS = ['noded', 'confd', 'mond', 'wconfd', 'luxid', 'rapi', 'kvmd', 'metad'];

export function makeMachine(): Machine {
  const root = mkdtempSync(join(tmpdir(), 'gha-machine-'));
  chmodSync(root, 0o755);
  for (const folder of ['usr/sbin', 'usr/lib/ganeti', DATA, RUN]) {
    mkdirSync(join(root, folder), { recursive: true });
  }
  symlinkSync('/proc', join(root, 'proc'));
  // The kernel names a process after its program file, so every daemon needs its own copy.
  for (const name of DAEMONS) copyFileSync('/bin/sleep', join(root, 'usr/sbin', `ganeti-${name}`));
  const env = createRealEnv({ GANETI_HA_ROOT: root }, () => {});
  const children: ChildProcess[] = [];
  const read = (path: string): string | undefined =>
    existsSync(root + path) ? readFileSync(root + path, 'utf8') : undefined;
  const put = (path: string, text: string | Buffer): void => {
    // In the real /proc, Node's recursive mkdir never returns.
    const proc = path.startsWith('/proc/') ? lstatSync(`${root}/proc`, { throwIfNoEntry: false }) : undefined;
    if (proc?.isSymbolicLink()) unlinkSync(`${root}/proc`);
    mkdirSync(dirname(root + path), { recursive: true });
    writeFileSync(root + path, text);
  };
  const servers: Server[] = [];
  const serve = async (server: Server, options: ListenOptions): Promise<void> => {
    servers.push(server.on('connection', (socket) => socket.on('error', () => {}).unref()));
    await once(server.listen(options), 'listening');
  };
  return {
    root,
    env,
    withHost: (host) => ({ ...env, host: { ...env.host, ...host } }),
    put,
    read,
    program: (name, behaviour) => {
      const path = join(root, name === 'daemon-util' ? 'usr/lib/ganeti' : 'usr/sbin', name);
      rmSync(path, { force: true });
      symlinkSync(join(STUBS, behaviour), path);
    },
    daemon: async (name) => {
      const child = spawn(join(root, 'usr/sbin', name), ['300'], { detached: true, stdio: 'ignore' });
      children.push(child);
      await new Promise((resolve) => child.once('spawn', resolve));
      put(`${RUN}/${name}.pid`, `${child.pid}\n`);
      return child.pid ?? 0;
    },
    suspend: async (pid) => {
      process.kill(pid, 'SIGSTOP');
      await untilState(pid, /\) T/);
    },
    kill: async (pid) => {
      process.kill(pid, 'SIGKILL');
      await untilState(pid, /\) Z|^$/);
    },
    listen: async (server, host, port = 0) => {
      await serve(server, { host, port });
      return (server.address() as AddressInfo).port;
    },
    socket: async (path, answer = '') => {
      mkdirSync(dirname(root + path), { recursive: true });
      rmSync(root + path, { force: true });
      const server = createServer((socket) =>
        socket.on('data', (data) => data.includes('\x03') && socket.write(answer)),
      );
      await serve(server, { path: root + path });
    },
    calls: () => (read('/calls.log') ?? '').split('\n').filter((line) => line !== ''),
    close: () => {
      // A later process with the same name may have replaced the pid file. Then endDaemons() does not find the first
      // one.
      for (const child of children) child.kill('SIGKILL');
      for (const server of servers) server.close();
      endDaemons(root);
      rmSync(root, { recursive: true, force: true });
    },
  };
}

/**
 * Kills the daemons that the stubs have started. The id in a pid file may belong to another process by now. So a
 * process is killed only if it runs a program from this folder.
 */
function endDaemons(root: string): void {
  for (const name of DAEMONS) {
    const file = `${root}${RUN}/ganeti-${name}.pid`;
    const pid = Number(readIfThere(file));
    if (pid > 1 && readIfThere(`/proc/${pid}/cmdline`).startsWith(root)) process.kill(pid, 'SIGKILL');
  }
}

async function untilState(pid: number, state: RegExp): Promise<void> {
  for (let tries = 0; tries < 250; tries += 1) {
    if (state.test(readIfThere(`/proc/${pid}/stat`))) return;
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  throw new Error(`process ${pid} never came to ${state}`);
}

function readIfThere(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

/** Creates a new self-signed certificate and its key in this folder. */
export async function certificate(folder: string): Promise<{ key: string; cert: string }> {
  const key = join(folder, 'key.pem');
  const cert = join(folder, 'cert.pem');
  const subject = ['-subj', '/CN=ganeti.example.com', '-days', '2', '-nodes'];
  const args = ['req', '-x509', '-newkey', 'rsa:2048', '-keyout', key, '-out', cert, ...subject];
  await promisify(execFile)('openssl', args);
  return { key: readFileSync(key, 'utf8'), cert: readFileSync(cert, 'utf8') };
}

let lastAddress = 0;

/**
 * Returns a function that turns a number into a loopback address. No two callers get the same address. Each process
 * has its own range of addresses, so test files can run at the same time.
 */
export function loopback(): (number: number) => string {
  const hosts: number[] = [];
  return (number) => {
    hosts[number] ??= ++lastAddress;
    return `127.${128 + ((process.pid >> 8) & 63)}.${process.pid & 255}.${hosts[number]}`;
  };
}
