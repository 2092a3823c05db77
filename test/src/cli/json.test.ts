// Tests of the JSON output's tie to its shapes. Most are about types: it is `tsc` that fails if one is wrong.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { type Drift, formatJson } from '../../../src/cli/json.ts';

/** Compiles only if exactly this difference is found. Without an argument: only if none is found. */
function assertDrift<Printed, Shape>(..._found: ArgumentsFor<Drift<Printed, Shape, 'x'>>): void {}

type ArgumentsFor<Found, All = Found> = [Found] extends [never]
  ? []
  : Found extends unknown
    ? [[All] extends [Found] ? Found : never]
    : never;

type Flat = { kind: 'a' | 'b'; rule?: string };

assertDrift<{ readonly kind: 'a' } | { readonly kind: 'b'; readonly rule: 'r1' | 'r2' }, Flat>();
assertDrift<{ list: readonly number[]; atMs: number | undefined }, { list: number[]; atMs?: number }>();
assertDrift<{ at: number; more: true }, { at: number } & { [key: string]: unknown }>();

assertDrift<Flat & { more?: number }, Flat>('x.more may be a number, but not in the shape');
assertDrift<{ kind: 'a' | 'b' }, Flat>('x.rule may be any text only in the shape');
assertDrift<{ kind: 'a' | 'b'; rule: string }, Flat>('x.rule may be missing only in the shape');
assertDrift<{ id?: number }, { id: number }>('x.id may be missing, but not in the shape');
assertDrift<{ kind: 'a' | 'b' | 'c'; rule?: string }[], Flat[]>('x[].kind may be c, but not in the shape');
assertDrift<{ kind: 'a'; rule?: string }[], Flat[]>('x[].kind may be b only in the shape');
assertDrift<Flat | null, Flat>('x may be null, but not in the shape');
assertDrift<Flat | null, null>('x may be an object, but not in the shape');
assertDrift<null, Flat | null>('x may be an object only in the shape');
assertDrift<Flat[] | null, null>('x may be a list, but not in the shape');
assertDrift<null, Flat[] | null>('x may be a list only in the shape');
assertDrift<unknown, Flat>('x has no known type');
assertDrift<{ event: 'a'; job?: number } | { event: 'b' }, { event: 'a'; job: number } | { event: 'b' }>(
  'x(a).job may be missing, but not in the shape',
);

it('JSON is indented unless it must fit into one line, and an undefined field is left out', () => {
  const pauses = [{ id: 'a', who: 'root', why: '', untilMs: undefined as number | undefined }];
  assert.equal(formatJson('pause --list', pauses, 0), '[{"id":"a","who":"root","why":""}]\n');
  assert.match(formatJson('pause --list', pauses), /^\[\n {2}\{\n {4}"id"/);
  // @ts-expect-error A value that differs from the shape of its command is refused.
  formatJson('incidents', pauses);
});
