// Tests when a consent may change a DRBD copy.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { acceptOldCopy } from '../../../src/instances/choose-copy.ts';
import { permissionContextWith } from '../permissions/contexts.ts';
import { MIRRORED, scriptedCluster } from './scripted-cluster.ts';

it('a consent fails, and leaves the copy outdated, if the list could not be read', async () => {
  const cluster = await scriptedCluster({ instances: [MIRRORED] });
  const accepted = await cluster.withSnapshot((snapshot) =>
    acceptOldCopy({ ...snapshot, list: undefined }, permissionContextWith(), 'web', {
      node: 'h2',
      kind: 'outdated',
    }),
  );

  assert.deepEqual(accepted, { kind: 'failed', message: 'the list of DRBD copies cannot be read' });
  assert.deepEqual(cluster.listCalls(/accept-outdated/), []);
});
