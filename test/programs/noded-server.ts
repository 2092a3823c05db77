// A noded on a real TLS socket, with answers that a test sets.

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import { join } from 'node:path';
import type { TLSSocket } from 'node:tls';

/** Success and the result, or failure and a message. */
export type NodedAnswer = readonly [boolean, unknown];

/** The answers of a simulated noded. A test may change them at any time. */
export interface NodedScript {
  readonly running: string[];
  /** The master in the ssconf of this node. */
  master: string;
  /** Sizes of the files on this node, by path. */
  readonly files: Record<string, number>;
  /** Logical volumes on this node, as `GROUP/NAME`. */
  readonly volumes: string[];
  /** Asked first. If it returns undefined, the fields above decide. */
  answer?: ((name: string, args: unknown) => NodedAnswer | undefined) | undefined;
}

export interface NodedServer extends NodedScript {
  /** The RPC functions that were called, in order. */
  readonly functions: string[];
  /** The arguments of these calls, in the same order. */
  readonly given: unknown[];
  /** Listens again after `close`. Does nothing if it still listens. */
  open(): Promise<void>;
  close(): Promise<void>;
}

/** Folder with the certificates of a test cluster. See the README there. */
export const CERTIFICATES = join(import.meta.dirname, '..', 'fixtures', 'noded');

/**
 * Starts a simulated noded at this address, on Ganeti's own port. It answers only clients with the certificate of a
 * master candidate.
 */
export async function nodedServer(address: string, script: Partial<NodedScript> = {}): Promise<NodedServer> {
  const pem = readFileSync(join(CERTIFICATES, 'server.pem'));
  const candidate = fingerprint(readFileSync(join(CERTIFICATES, 'client.pem'), 'utf8'));
  const state = {
    running: [] as string[],
    master: 'h1.lab.test',
    files: {} as Record<string, number>,
    volumes: [] as string[],
    ...script,
    functions: [] as string[],
    given: [] as unknown[],
  };
  const server = createServer(
    { cert: pem, key: pem, ca: pem, requestCert: true, rejectUnauthorized: true },
    (request, response) => {
      const name = (request.url ?? '').slice(1);
      state.functions.push(name);
      let body = '';
      request.setEncoding('utf8').on('data', (text: string) => {
        body += text;
      });
      request.on('end', () => {
        // Ganeti counts characters, not bytes. If a character has several bytes, it waits for more data and never
        // answers.
        if (body.length < Number(request.headers['content-length'])) return;
        state.given.push(JSON.parse(body));
        const args = state.given.at(-1);
        if (!Array.isArray(args) || request.method !== 'POST') return void response.writeHead(400).end();
        response.end(`${JSON.stringify(state.answer?.(name, args) ?? answer(state, name, args))}\n`);
      });
    },
  );
  server.on('secureConnection', (socket: TLSSocket) => {
    socket.on('error', () => {});
    if (fingerprint(socket.getPeerX509Certificate()?.toString() ?? '') !== candidate) socket.destroy();
  });
  const open = async (): Promise<void> => {
    if (!server.listening) await once(server.listen(1811, address), 'listening');
  };
  await open();
  return Object.assign(state, {
    open,
    close: async () => {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  });
}

function answer(state: NodedScript, name: string, given: unknown): readonly [boolean, unknown] {
  switch (name) {
    case 'node_verify': {
      const ms = Date.now();
      return [true, { time: [Math.floor(ms / 1000), (ms % 1000) * 1000] }];
    }
    case 'instance_list':
      return [true, state.running];
    case 'lv_list':
      return [true, Object.fromEntries(state.volumes.map((name) => [name, ['1024.00', false, true]]))];
    case 'master_node_name':
      return [true, state.master];
    case 'get_file_info': {
      const size = Array.isArray(given) ? state.files[given[0]] : undefined;
      return [true, size === undefined ? [false, {}] : [true, { size }]];
    }
    case 'jobqueue_set_drain_flag':
    case 'node_stop_master':
    case 'node_deactivate_master_ip':
      return [true, null];
    default:
      return [false, `no ${name} here`];
  }
}

/** Returns the certificate of a PEM file as one line, without the key. */
function fingerprint(pem: string): string {
  return /-----BEGIN CERTIFICATE-----([\s\S]*?)-----END/.exec(pem)?.[1]?.replace(/\s/g, '') ?? '';
}
