// Which tags `gnt-ha repair --retry` removes.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { planFailureTagRemoval } from '../../../../src/repair/rules/failure-tag-removal.ts';
import { AUTOREPAIR_PREFIX as P } from '../../../../src/repair/tags.ts';

const KEPT = [
  `${P}failover`,
  `${P}suspend:never`,
  `${P}result:migrate:old:5:success:1`,
  'ocf:repair:keep-volumes',
];

it('a retry removes a failure, what is left of its repair, and a record that cannot be read', () => {
  const gone = [`${P}result:reinstall:a:9:failure:7`, `${P}pending:reinstall:a:8:7`, `${P}pending:x`];
  assert.deepEqual(planFailureTagRemoval([...KEPT, ...gone]), { set: [], remove: gone });
});

it('a retry leaves a repair that still runs', () => {
  assert.deepEqual(planFailureTagRemoval([...KEPT, `${P}pending:failover:b:8:`]), { set: [], remove: [] });
});
