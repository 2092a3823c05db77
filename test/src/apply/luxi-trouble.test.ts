import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeExpiredSnapshot, describeLuxidFailure } from '../../../src/apply/offline.ts';
import { LuxiError } from '../../../src/ganeti/luxi.ts';

function unanswered(method: string): LuxiError {
  return new LuxiError({ kind: 'timeout', phase: 'answer', method, afterMs: 12_000 });
}

test('an unanswered job request may have been accepted, an unanswered query changed nothing', () => {
  assert.match(
    describeLuxidFailure(unanswered('SubmitJob'), ['h3'], ['h3']),
    /not known yet whether h3 is being marked offline\. /,
  );
  assert.match(
    describeLuxidFailure(unanswered('SubmitJob'), ['h3', 'h4'], ['h3']),
    /took too long .* whether h3 is being marked offline; not marked offline: h4\. /,
  );
  assert.match(
    describeLuxidFailure(unanswered('SubmitJob'), [], ['h3']),
    /luxid may still have accepted the job/,
  );
  assert.match(
    describeLuxidFailure(unanswered('Query'), ['h3'], ['h3']),
    /cannot be used .*; not marked offline: h3\. /,
  );
  assert.match(describeLuxidFailure(unanswered('Query'), [], []), /not all jobs were checked/);
});

test('the message names what the next pass will do, and what will not be done at all', () => {
  const none = { usePoweroff: false, usePowercycle: false, onReturn: 'offline' } as const;
  const power = { ...none, usePoweroff: true };
  const readmit = { ...none, onReturn: 'readmit' } as const;
  const done = { offlined: ['h3'], powered: [], marked: [] };
  assert.match(describeExpiredSnapshot(['h3', 'h4'], done, none) ?? '', /the next passes mark h4 offline\. /);
  assert.match(describeExpiredSnapshot(['h3'], done, power) ?? '', /: no power job for h3\. /);
  assert.match(
    describeExpiredSnapshot(['h3'], done, readmit) ?? '',
    /: h3 is not set online automatically\. /,
  );
  assert.equal(describeExpiredSnapshot(['h3'], { ...done, powered: ['h3'] }, power), undefined);
  assert.equal(describeExpiredSnapshot(['h3'], { ...done, marked: ['h3'] }, readmit), undefined);
  assert.equal(describeExpiredSnapshot(['h3'], done, none), undefined);
});
