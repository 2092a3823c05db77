// Tests the real network functions, on real sockets.

import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { createServer, type Server, type Socket } from 'node:net';
import { after, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { NetResult, SocketStream } from '../../../src/env/env.ts';
import { shortenUdpTimeoutForFencedHosts } from '../../../src/env/process.ts';
import { loopback } from '../ganeti/machine.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { capture } from '../pacemaker/fixtures.ts';
import { NEVER_MS, promptly } from './results.ts';

const machine = scopedMachine();
const { net } = machine.env;

const listen = (server: Server): Promise<number> => machine.listen(server, '127.0.0.1');

/** Returns a connection to a new unix socket, on which `serve` answers. Both are closed after the test. */
async function connectTo(path: string, serve: (socket: Socket) => void): Promise<SocketStream> {
  const server = createServer((socket) => serve(socket.on('error', () => {})));
  await once(server.listen(machine.root + path), 'listening');
  after(() => server.close());
  const connected = await net.connectUnix(path, 1000);
  assert.ok(connected.kind === 'ok');
  after(() => connected.value.close());
  return connected.value;
}

const codeOf = (result: NetResult<unknown>) => result.kind === 'failed' && result.code;

it('a unix socket sends data, and keeps received data until it is read', async () => {
  const stream = await connectTo('/echo', (peer) => peer.on('data', (data) => peer.end(`you said ${data}`)));
  stream.write('hello');
  await sleep(100);
  assert.deepEqual(await stream.read(1000), { kind: 'ok', value: 'you said hello' });
  assert.equal(codeOf(await stream.read(1000)), 'EPIPE');
});

it('unread data does not fill the memory, however much the peer sends', async () => {
  const chunk = Buffer.alloc(65_536, 'x');
  let sent = 0;
  const flood = (socket: Socket): void => {
    while (socket.writable && socket.write(chunk)) sent += chunk.length;
    socket.once('drain', () => flood(socket));
  };
  const stream = await connectTo('/flood', flood);
  await sleep(300);
  assert.ok(sent < 4 * 1024 * 1024, `${sent} bytes were taken`);
  assert.equal((await stream.read(1000)).kind, 'ok');
});

it('a read without data times out, and a later read succeeds', async () => {
  const stream = await connectTo('/slow', (peer) => setTimeout(() => peer.write('late'), 300));
  assert.equal(codeOf(await stream.read(50)), 'ETIMEDOUT');
  assert.deepEqual(await stream.read(5000), { kind: 'ok', value: 'late' });
});

it('a connection to a missing socket fails with ENOENT', async () => {
  assert.equal(codeOf(await net.connectUnix('/none', 1000)), 'ENOENT');
});

it('a TCP probe succeeds on an open port and is refused on a closed one', async () => {
  const port = await listen(createServer());
  assert.deepEqual(await net.probeTcp('127.0.0.1', port, 1000), { kind: 'ok', value: true });
  assert.equal(codeOf(await net.probeTcp('127.0.0.2', port, 1000)), 'ECONNREFUSED');
});

it('an HTTP request returns status and body, and times out if the server does not answer', async () => {
  const port = await listen(createHttpServer((_, response) => response.writeHead(404).end('[1,"ü"]')));
  assert.deepEqual(await net.httpGet(`http://127.0.0.1:${port}/`, 2000), {
    kind: 'ok',
    value: { status: 404, body: '[1,"ü"]' },
  });
  const unresponsive = await net.httpGet(`http://127.0.0.1:${await listen(createServer())}/`, 200);
  assert.equal(codeOf(unresponsive), 'ETIMEDOUT');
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
  assert.equal(codeOf(endless), 'EMSGSIZE');
  assert.ok(sent < 16 * 1024 * 1024, `${sent} bytes were taken`);
});

it('a POST sends our certificate and accepts only a server of the same authority', async () => {
  const pem = (name: string): string => capture(`noded/${name}`);
  const own = pem('server.pem');
  const server = createHttpsServer({ cert: own, key: own, ca: own, requestCert: true }, (request, response) =>
    request.on('data', (body) => response.end(`${request.url} ${body}`)),
  );
  const port = await listen(server);
  const post = { host: '127.0.0.1', port, path: '/version', body: '["ü"]', timeoutMs: 2000 };
  const good = { ...post, identity: pem('client.pem'), authority: own };
  assert.deepEqual(await net.httpsPost(good), { kind: 'ok', value: { status: 200, body: '/version ["ü"]' } });
  const withWrongAuthority = await net.httpsPost({ ...good, authority: pem('stranger.pem') });
  assert.equal(withWrongAuthority.kind, 'failed', 'a server that another authority has signed');
  const garbage = await net.httpsPost({ ...good, identity: 'no certificate' });
  assert.equal(garbage.kind, 'failed');
  const unresponsive = await net.httpsPost({ ...good, port: await listen(createServer()), timeoutMs: 200 });
  assert.equal(codeOf(unresponsive), 'ETIMEDOUT');
  for (const unproven of [withWrongAuthority, unresponsive]) {
    assert.notEqual(unproven.kind === 'failed' && unproven.isAuthentic, true);
  }
  // noded rejects the certificate of a node that is not a master candidate in the same way.
  const strict = createHttpsServer({ cert: own, key: own, ca: pem('stranger.pem'), requestCert: true });
  const refused = await net.httpsPost({ ...good, port: await listen(strict) });
  assert.equal(refused.kind === 'failed' && refused.isAuthentic, true, JSON.stringify(refused));
});

it('UDP answers are collected until there are enough, or until the timeout', async () => {
  const server = createSocket('udp4');
  after(() => server.close());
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
  const onDatagram = (enough: number) => (payload: string) => heard.push(payload) === enough;
  await promptly(net.askUdp({ to, timeoutMs: NEVER_MS, onDatagram: onDatagram(2) }));
  assert.deepEqual(heard.sort(), ['and more', 'one!']);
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
  const living = address(1);
  const fenced = address(2);
  let port = 0;

  /** Lets this host send each datagram back, on the same port as the other hosts. */
  async function echoOn(host: string): Promise<void> {
    const echo = createSocket('udp4', (text, from) => echo.send(text, from.port, from.address));
    after(() => echo.close());
    await once(echo.bind(port, host), 'listening');
    port = echo.address().port;
  }

  /** Returns the answers that arrived before `askUdp` returned. */
  async function ask(to: readonly string[]): Promise<readonly string[]> {
    const heard: string[] = [];
    await shortenUdpTimeoutForFencedHosts(machine.env, [fenced]).net.askUdp({
      to: to.map((address) => ({ address: address, port, payload: address })),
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
    await echoOn(living);
    assert.deepEqual(await ask([fenced, living]), [living]);
  });

  it('wait a short time if no other host is asked, because it may have booted again', async () => {
    await echoOn(living);
    assert.deepEqual(await ask([fenced]), []);
    await echoOn(fenced);
    assert.deepEqual(await ask([fenced]), [fenced]);
  });
});
