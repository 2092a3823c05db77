// Setup writes nothing that a node with another version may have to run.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parseXml } from '../../../../src/pacemaker/xml.ts';
import { findVersionMismatch, planPropertyUpgrade } from '../../../../src/setup/rules/versions.ts';
import { facts } from './hosts.ts';

describe('setup', () => {
  it('names each node with another version', () => {
    const mixed = facts({ h1: {}, h2: { version: 'ganeti-ha 0' }, h3: { version: 'ganeti-ha 2' } });
    assert.match(
      findVersionMismatch(mixed) ?? '',
      /^h2\.lab\.test has ganeti-ha 0, h3\.lab\.test has ganeti-ha 2, and h1\.lab\.test has ganeti-ha 1\./,
    );
  });

  it('works beside an offline node, whose version is not known', () => {
    assert.equal(findVersionMismatch(facts({ h1: {}, h2: {}, h3: undefined }, ['h3.lab.test'])), undefined);
  });
});

it('the master converts the records of an older version, and only those', async () => {
  const plan = async (properties: string, resources: string) =>
    planPropertyUpgrade(
      facts({ h1: {}, h2: {} }),
      await parseXml(
        `<configuration><crm_config><cluster_property_set id="ganeti-ha-orders">${properties}</cluster_property_set></crm_config><resources>${resources}</resources></configuration>`,
      ),
    );
  const agent = '<primitive id="ganeti-node" class="ocf" provider="ganeti" type="ganeti-node"/>';

  assert.partialDeepStrictEqual(await plan('', agent), [{ nodes: ['h1.lab.test'] }]);
  assert.deepEqual(await plan('<nvpair name="ganeti-ha-format" value="2"/>', agent), []);
  assert.deepEqual(await plan('', ''), []);
});
