import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, beforeEach, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { type HttpAnswer, serveHttp } from '../../../src/env/http-server.ts';
import { realNet } from '../../../src/env/net.ts';
import { limitWaitFor } from '../../../src/env/process.ts';
import { loopback, type Machine, makeMachine } from '../ganeti/machine.ts';

const root = mkdtempSync(join(tmpdir(), 'gha-net-'));
const net = realNet(root);
const closers: (() => unknown)[] = [() => rmSync(root, { recursive: true, force: true })];
after(() => {
  for (const close of closers.reverse()) close();
});

/** Listens on a free loopback port and returns it, or listens on a socket path. Closed after the tests. */
async function listen(server: Server, path?: string): Promise<number> {
  const sockets = new Set<Socket>();
  server.on('connection', (socket: Socket) => {
    sockets.add(socket);
    socket.on('error', () => {});
  });
  closers.push(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  await new Promise<void>((resolve) =>
    path === undefined ? server.listen(0, '127.0.0.1', resolve) : server.listen(path, resolve),
  );
  return path === undefined ? (server.address() as AddressInfo).port : 0;
}

it('a unix socket sends data, and keeps received data until it is read', async () => {
  await listen(
    createServer((socket) => socket.on('data', (data) => socket.end(`you said ${data.toString()}`))),
    `${root}/echo`,
  );
  const connected = await net.connectUnix('/echo', 1000);
  assert.ok(connected.kind === 'ok');
  connected.value.write('hello');
  await new Promise((resolve) => setTimeout(resolve, 100));
  assert.deepEqual(await connected.value.read(1000), { kind: 'ok', value: 'you said hello' });
  const ended = await connected.value.read(1000);
  assert.equal(ended.kind === 'failed' && ended.code, 'EPIPE');
  connected.value.close();
});

it('unread data does not fill the memory, however much the peer sends', async () => {
  const chunk = Buffer.alloc(65_536, 'x');
  let sent = 0;
  const flood = (socket: Socket): void => {
    while (socket.writable && socket.write(chunk)) sent += chunk.length;
    socket.once('drain', () => flood(socket));
  };
  await listen(createServer(flood), `${root}/flood`);
  const connected = await net.connectUnix('/flood', 1000);
  assert.ok(connected.kind === 'ok');
  await new Promise((resolve) => setTimeout(resolve, 300));
  assert.ok(sent < 4 * 1024 * 1024, `${sent} bytes were taken`);
  assert.equal((await connected.value.read(1000)).kind, 'ok');
  connected.value.close();
});

it('a read without data times out, and a later read succeeds', async () => {
  await listen(
    createServer((socket) => setTimeout(() => socket.write('late'), 300)),
    `${root}/slow`,
  );
  const connected = await net.connectUnix('/slow', 1000);
  assert.ok(connected.kind === 'ok');
  const early = await connected.value.read(50);
  assert.equal(early.kind === 'failed' && early.code, 'ETIMEDOUT');
  assert.deepEqual(await connected.value.read(5000), { kind: 'ok', value: 'late' });
  connected.value.close();
});

it('a connection to a missing socket fails with ENOENT', async () => {
  const result = await net.connectUnix('/none', 1000);
  assert.equal(result.kind === 'failed' && result.code, 'ENOENT');
});

it('a TCP probe succeeds on an open port and is refused on a closed one', async () => {
  const port = await listen(createServer());
  assert.deepEqual(await net.probeTcp('127.0.0.1', port, 1000), { kind: 'ok', value: true });
  const refused = await net.probeTcp('127.0.0.2', port, 1000);
  assert.equal(refused.kind === 'failed' && refused.code, 'ECONNREFUSED');
});

it('an HTTP request returns status and body, and times out if the server does not answer', async () => {
  const port = await listen(createHttpServer((_, response) => response.writeHead(404).end('[1,"ü"]')));
  assert.deepEqual(await net.httpGet(`http://127.0.0.1:${port}/`, 2000), {
    kind: 'ok',
    value: { status: 404, body: '[1,"ü"]' },
  });
  const silent = await net.httpGet(`http://127.0.0.1:${await listen(createServer())}/`, 200);
  assert.equal(silent.kind === 'failed' && silent.code, 'ETIMEDOUT');
});

it('an endless HTTP answer is aborted after 4 MiB', async () => {
  let sent = 0;
  const server = createHttpServer((_, response) => {
    const flood = (): void => {
      while (response.writable && response.write('x'.repeat(65_536))) sent += 65_536;
      response.once('drain', flood);
    };
    flood();
  });
  const endless = await net.httpGet(`http://127.0.0.1:${await listen(server)}/`, 10_000);
  assert.equal(endless.kind === 'failed' && endless.code, 'EMSGSIZE');
  assert.ok(sent < 16 * 1024 * 1024, `${sent} bytes were taken`);
});

it('a POST sends our certificate and accepts only a server of the same authority', async () => {
  const pem = (name: string): string =>
    readFileSync(join(import.meta.dirname, '../../fixtures/noded', name), 'utf8');
  const own = pem('server.pem');
  const server = createHttpsServer({ cert: own, key: own, ca: own, requestCert: true }, (request, response) =>
    request.on('data', (body) => response.end(`${request.url} ${body}`)),
  );
  const port = await listen(server);
  const post = { host: '127.0.0.1', port, path: '/version', body: '["ü"]', timeoutMs: 2000 };
  const good = { ...post, identity: pem('client.pem'), authority: own };
  assert.deepEqual(await net.httpsPost(good), {
    kind: 'ok',
    value: { status: 200, body: '/version ["ü"]' },
  });
  const other = await net.httpsPost({ ...good, authority: pem('stranger.pem') });
  assert.equal(other.kind, 'failed', 'a server that another authority has signed');
  const garbage = await net.httpsPost({ ...good, identity: 'no certificate' });
  assert.equal(garbage.kind, 'failed');
  const silent = await net.httpsPost({ ...good, port: await listen(createServer()), timeoutMs: 200 });
  assert.equal(silent.kind === 'failed' && silent.code, 'ETIMEDOUT');
  for (const unproven of [other, silent])
    assert.notEqual(unproven.kind === 'failed' && unproven.isAuthentic, true);
  // noded rejects the certificate of a node that is not a master candidate in the same way.
  const strict = createHttpsServer({ cert: own, key: own, ca: pem('stranger.pem'), requestCert: true });
  const refused = await net.httpsPost({ ...good, port: await listen(strict) });
  assert.equal(refused.kind === 'failed' && refused.isAuthentic, true, JSON.stringify(refused));
});

it('UDP answers are collected until there are enough, or until the timeout', async () => {
  const server = createSocket('udp4');
  closers.push(() => server.close());
  server.on('message', (text, from) => {
    server.send(`${text.toString()}!`, from.port, from.address);
    server.send('and more', from.port, from.address);
  });
  await new Promise<void>((resolve) => server.bind(0, '127.0.0.1', resolve));
  const { port } = server.address();
  const to = [
    { address: '127.0.0.1', port, payload: 'one' },
    { address: '127.0.0.9', port, payload: 'to nobody' },
  ];
  const heard: string[] = [];
  const onDatagram =
    (enough: number) =>
    (payload: string): boolean =>
      heard.push(payload) === enough;
  const quick = performance.now();
  await net.askUdp({ to, timeoutMs: 10_000, onDatagram: onDatagram(2) });
  assert.deepEqual(heard.sort(), ['and more', 'one!']);
  assert.ok(performance.now() - quick < 5000);
  await net.askUdp({ to, timeoutMs: 200, onDatagram: onDatagram(0) });
  assert.equal(heard.length, 4);
});

it('a UDP question without addresses returns at once', async () => {
  await net.askUdp({ to: [], timeoutMs: 600_000, onDatagram: () => false });
});

/** Longer than the time limit of the tests. If the code waits for the fenced host, the test fails. */
const LONG_MS = 60_000;

describe('UDP questions to a host that was just fenced', { timeout: 20_000 }, () => {
  const address = loopback();
  const [living, fenced] = [address(1), address(2)];
  let machine: Machine;
  let port: number;
  beforeEach(async () => {
    machine = makeMachine();
    const echo = createSocket('udp4', (text, from) => echo.send(text, from.port, from.address));
    echo.unref().bind(0, living);
    await once(echo, 'listening');
    port = echo.address().port;
  });
  afterEach(() => machine.close());

  /** Returns the answers that arrived before `askUdp` returned. */
  async function ask(to: readonly string[]): Promise<readonly string[]> {
    const heard: string[] = [];
    await limitWaitFor(machine.env, [fenced]).net.askUdp({
      to: to.map((one) => ({ address: one, port, payload: one })),
      timeoutMs: LONG_MS,
      again: { atMs: [], isUnanswered: (index) => !heard.includes(to[index] ?? '') },
      onDatagram: (payload) => {
        heard.push(payload);
        return heard.length === to.length;
      },
    });
    return heard;
  }

  it('end as soon as all other hosts have answered', async () => {
    assert.deepEqual(await ask([fenced, living]), [living]);
  });

  it('wait a short time if no other host is asked, because it may have booted again', async () => {
    assert.deepEqual(await ask([fenced]), []);
    const back = createSocket('udp4', (text, from) => back.send(text, from.port, from.address));
    back.bind(port, fenced);
    await once(back, 'listening');
    assert.deepEqual(await ask([fenced]), [fenced]);
    back.close();
  });
});

async function freePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = server.address();
  server.close();
  return typeof address === 'object' && address !== null ? address.port : assert.fail('no port');
}

it('an error in one request fails only that request, and is logged', async () => {
  const port = await freePort();
  const logged: string[] = [];
  const answer = async (_: string, path: string): Promise<HttpAnswer> => {
    await sleep(1);
    if (path === '/bad') throw new Error('a bug');
    return { status: 200, type: 'text/plain', body: 'well' };
  };
  serveHttp((level, text) => logged.push(`${level}: ${text}`), { host: '127.0.0.1', port }, answer);
  assert.equal((await fetch(`http://127.0.0.1:${port}/bad`)).status, 500);
  assert.deepEqual(logged, ['error: GNH011 an HTTP request failed: Error: a bug']);
  assert.equal(await (await fetch(`http://127.0.0.1:${port}/good`)).text(), 'well');
});
