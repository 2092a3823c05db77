// Tests that a process which was too busy to look does not report an answer that has arrived as a timeout.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { describe, it, type TestContext } from 'node:test';
import { setImmediate as afterPoll } from 'node:timers/promises';
import { runCommand } from '../../../src/env/process.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { NEVER_MS } from './results.ts';
import { scriptRoot } from './scripts.ts';

const machine = scopedMachine();
const { net } = machine.env;
const scripts = scriptRoot();

const TIMEOUT_MS = 1;

/** Blocks this process until the timeout has expired. */
function stayBusy(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20 * TIMEOUT_MS);
}

async function listen(t: TestContext, path: string): Promise<ReturnType<typeof createServer>> {
  const server = createServer();
  await once(server.listen(machine.root + path), 'listening');
  t.after(() => server.close());
  return server;
}

describe('a process that is busy for longer than a timeout', () => {
  it('gets the connection that was accepted meanwhile', async (t) => {
    await listen(t, '/accepts');
    await afterPoll();

    const connecting = net.connectUnix('/accepts', TIMEOUT_MS);
    await import('node:net');
    stayBusy();

    const connected = await connecting;
    assert.equal(connected.kind, 'ok');
    connected.value.close();
  });

  it('reads the data that has arrived meanwhile', async (t) => {
    const accepted = once(await listen(t, '/answers'), 'connection');
    const connected = await net.connectUnix('/answers', NEVER_MS);
    assert.equal(connected.kind, 'ok');
    t.after(connected.value.close);
    const [peer]: Socket[] = await accepted;
    await afterPoll();

    const reading = connected.value.read(TIMEOUT_MS);
    peer?.write('answer');
    stayBusy();

    assert.deepEqual(await reading, { kind: 'ok', value: 'answer' });
  });

  it('gets the exit code of a program that has ended meanwhile', async () => {
    const { root, script, lines } = scripts;
    script('/usr/sbin/ends', 'echo $$ >>"$GANETI_HA_ROOT/pids"; exit 3');
    const hasEnded = (pid: string) => /\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'));
    await import('execa');
    await afterPoll();

    const running = runCommand(root, { program: 'ends', args: [], timeoutMs: TIMEOUT_MS });
    await import('execa');
    const endMs = Date.now() + NEVER_MS;
    do {
      stayBusy();
    } while (!lines('/pids').some(hasEnded) && Date.now() < endMs);

    assert.partialDeepStrictEqual(await running, { kind: 'exited', code: 3 });
  });
});
