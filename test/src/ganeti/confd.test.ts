import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { createHmac } from 'node:crypto';
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import { askConfigurations, askNodeRole, pingConfd } from '../../../src/ganeti/confd.ts';
import { probeConfdFreshness } from '../../../src/ganeti/probes.ts';
import { type ConfdScript, type ConfdServer, confdServer } from '../../agents/confd-server.ts';
import { DATA, loopback, type Machine, makeMachine } from './machine.ts';

// hmac.key may contain any bytes, not only text.
const KEY = Buffer.from([0, 255, 10, 128, 7, 65, 200, 13]);
/** Timeout in milliseconds for tests in which a server does not answer. */
const SHORT_MS = 300;

interface Request {
  readonly type: number;
  readonly query: unknown;
  readonly rsalt: string;
  readonly salt: string;
}

type Reply = { status?: number; answer: unknown; key?: Buffer; salt?: string; protocol?: number } | string;

function datagram(request: Request, reply: Reply): string {
  if (typeof reply === 'string') return reply;
  const { status = 0, answer, key = KEY, salt = request.rsalt, protocol = 1 } = reply;
  const msg = JSON.stringify({ protocol, status, answer, serial: 1 });
  const hmac = createHmac('sha1', key)
    .update(salt + msg)
    .digest('hex');
  return `plj0${JSON.stringify({ msg, salt, hmac })}`;
}

describe('a ConfD query', () => {
  const machine: Machine = makeMachine();
  const address = loopback();
  const sockets: Socket[] = [];
  const timers: NodeJS.Timeout[] = [];
  let used = 0;

  /** Starts a server on its own address. It sends every reply that the script returns for a request. */
  async function server(script: (request: Request) => readonly Reply[], delayMs = 0): Promise<string> {
    used += 1;
    const own = address(used);
    const socket = createSocket('udp4');
    sockets.push(socket);
    socket.on('message', (packet, from) => {
      const outer = JSON.parse(packet.toString('utf8').slice(4));
      const signature = createHmac('sha1', KEY)
        .update(outer.salt + outer.msg)
        .digest('hex');
      assert.equal(outer.hmac, signature);
      const request: Request = { ...JSON.parse(outer.msg), salt: outer.salt };
      const timer = setTimeout(() => {
        for (const reply of script(request))
          socket.send(datagram(request, reply), from.port, from.address, () => {});
      }, delayMs);
      timers.push(timer);
    });
    await new Promise<void>((resolve, reject) => {
      socket.once('error', reject);
      socket.bind(1814, own, resolve);
    });
    return own;
  }

  /** Returns the script of a healthy master candidate. */
  function candidate(master: string, serial: number, role = 1): (request: Request) => readonly Reply[] {
    return ({ type, query }) => {
      if (type === 1) return [{ answer: role }];
      if (type === 3) return [{ answer: master }];
      return query === '/serial_no' ? [{ answer: serial }] : [{ answer: 'version' }];
    };
  }

  /** Starts a process that answers one request with an endless flood of unsigned datagrams. */
  async function flood(): Promise<ChildProcess> {
    used += 1;
    const program = `
      const socket = require('node:dgram').createSocket('udp4');
      const garbage = 'plj0' + JSON.stringify({ msg: 'x'.repeat(60_000), salt: '1', hmac: '' });
      const send = (from) => {
        for (let count = 0; count < 64; count++) socket.send(garbage, from.port, from.address, () => {});
        setImmediate(send, from);
      };
      socket.once('message', (_, from) => send(from));
      socket.bind(1814, '${address(used)}', () => console.log('ready'));`;
    const child = spawn(process.execPath, ['-e', program], { stdio: ['ignore', 'pipe', 'inherit'] });
    assert.ok(child.stdout !== null);
    await once(child.stdout, 'data');
    return child;
  }

  before(() => machine.put(`${DATA}/hmac.key`, KEY));
  after(() => {
    for (const timer of timers) clearTimeout(timer);
    for (const socket of sockets) socket.close();
    machine.close();
  });

  it('ends at its timeout and uses little memory when another process floods its port', async () => {
    const child = await flood();
    const before = process.memoryUsage();
    const started = performance.now();
    const ping = await pingConfd(machine.env, DATA, address(used), 2000);
    const ms = performance.now() - started;
    const after = process.memoryUsage();
    child.kill('SIGKILL');
    assert.equal(ping.kind, 'silent');
    const grownMiB = (after.rss - before.rss) / 2 ** 20;
    assert.ok(ms < 3000 && grownMiB < 40, `${ms} ms, ${grownMiB} MiB`);
  });

  it('returns master and serial of every candidate in the order asked, before the timeout', async () => {
    const first = await server(candidate('h1', 21));
    const second = await server(candidate('h2', 22));
    const started = performance.now();
    const answers = await askConfigurations(machine.env, DATA, [second, first], 5000);
    assert.ok(performance.now() - started < 2000);
    assert.deepEqual(answers, [
      { address: second, report: { kind: 'answered', master: 'h2', serial: 22 } },
      { address: first, report: { kind: 'answered', master: 'h1', serial: 21 } },
    ]);
  });

  it('is sent again when a datagram was lost', async () => {
    const lost = new Set<string>();
    const answer = candidate('h1', 21);
    const own = await server((request) => {
      if (lost.has(request.rsalt)) return answer(request);
      lost.add(request.rsalt);
      return [];
    });
    const [reported] = await askConfigurations(machine.env, DATA, [own], 5000);
    assert.deepEqual(reported?.report, { kind: 'answered', master: 'h1', serial: 21 });
  });

  it('contains the current time', async () => {
    let salt = '';
    const own = await server((request) => {
      salt = request.salt;
      return [{ answer: 3000000 }];
    });
    assert.deepEqual(await pingConfd(machine.env, DATA, own), { kind: 'answered' });
    assert.ok(Math.abs(Number(salt) - Date.now() / 1000) < 5);
  });

  it('reports a ConfD without a configuration, but a ping to it succeeds', async () => {
    const own = await server(() => [{ status: 1, answer: 'Cannot load configuration' }]);
    assert.deepEqual(await askConfigurations(machine.env, DATA, [own]), [
      { address: own, report: { kind: 'no-config' } },
    ]);
    assert.deepEqual(await pingConfd(machine.env, DATA, own), { kind: 'answered' });
  });

  const strangers: Readonly<Record<string, (request: Request) => readonly Reply[]>> = {
    'a reply signed with another key': () => [{ answer: 'h9', key: Buffer.from('other') }],
    'a reply to another request': () => [{ answer: 'h9', salt: 'not-ours' }],
    'a reply with another protocol version': () => [{ answer: 'h9', protocol: 2 }],
    'a reply without the magic bytes': (request) => [datagram(request, { answer: 'h9' }).slice(4)],
    garbage: () => ['', 'plj0', 'plj0{', 'plj0[]', 'plj0null', 'plj0{"msg":1,"salt":2,"hmac":3}', '\u0000'],
  };
  for (const [what, script] of Object.entries(strangers)) {
    it(`ignores ${what} and reports no answer`, async () => {
      const own = await server(script);
      const [answer] = await askConfigurations(machine.env, DATA, [own], SHORT_MS);
      assert.equal(answer?.report.kind, 'silent');
    });

    it(`accepts the valid reply that follows ${what}`, async () => {
      const own = await server((request) => [...script(request), ...candidate('h1', 5)(request)]);
      const [answer] = await askConfigurations(machine.env, DATA, [own]);
      assert.deepEqual(answer?.report, { kind: 'answered', master: 'h1', serial: 5 });
    });
  }

  it('counts a node that answers twice only once', async () => {
    const eager = await server((request) => [...candidate('h1', 5)(request), ...candidate('h1', 5)(request)]);
    const unresponsive = await server(() => []);
    const answers = await askConfigurations(machine.env, DATA, [eager, unresponsive], SHORT_MS);
    assert.deepEqual(
      answers.map(({ report }) => report.kind),
      ['answered', 'silent'],
    );
  });

  it('uses the first of two different answers to one question', async () => {
    const own = await server((request) => [...candidate('h1', 5)(request), ...candidate('h9', 99)(request)]);
    const [answer] = await askConfigurations(machine.env, DATA, [own]);
    assert.deepEqual(answer?.report, { kind: 'answered', master: 'h1', serial: 5 });
  });

  it('reports no answer when ConfD answers only one of the questions', async () => {
    const own = await server((request) => (request.type === 3 ? [{ answer: 'h1' }] : []));
    const [answer] = await askConfigurations(machine.env, DATA, [own], SHORT_MS);
    assert.equal(answer?.report.kind, 'silent');
  });

  it('reports no answer when the answer has the wrong type', async () => {
    const own = await server(() => [{ answer: { name: 'h1' } }]);
    const [answer] = await askConfigurations(machine.env, DATA, [own], SHORT_MS);
    assert.equal(answer?.report.kind, 'silent');
  });

  it('reports no answer when ConfD answers too late, and waits for all nodes in parallel', async () => {
    const late = await server(candidate('h1', 5), 3 * SHORT_MS);
    const later = await server(candidate('h1', 5), 3 * SHORT_MS);
    const quick = await server(candidate('h1', 6));
    const started = performance.now();
    const answers = await askConfigurations(machine.env, DATA, [late, quick, later, address(60)], SHORT_MS);
    assert.ok(performance.now() - started < 2 * SHORT_MS);
    assert.deepEqual(
      answers.map(({ report }) => report.kind),
      ['silent', 'answered', 'silent', 'silent'],
    );
  });

  it('takes a role from the newest configuration', async () => {
    const old = await server(candidate('h1', 7, 0));
    const fresh = await server(candidate('h1', 8, 2));
    assert.deepEqual(await askNodeRole(machine.env, DATA, [fresh, old], 'h3.lab.test'), {
      kind: 'known',
      role: 'offline',
      serial: 8,
    });
  });

  it('is not sent when the node name is empty', async () => {
    const net = { ...machine.env.net, askUdp: () => assert.fail('it was asked') };
    const role = await askNodeRole({ ...machine.env, net }, DATA, [address(7)], '');
    assert.deepEqual(role, { kind: 'unknown', reason: 'no node name was given' });
  });

  it('fails without hmac.key, and the reason names the file', async () => {
    const bare = makeMachine();
    const ping = await pingConfd(bare.env, DATA, address(7));
    assert.ok(ping.kind === 'no-key' && ping.reason.includes('/var/lib/ganeti/hmac.key'));
    const [answer] = await askConfigurations(bare.env, DATA, [address(7)]);
    assert.ok(answer?.report.kind === 'silent' && answer.report.reason.includes('hmac.key'));
    bare.close();
  });

  it('returns at once when there are no nodes to ask', async () => {
    const started = performance.now();
    assert.deepEqual(await askConfigurations(machine.env, DATA, [], 5000), []);
    assert.ok(performance.now() - started < 1000);
  });
});

const MASTER = 'h1.lab.test';

describe('the ConfD of a candidate', () => {
  const address = loopback();
  let machine: Machine;
  let servers: ConfdServer[];
  let own: ConfdScript;
  let masters: ConfdScript;
  let minutes: number;

  beforeEach(async () => {
    machine = makeMachine();
    machine.put(`${DATA}/hmac.key`, 'key');
    own = { master: MASTER, serial: 10, roles: {} };
    masters = { master: MASTER, serial: 10, roles: {} };
    minutes = 0;
    servers = [await confdServer(address(1), 'key', own), await confdServer(address(2), 'key', masters)];
  });
  afterEach(async () => {
    for (const server of servers) await server.close();
    machine.close();
  });

  async function probe({ isMaster = false } = {}): Promise<string> {
    const masterAddress = isMaster ? undefined : address(2);
    const { clock } = machine.env;
    const env: Env = { ...machine.env, clock: { ...clock, now: () => clock.now() + minutes * 60_000 } };
    const peers = { dataDir: DATA, master: MASTER, ownAddress: address(1), masterAddress };
    // The clock of `env` may be ahead, and the salt of a request is the time. The scripted ConfD accepts any salt.
    const result = await probeConfdFreshness(env, peers, 500);
    return result.kind === 'ok' ? 'ok' : `${result.kind}: ${result.message}`;
  }

  it('is fresh when its serial is the one of the master or newer', async () => {
    assert.equal(await probe(), 'ok');
    own.serial = 11;
    assert.equal(await probe(), 'ok');
  });

  it('is fresh as long as its serial grows, even if it is behind', async () => {
    masters.serial = 12;
    assert.equal(await probe(), 'ok');
    minutes = 1;
    own.serial = 11;
    masters.serial = 20;
    assert.equal(await probe(), 'ok');
    minutes = 2;
    own.serial = 20;
    assert.equal(await probe(), 'ok');
    minutes = 3;
    masters.serial = 21;
    assert.equal(await probe(), 'ok');
  });

  it('is stale when it serves no configuration', async () => {
    Object.defineProperty(own, 'master', { get: () => undefined });
    assert.match(await probe(), /^stale: it serves no configuration/);
  });

  it('is not reported as stale when the ConfD of the master does not answer', async () => {
    masters.silent = true;
    assert.equal(await probe(), 'ok');
    minutes = 1;
    assert.equal(await probe(), 'ok');
  });

  it('is stale on the master when it has named another master for a minute', async () => {
    own.master = 'h3.lab.test';
    await servers.pop()?.close();
    assert.equal(await probe({ isMaster: true }), 'ok');
    minutes = 1;
    assert.match(await probe({ isMaster: true }), /^stale: .*h3\.lab\.test; ssconf names h1\.lab\.test/);
  });

  it('is not reported as stale when it does not answer, which another probe reports', async () => {
    own.silent = true;
    assert.equal(await probe(), 'ok');
  });
});
