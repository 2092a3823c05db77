// Tests how an exit reason is formatted, and shortened for Pacemaker.

import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import fc from 'fast-check';
import { reportBlockedNodes } from '../../../src/nodes/report.ts';
import type { OfflineBlocker } from '../../../src/nodes/rules/offline.ts';
import { REASONS, type ReasonCode } from '../../../src/ocf/reasons.ts';
import {
  addFurtherCodes,
  exitReasonLine,
  formatReason,
  MAX_EXIT_REASON_BYTES,
} from '../../../src/ocf/result.ts';
import type { EventLog } from '../../../src/state/event-log.ts';

const PREFIX = 'ocf-exit-reason:';

test('an exit reason is one line that starts with its code', () => {
  assert.equal(
    exitReasonLine({ code: 'GNH108', text: 'The role was moved.\n  Let Pacemaker\tfollow. ' }),
    'ocf-exit-reason:GNH108 The role was moved. Let Pacemaker follow.',
  );
});

test('only the reason of a simulation starts with SIMULATED, whatever the text of another one says', () => {
  const simulated = { code: 'GNH009', isSimulated: true } as const;
  assert.equal(formatReason({ ...simulated, text: 'SIMULATED by a file.' }), 'SIMULATED GNH009 by a file.');
  assert.equal(formatReason({ ...simulated, text: 'No (SIMULATED).' }), 'SIMULATED GNH009 No (SIMULATED).');
  assert.equal(
    formatReason({ code: 'GNH405', text: 'ocf:repair:SIMULATED:x' }),
    'GNH405 ocf:repair:SIMULATED:x',
  );
});

test('a long reason keeps its code and its last sentence, the remedy', () => {
  const text = `${'What happened, at length, '.repeat(10)}was bad; nothing was done. Run: gnt-cluster redist-conf`;
  const line = exitReasonLine({ code: 'GNH006', text });
  assert.match(line, /^ocf-exit-reason:GNH006 What happened.*\.\.\. Run: gnt-cluster redist-conf$/);
});

test('a remedy with two parts is kept complete', () => {
  const text = `${'At length '.repeat(20)}. It heals by itself; else run on h2: gnt-cluster redist-conf`;
  const line = exitReasonLine({ code: 'GNH109', text });
  assert.ok(line.endsWith('... It heals by itself; else run on h2: gnt-cluster redist-conf'), line);
});

test('further codes are inserted before the remedy, so that they are not copied with the command', () => {
  assert.equal(addFurtherCodes('It is bad. Run: crm_mon -1', []), 'It is bad. Run: crm_mon -1');
  assert.equal(
    addFurtherCodes('It is bad. Run: crm_mon -1', ['GNH204', 'GNH330']),
    'It is bad (also: GNH204, GNH330). Run: crm_mon -1',
  );
  assert.equal(addFurtherCodes('Run: crm_mon -1', ['GNH204']), '(also: GNH204) Run: crm_mon -1');
});

test('further codes are shown only when there is room for them and the remedy', () => {
  const reported = (remedy: string): string =>
    exitReasonLine({
      code: 'GNH303',
      text: addFurtherCodes(`${'It is bad '.repeat(20)}. ${remedy}`, ['GNH204']),
    });
  assert.match(
    reported('Run: crm_mon -1'),
    /^ocf-exit-reason:GNH303 It is bad .*\.\.\. \(also: GNH204\)\. Run: crm_mon -1$/,
  );
  const long = `Run: gnt-node ${'x'.repeat(76)}`;
  assert.ok(reported(long).endsWith(`... ${long}`), reported(long));
});

test('an exit reason is always one line and never longer than the limit of Pacemaker', () => {
  const words = fc.oneof(
    fc.string({ unit: 'binary' }),
    fc.lorem(),
    fc.constantFrom('SIMULATED', '. ', '; ', '\n', PREFIX, 'ü€𝄞'),
  );
  fc.assert(
    fc.property(fc.array(words, { maxLength: 30 }), (parts) => {
      const line = exitReasonLine({ code: 'GNH011', text: parts.join(' ') });
      assert.ok(line.startsWith(PREFIX));
      assert.ok(!/[\n\r]/.test(line));
      const reason = line.slice(PREFIX.length);
      assert.ok(Buffer.byteLength(reason) <= MAX_EXIT_REASON_BYTES, `${Buffer.byteLength(reason)} bytes`);
      assert.match(reason, /^(SIMULATED )?GNH011/);
    }),
    { numRuns: 500 },
  );
});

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
  const reported: Template[] = [];
  const eventLog: EventLog = {
    entries: () => [{ at: 0, trigger: 'monitor', event: 'blocked', node: NAME, rule: blocker, text: '' }],
    add: () => undefined,
    addOnce: () => undefined,
    report: ({ code, text }) => reported.push({ code, text, file: `nodes/report.ts (${blocker})` }),
    reasons: () => [],
  };
  const text = `${NAME} is lost, and so on and on, with ${NAME} and all that is known of it, at length`;
  reportBlockedNodes(
    [{ about: 'offline', kind: 'blocked', node: NAME, rule: blocker, text }],
    { states: [], evidence: new Map(), answer: { kind: 'unavailable', message: '' } },
    eventLog,
    3_600_000,
  );
  assert.equal(reported.length, 1, blocker);
  return reported;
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

  test('for each text, alone and with further codes', () => {
    for (const { code, text, file } of all) {
      const remedy = remedyOf(text);
      if (Buffer.byteLength(remedy) > REMEDY_BYTES) continue;
      for (const also of [[], ['GNH204'], ['GNH204', 'GNH205', 'GNH311']]) {
        const reason = exitReasonLine({ code, text: addFurtherCodes(text, also) }).slice(PREFIX.length);
        assert.ok(reason.endsWith(remedy), `${file}: ${reason}`);
        assert.ok(Buffer.byteLength(reason) <= MAX_EXIT_REASON_BYTES, `${file}: ${reason}`);
      }
    }
  });
});
