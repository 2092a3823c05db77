// Setup writes nothing that a node with another version may have to run.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CIB_FILE } from '../../../../src/pacemaker/cib.ts';
import { ROLE_CONFIGURATION } from '../../../../src/setup/cib.ts';
import { findVersionObstacle } from '../../../../src/setup/observe.ts';
import type { SetupFacts } from '../../../../src/setup/rules/facts.ts';
import { makeDisk } from '../../../simulator/world/disk.ts';
import { facts } from './hosts.ts';

const OF_FIRST_VERSION = ROLE_CONFIGURATION.replace(' on-fail="block"', '');

const WITH_OFFLINE = facts({ h1: {}, h2: {}, h3: undefined }, ['h3.lab.test']);

async function obstacle(
  given: SetupFacts,
  configuration = ROLE_CONFIGURATION,
  isUndo = false,
): Promise<string> {
  const files = makeDisk(() => 0);
  files.put(CIB_FILE, `<cib>${configuration}</cib>`);
  return (await findVersionObstacle({ files }, given, isUndo)) ?? '';
}

describe('setup', () => {
  it('names each node with another version, also for an undo', async () => {
    const mixed = facts({ h1: {}, h2: { version: 'ganeti-ha 0' }, h3: { version: 'ganeti-ha 2' } });
    for (const isUndo of [false, true])
      assert.match(
        await obstacle(mixed, ROLE_CONFIGURATION, isUndo),
        /^h2\.lab\.test has ganeti-ha 0, h3\.lab\.test has ganeti-ha 2, and h1\.lab\.test has ganeti-ha 1\./,
      );
  });

  it('names the version of a node whose report it cannot read', async () => {
    const given = facts({ h1: {}, h2: undefined });
    const nodes = given.nodes.map((node) => (node.report ? node : { ...node, version: 'ganeti-ha 0.1.0' }));
    assert.match(await obstacle({ ...given, nodes }), /^h2\.lab\.test has ganeti-ha 0\.1\.0/);
  });

  it('does not complete an upgrade while a node is offline', async () => {
    assert.match(
      await obstacle(WITH_OFFLINE, OF_FIRST_VERSION),
      /may still have ganeti-ha 0\.1\.0: h3\.lab\.test/,
    );
    assert.equal(await obstacle(facts({ h1: {}, h2: {} }), OF_FIRST_VERSION), '');
  });

  it('works beside an offline node in a new cluster, after a complete upgrade, and for an undo', async () => {
    assert.equal(await obstacle(WITH_OFFLINE, '<configuration/>'), '');
    assert.equal(await obstacle(WITH_OFFLINE), '');
    assert.equal(await obstacle(WITH_OFFLINE, OF_FIRST_VERSION, true), '');
  });
});
