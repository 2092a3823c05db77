// Which port the maintenance daemon takes.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { lookUpPort } from '../../../src/daemon/options.ts';
import { readParameters } from '../../../src/ocf/call.ts';

function portWith(code: number, stdout: string): Promise<number> {
  return lookUpPort({ run: async () => ({ kind: 'exited', code, stdout, stderr: '', durationMs: 0 }) });
}

it('the port comes from the services database, and is 1816 without an entry', async () => {
  assert.equal(await portWith(0, 'ganeti-maintd         1817/tcp maintd\n'), 1817);
  assert.equal(await portWith(2, ''), 1816);
});

it('http_port=1816 is passed on, so it overrides the services database', () => {
  assert.equal(readParameters({ http_port: '1816' }).parameters.httpPort, '1816');
});
