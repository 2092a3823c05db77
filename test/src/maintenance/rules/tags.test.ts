// Tests the node tags in which a maintenance records the names of instances.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  findNodeMaintenanceTags,
  formatInstanceMovedTag,
  formatInstanceStoppedTag,
  hasInstanceStoppedTag,
} from '../../../../src/maintenance/rules/tags.ts';

const LONG = 'x'.repeat(120);

it('an ordinary name is in the tags as it is', () => {
  assert.equal(formatInstanceMovedTag('web.lab.test'), 'ocf:maintenance:moved:web.lab.test');
  assert.equal(formatInstanceStoppedTag('web.lab.test'), 'ocf:maintenance:stopped:web.lab.test');
});

it('every name gives a tag that Ganeti accepts, that means no other instance, and that is removed again', () => {
  const names = ['a b', 'a_b', 'é', '../x', 'a\n', `${LONG}.one`, `${LONG}.two`];
  for (const name of names) {
    const tag = formatInstanceStoppedTag(name);
    assert.match(tag, /^[\w.+*/:@-]{1,128}$/);
    assert.deepEqual(
      names.filter((other) => hasInstanceStoppedTag([tag], other)),
      [name],
    );
    assert.deepEqual(findNodeMaintenanceTags([tag]), [tag]);
  }
});

it('the cut-off tag that version 0.2.0 stored for a long name still counts', () => {
  assert.ok(hasInstanceStoppedTag([`ocf:maintenance:stopped:${LONG}`.slice(0, 128)], LONG));
});
