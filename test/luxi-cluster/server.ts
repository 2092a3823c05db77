// A luxid for real processes, such as the real harep. The simulator's luxid has no socket and runs in virtual time.

import { mkdirSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { dirname } from 'node:path';
import { OpcodeError } from '../simulator/ganeti/state.ts';
import { type Cluster, makeCluster } from './cluster.ts';
import type { ClusterDescription } from './description.ts';
import { parseOpcodes } from './opcode.ts';
import { clusterInfo, jobRows, queryRows } from './query.ts';
import { type JobQueue, makeQueue } from './queue.ts';

interface LuxiRequest {
  readonly method: string;
  readonly args: readonly unknown[];
}

/** A test can use this to wait or to change the cluster. `hang-up` closes the connection at once. */
type Around = (request: LuxiRequest, number: number) => Promise<'hang-up' | undefined>;

/** A simulated luxid on a real unix socket. */
export interface LuxiCluster extends AsyncDisposable {
  readonly socket: string;
  readonly cluster: Cluster;
  readonly queue: JobQueue;
  readonly flags: { drained: boolean };
  /** All requests so far, in their order. */
  readonly requests: LuxiRequest[];
  /** Called before a request is carried out. The first request has number 1. */
  before: Around | undefined;
  /** Called after a request is carried out, and before its answer is sent. */
  after: Around | undefined;
  close(): Promise<void>;
}

export interface LuxiClusterOptions {
  /** Repeats earlier answers until a request changes something. For benchmarks of the client, not of luxid. */
  readonly remembered?: boolean;
  /** Awaited before each answer that may show a change. */
  readonly onCall?: () => Promise<void>;
}

const CHANGING = /^(Submit|Cancel|Set)/;

export async function luxiCluster(
  socketPath: string,
  description: ClusterDescription,
  { remembered = false, onCall }: LuxiClusterOptions = {},
): Promise<LuxiCluster> {
  const cluster = makeCluster(description);
  const queue = makeQueue(cluster);
  const sockets = new Set<Socket>();
  const known = new Map<string, string>();
  const state = {
    socket: socketPath,
    cluster,
    queue,
    flags: { drained: false },
    requests: [] as LuxiRequest[],
    before: undefined as Around | undefined,
    after: undefined as Around | undefined,
  };

  const answer = (frame: string, request: LuxiRequest): string => {
    if (!remembered) return JSON.stringify(answerRequest(state, request));
    if (CHANGING.test(request.method)) known.clear();
    const text = known.get(frame) ?? JSON.stringify(answerRequest(state, request));
    if (!CHANGING.test(request.method)) known.set(frame, text);
    return text;
  };

  const handle = async (socket: Socket, frame: string): Promise<void> => {
    const request: LuxiRequest = JSON.parse(frame);
    const number = state.requests.push(request);
    if ((await state.before?.(request, number)) === 'hang-up') return void socket.destroy();
    const text = answer(frame, request);
    if (!remembered || CHANGING.test(request.method)) await onCall?.();
    if ((await state.after?.(request, number)) === 'hang-up') return void socket.destroy();
    if (!socket.destroyed) socket.write(`${text}\x03`);
  };

  const server = createServer((socket) => {
    sockets.add(socket);
    let rest = '';
    let last = Promise.resolve();
    socket.on('error', () => {});
    socket.on('close', () => sockets.delete(socket));
    socket.setEncoding('utf8').on('data', (chunk: string) => {
      const frames = (rest + chunk).split('\x03');
      rest = frames.pop() ?? '';
      // luxid answers requests in the order in which they arrive (UDSServer.hs:294).
      for (const frame of frames) last = last.then(() => handle(socket, frame));
    });
  });
  mkdirSync(dirname(socketPath), { recursive: true });
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject);
    server.listen(socketPath, resolve);
  });
  const close = async (): Promise<void> => {
    for (const socket of sockets) socket.destroy();
    await new Promise((resolve) => server.close(resolve));
  };
  return Object.assign(state, { close, [Symbol.asyncDispose]: close });
}

type Luxid = Pick<LuxiCluster, 'cluster' | 'queue' | 'flags'>;

function answerRequest(luxid: Luxid, request: LuxiRequest): unknown {
  try {
    return { success: true, result: carryOut(luxid, request) };
  } catch (error) {
    if (error instanceof OpcodeError) return { success: false, result: error.encoded };
    // If luxid cannot parse a request, it answers with plain text.
    return { success: false, result: error instanceof Error ? error.message : String(error) };
  }
}

function carryOut({ cluster, queue, flags }: Luxid, { method, args }: LuxiRequest): unknown {
  const [first, second, third] = args;
  if (flags.drained && method.startsWith('Submit')) throw new OpcodeError('GenericError', 'Queue drained');
  switch (method) {
    case 'Query':
      return {
        fields: texts(second).map((name) => ({ name, title: name, kind: 'unknown', doc: '' })),
        data: queryRows(cluster, queue, first, third).map((row) => texts(second).map(row)),
      };
    case 'QueryJobs': {
      const ids = texts(first);
      const rows = jobRows(queue, ids.length === 0 ? undefined : ids);
      return rows.map((row) => texts(second).map((field) => row(field)[1]));
    }
    case 'QueryClusterInfo':
      return clusterInfo(cluster);
    case 'QueryConfigValues': {
      const values: Readonly<Record<string, unknown>> = {
        cluster_name: cluster.name,
        master_node: cluster.master,
        drain_flag: flags.drained,
      };
      return texts(first).map((field) => values[field] ?? null);
    }
    case 'SubmitJob':
      return queue.submit(parseOpcodes(first));
    case 'SubmitManyJobs':
      return (Array.isArray(first) ? first : []).map(parseOpcodes).map((ops) => [true, queue.submit(ops)]);
    case 'CancelJob': {
      const isCancelled = queue.cancel(Number(first));
      return [isCancelled, `Job ${first} ${isCancelled ? 'canceled' : 'is no longer waiting in the queue'}`];
    }
    default:
      throw new Error(`Unknown method ${method}`);
  }
}

function texts(value: unknown): readonly string[] {
  return Array.isArray(value) ? value.map(String) : [];
}
