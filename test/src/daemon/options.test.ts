// Which port the maintenance daemon takes.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { chooseListenAddress, lookUpPort } from '../../../src/daemon/options.ts';

function portWith(code: number, stdout: string): Promise<number> {
  return lookUpPort({ run: async () => ({ kind: 'exited', code, stdout, stderr: '', durationMs: 0 }) });
}

it('the port comes from the services database, and is 1816 without an entry', async () => {
  assert.equal(await portWith(0, 'ganeti-maintd         1817/tcp maintd\n'), 1817);
  assert.equal(await portWith(2, ''), 1816);
});

const DEFAULTS = { host: '192.0.2.1', port: 1816 };

it('options override the web settings, and these override the defaults', () => {
  const tags = ['ocf:web:address:127.0.0.1', 'ocf:web:port:1817'];
  assert.deepEqual(chooseListenAddress([], {}, DEFAULTS), DEFAULTS);
  assert.deepEqual(chooseListenAddress(tags, {}, DEFAULTS), { host: '127.0.0.1', port: 1817 });
  assert.deepEqual(chooseListenAddress(tags, { bind: '::1', port: 80 }, DEFAULTS), { host: '::1', port: 80 });
});

for (const words of [
  'port:0',
  'port:0 port:1816',
  'prot:0',
  'address:localhost',
  'address:127.0.0.1 address:0.0.0.0',
]) {
  it(`the port is closed with the web tags ${words}`, () => {
    const tags = words.split(' ').map((word) => `ocf:web:${word}`);
    assert.equal(chooseListenAddress(tags, {}, DEFAULTS), undefined);
  });
}
