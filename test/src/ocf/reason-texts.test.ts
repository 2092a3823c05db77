import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { reportBlockedNodes } from '../../../src/agent/report.ts';
import { mapNames } from '../../../src/core/names.ts';
import type { OfflineBlocker } from '../../../src/core/offline.ts';
import { REASONS, type ReasonCode } from '../../../src/ocf/reasons.ts';
import { addFurtherCodes, exitReasonLine, MAX_EXIT_REASON_BYTES } from '../../../src/ocf/result.ts';
import type { EventLog } from '../../../src/state/event-log.ts';

const SOURCES = join(import.meta.dirname, '../../../src');
/** As long as the names of real nodes usually get. */
const NAME = 'node3.rack7.site.org';
/** A longer remedy leaves too little room to say what happened. Reasons with such a remedy are not checked. */
const REMEDY_BYTES = 90;

interface Template {
  readonly code: ReasonCode;
  readonly text: string;
  readonly file: string;
}

/** Finds a reason code and its text, which is the next argument or the next field. */
const GIVEN = /'(GNH\d{3})'(?:\s*:\s*'GNH\d{3}')?,\s*(?:text:\s*)?(?:'([^'\n]+)'|`([^`]+)`)/g;

/** Returns all reasons in the source code. Each inserted value is replaced by the name of a node. */
function templates(): readonly Template[] {
  return globSync('**/*.ts', { cwd: SOURCES }).flatMap((file) => {
    if (file.endsWith('reasons.ts')) return [];
    const source = readFileSync(join(SOURCES, file), 'utf8');
    return [...source.matchAll(GIVEN)].flatMap(([, code = '', plain, template = '']) =>
      isReason(code) ? [{ code, file, text: (plain ?? template).replaceAll(/\$\{[^}]*\}/g, NAME) }] : [],
    );
  });
}

function isReason(code: string): code is ReasonCode {
  return Object.hasOwn(REASONS, code);
}

/** Returns the last sentence. Does not use the code under test to find it. */
function remedyOf(text: string): string {
  return text.trim().split(/\.\s+/).at(-1) ?? '';
}

/** Returns what a pass reports about a blocked node. The remedy depends on the rule that blocks. */
function blockedOne(blocker: OfflineBlocker): readonly Template[] {
  const told: Template[] = [];
  const eventLog: EventLog = {
    entries: () => [{ at: 0, trigger: 'monitor', event: 'blocked', node: NAME, rule: blocker, text: '' }],
    add: () => undefined,
    addOnce: () => undefined,
    report: (code, text) => told.push({ code, text, file: `agent/report.ts (${blocker})` }),
    reasons: () => [],
  };
  const text = `${NAME} is lost, and so on and on, with ${NAME} and all that is known of it, at length`;
  const names = mapNames([{ name: NAME, attributes: {} }], [NAME]);
  reportBlockedNodes(
    [{ about: 'offline', kind: 'blocked', node: NAME, rule: blocker, text }],
    { names, evidence: new Map() },
    eventLog,
    3_600_000,
  );
  assert.equal(told.length, 1, blocker);
  return told;
}

const BLOCKERS = [
  'name',
  'unknown',
  'answers',
  'evidence',
  'fencing',
  'no-quorum',
  'master',
  'pause',
  'pause-unknown',
  'limit',
  'cooldown',
  'candidates',
] as const;

describe('with node names of 20 characters the exit reason keeps the complete remedy', () => {
  const all = [...templates(), ...BLOCKERS.flatMap(blockedOne)];

  test('more than half of the reason codes have a text in the source code', () => {
    assert.ok(new Set(all.map(({ code }) => code)).size > Object.keys(REASONS).length / 2);
  });

  for (const { code, text, file } of all) {
    const remedy = remedyOf(text);
    if (Buffer.byteLength(remedy) > REMEDY_BYTES) continue;
    for (const also of [[], ['GNH204'], ['GNH204', 'GNH205', 'GNH311']]) {
      test(`${code} of ${file}: ${remedy}${also.length === 0 ? '' : `, with ${also.length} more`}`, () => {
        const reason = exitReasonLine({ code, text: addFurtherCodes(text, also) }).slice(
          'ocf-exit-reason:'.length,
        );
        assert.ok(reason.endsWith(remedy), reason);
        assert.ok(Buffer.byteLength(reason) <= MAX_EXIT_REASON_BYTES, reason);
      });
    }
  }
});
