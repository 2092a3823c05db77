// The texts about the health.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  listHealthProblemsForDisplay,
  mergeSameProblemAcrossNodes,
  summarizeInstances,
} from '../../../src/health/texts.ts';

it('the summary of the instances begins with the worst state, and counts an unknown protection apart', () => {
  const summary = summarizeInstances([
    { state: 'running', protection: 'protected' },
    { state: 'running', protection: 'not-checked' },
    { state: 'down', protection: 'not-needed' },
  ]);
  assert.equal(summary, '1 down, 2 running; 1 not checked, 1 protected');
});

it('problems that differ only in their node make one line, and another cause keeps its own', () => {
  const problems = Object.entries({ h1: 'ENOSPC', h2: 'EROFS', h10: 'ENOSPC' }).map(
    ([host, error]) =>
      ({ code: 'GNH376', node: `${host}.test`, cause: error, text: `${host} has ${error}.` }) as const,
  );
  assert.deepEqual(
    mergeSameProblemAcrossNodes(problems).map(({ text }) => text),
    ['h1 has ENOSPC. Also affected: h10.test.', 'h2 has EROFS.'],
  );
});

it('an instance that a recovery is still starting is shown as a problem, unless another problem explains it', () => {
  const instances = [
    {
      instance: 'web',
      node: 'h3',
      state: 'busy',
      isAbsent: true,
      repair: 'pending',
      protection: 'not-needed',
    },
  ] as const;
  const listCodes = (code: 'GNH376' | 'GNH303' | 'GNH404', named: readonly string[] = []) =>
    listHealthProblemsForDisplay({
      state: 'critical',
      isActing: true,
      instances,
      problems: [{ code, text: '', instances: named }],
    }).map((shown) => shown.code);
  assert.deepEqual(listCodes('GNH376'), ['GNH433', 'GNH376']);
  assert.deepEqual(listCodes('GNH303'), ['GNH303']);
  assert.deepEqual(listCodes('GNH404', ['web']), ['GNH404']);
});
