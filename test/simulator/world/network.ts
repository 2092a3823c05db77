// The network part of a simulated `Env`.

import type { Net, NetResult, SocketStream, UdpExchange } from '../../../src/env/env.ts';
import type { ProcessLife, SimHost, TcpAnswer, World } from './world.ts';

/** A round trip in a healthy local network. */
const ROUND_TRIP_MS = 1;

/**
 * Creates the network as one process sees it. A call to a host that is off, isolated or hanging takes the
 * whole timeout.
 */
export function createSimulatedNet(world: World, life: ProcessLife): Net {
  const from = life.host;
  const ask = (address: string, port: number, timeoutMs: number): Promise<NetResult<TcpAnswer>> => {
    life.step();
    return life.wait(askTcp(world, from, address, port, timeoutMs));
  };

  return {
    connectUnix: (path, timeoutMs) => {
      life.step();
      return life.wait(connectUnix(world, life, path, timeoutMs));
    },
    probeTcp: async (address, port, timeoutMs) => {
      const answer = await ask(address, port, timeoutMs);
      return answer.kind === 'ok' ? { kind: 'ok', value: true } : answer;
    },
    httpGet: async (url, timeoutMs) => {
      const { hostname, port } = new URL(url);
      const answer = await ask(hostname, Number(port), timeoutMs);
      if (answer.kind === 'failed') return answer;

      const http = answer.value.kind === 'accepts' ? answer.value.http : undefined;
      return http === undefined
        ? failed('EPROTO', 'the peer does not speak HTTP')
        : { kind: 'ok', value: http };
    },
    httpsPost: async ({ host, port, path, body, timeoutMs }) => {
      const answer = await ask(host, port, timeoutMs);
      if (answer.kind === 'failed') return answer;

      const posted = answer.value.kind === 'accepts' ? answer.value.post?.(path, body) : undefined;
      const timeout = (): Promise<'late'> => world.clock.sleep(timeoutMs).then(() => 'late');
      const http = posted instanceof Promise ? await life.wait(Promise.race([posted, timeout()])) : posted;
      if (http === 'late') return failed('ETIMEDOUT', `no answer within ${timeoutMs} ms`);
      return http === undefined
        ? failed('EPROTO', 'the peer does not speak HTTPS')
        : { kind: 'ok', value: http };
    },
    askUdp: (question) => {
      life.step();
      return life.wait(askUdp(world, from, question));
    },
  };
}

function connectUnix(
  world: World,
  life: ProcessLife,
  path: string,
  timeoutMs: number,
): Promise<NetResult<SocketStream>> {
  for (const service of world.services) {
    const answer = service.unix?.(life.host, path);
    if (answer === undefined) continue;
    const opened: NetResult<SocketStream> =
      answer.kind === 'ok' ? { kind: 'ok', value: wrapStream(answer.value, life) } : answer;
    return resolveLater(world, Math.min(ROUND_TRIP_MS, timeoutMs), opened);
  }
  return resolveLater(world, 0, failed('ENOENT', `connect ENOENT ${path}`));
}

/** Ties a service's stream to a process: each write is a step, and a dead process gets no more data. */
function wrapStream(stream: SocketStream, life: ProcessLife): SocketStream {
  return {
    write: (text) => {
      life.step();
      stream.write(text);
    },
    read: (timeoutMs) => life.wait(stream.read(timeoutMs)),
    close: () => stream.close(),
  };
}

async function askTcp(
  world: World,
  from: SimHost,
  address: string,
  port: number,
  timeoutMs: number,
): Promise<NetResult<TcpAnswer>> {
  const to = findReachableHost(world, from, address);
  const answer = to === undefined ? undefined : findTcpAnswer(world, to, port, from);
  if (answer === undefined || answer.kind === 'hangs') {
    await world.clock.sleep(timeoutMs);
    return failed('ETIMEDOUT', `no answer from ${address}:${port} within ${timeoutMs} ms`);
  }

  await world.clock.sleep(Math.min(ROUND_TRIP_MS, timeoutMs));
  if (answer.kind === 'refuses') return failed('ECONNREFUSED', `connect ECONNREFUSED ${address}:${port}`);
  return { kind: 'ok', value: answer };
}

function findTcpAnswer(world: World, to: SimHost, port: number, from: SimHost): TcpAnswer {
  for (const service of world.services) {
    const answer = service.tcp?.(to, port, from);
    if (answer !== undefined) return answer;
  }
  return { kind: 'refuses' };
}

function askUdp(world: World, from: SimHost, question: UdpExchange): Promise<void> {
  return new Promise((resolve) => {
    let isOver = false;
    const end = (): void => {
      isOver = true;
      resolve();
    };

    const send = (index: number): void => {
      const recipient = question.to[index];
      const to = recipient === undefined ? undefined : findReachableHost(world, from, recipient.address);
      if (recipient === undefined || to === undefined) return;

      for (const service of world.services) {
        const reply = service.udp?.(to, recipient.port, recipient.payload);
        if (reply === undefined) continue;
        world.clock.after(reply.afterMs + ROUND_TRIP_MS, () => {
          if (isOver || !world.connected(from, to)) return;
          if (question.onDatagram(reply.payload)) end();
        });
        return;
      }
    };

    question.to.forEach((_, index) => {
      send(index);
    });
    for (const atMs of question.again?.atMs ?? []) {
      world.clock.after(atMs, () => {
        if (isOver) return;
        question.to.forEach((_, index) => {
          if (question.again?.isUnanswered(index) === true) send(index);
        });
      });
    }

    world.clock.after(question.timeoutMs, () => {
      if (!isOver) end();
    });
  });
}

function findReachableHost(world: World, from: SimHost, address: string): SimHost | undefined {
  if (address.startsWith('127.') || address === 'localhost') return from.on ? from : undefined;
  const to = world.host(address);
  return to !== undefined && world.connected(from, to) ? to : undefined;
}

async function resolveLater<T>(world: World, ms: number, value: T): Promise<T> {
  await world.clock.sleep(ms);
  return value;
}

function failed(code: string, message: string): NetResult<never> {
  return { kind: 'failed', code, message };
}
