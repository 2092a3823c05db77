// Who may read the status page.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { createNetworkFilter } from '../../../src/env/ip-addresses.ts';
import { listAllowedClients } from '../../../src/monitoring/http-clients.ts';

const OWN = ['127.0.0.1', '::1', '2001:db8::100', '2001:db8::1', '198.51.100.1'];

const OTHERS = ['2001:db8::2', '198.51.100.2', '203.0.113.9'];

function listReaders(...clusterTags: readonly string[]): readonly string[] {
  const allowed = listAllowedClients({
    masterIp: '2001:db8::100',
    primaryIps: new Map([['h1', '2001:db8::1']]),
    secondaryIps: new Map([['h1', '198.51.100.1']]),
    clusterTags,
  });
  return [...OWN, ...OTHERS].filter(createNetworkFilter(allowed));
}

it("by default only the cluster's own addresses may read, and not their neighbours", () => {
  assert.deepEqual(listReaders(), OWN);
});

it('web.allow adds a network', () => {
  assert.deepEqual(listReaders('ocf:web:allow:203.0.113.0/24'), [...OWN, '203.0.113.9']);
});
