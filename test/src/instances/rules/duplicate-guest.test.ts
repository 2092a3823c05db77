// Which copy of an instance a person may end.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  checkMayStopDuplicateGuest,
  type DuplicateGuestFacts,
} from '../../../../src/instances/rules/duplicate-guest.ts';

const TWICE: DuplicateGuestFacts = {
  instance: 'web',
  primary: 'h1',
  state: { kind: 'twice', nodes: ['h1', 'h2'], because: 'it runs on h1 and on h2' },
  offline: new Set(['h2']),
};

describe('gnt-ha repair --stop-copy', () => {
  const cases: readonly (readonly [string, Partial<DuplicateGuestFacts>, node: string, expected: RegExp])[] =
    [
      ['ends the copy on an offline node', {}, 'h2', /^done$/],
      [
        'ends the copy on the primary node if the other node is online',
        { offline: new Set() },
        'h1',
        /^done$/,
      ],
      ['keeps the copy on the primary node if the other node is offline', {}, 'h1', /--stop-copy h2 web$/],
      ['refuses a node without a copy', {}, 'h3', /^web has no copy on h3/],
      [
        'never ends the only copy',
        { state: { kind: 'running', hasRuntime: true } },
        'h1',
        /does not run twice/,
      ],
      [
        'ends no process of an interrupted migration',
        { state: { kind: 'interrupted', because: 'sent on h1, running on h2', remedy: undefined } },
        'h2',
        /does not run twice/,
      ],
    ];
  for (const [title, change, node, expected] of cases) {
    it(title, () => {
      const checked = checkMayStopDuplicateGuest({ ...TWICE, ...change }, node);
      assert.match(checked.kind === 'done' ? 'done' : checked.message, expected);
    });
  }
});
