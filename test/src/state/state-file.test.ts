// No file that a newer version has written is destroyed.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { saveMemory } from '../../../src/drbd/memory.ts';
import type { Env } from '../../../src/env/env.ts';
import * as paths from '../../../src/env/paths.ts';
import { FaultReportStore } from '../../../src/incidents/report-store.ts';
import { deleteDrainRecord, writeDrainRecord } from '../../../src/master/queue-drain.ts';
import { LocalLogbook, removeLogbook } from '../../../src/report/logbook.ts';
import { readEntriesSince } from '../../../src/state/event-log.ts';
import { describeLogEntry } from '../../../src/state/event-texts.ts';
import { readUnexpiredProblemFiles } from '../../../src/state/problems.ts';
import { clearConfigOutdated, markConfigOutdated } from '../../../src/state/run-state.ts';
import { backUpAndReadSetupRecord, type SetupRecord } from '../../../src/state/setup-record.ts';
import { writeShunEntries } from '../../../src/state/shunned-nodes.ts';
import { type Disk, makeDisk } from '../../simulator/world/disk.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { failureOf, messageOf } from '../report/records.ts';

const machine = scopedMachine();

interface Writer {
  /** Each number gives another content. */
  readonly write: (env: Env, number: number) => unknown;
  readonly remove?: (env: Env) => void;
}

const WRITERS: Readonly<Record<string, Writer>> = {
  [paths.FAILURE_LOGBOOK_FILE]: {
    write: (env, serial) =>
      new LocalLogbook(env).replace({
        failures: [failureOf({ serial })],
        crashes: [],
        messages: [messageOf('x', { event: 'restarted' })],
      }),
    remove: removeLogbook,
  },
  [paths.INCIDENT_REPORTS_FILE]: {
    write: (env, number) =>
      new FaultReportStore(env).add(
        [{ uuid: `${number}`, script: 'raid', action: 'evacuate', original: {} }],
        env.clock.now(),
      ),
  },
  [paths.SHUNNED_NODES_FILE]: {
    write: (env, serial) =>
      writeShunEntries(env, [{ node: 'b', addresses: ['192.0.2.2'], state: 'free', serial }]),
  },
  [paths.QUEUE_DRAINED_FILE]: {
    write: (env, number) => writeDrainRecord(env, { why: 'switchover', leaving: number === 1 }),
    remove: deleteDrainRecord,
  },
  // Setup asks each node for its report, and then copies the new record there.
  [paths.LAST_APPLIED_SETUP_FILE]: {
    write: (env, timeMs) => {
      backUpAndReadSetupRecord(env);
      const copies = { [paths.SETUP_YAML_FILE]: { source: paths.SETUP_YAML_FILE, hash: 'a' } };
      const record: SetupRecord = { cluster: 'gnt', timeMs, copies, optionNames: [], tags: [] };
      env.files.write(paths.LAST_APPLIED_SETUP_FILE, JSON.stringify(record));
    },
  },
  [paths.DRBD_STATE_FILE]: {
    write: (env, number) => saveMemory(env, { volume: number }),
  },
  [paths.OWN_NODE_MARKED_OFFLINE_FILE]: { write: markConfigOutdated, remove: clearConfigOutdated },
};

/** Lines are only added to the logs. The record of a repair command is never replaced. The probe holds nothing. */
const NEVER_REPLACED: readonly string[] = [
  paths.EVENT_LOG_FILE,
  paths.ROTATED_EVENT_LOG_FILE,
  paths.REHEARSAL_LOG_FILE,
  paths.NODE_REPAIRS_DIR,
];

/** What a newer version may make of a file. */
const CHANGES: Readonly<Record<string, (text: string) => string>> = {
  'a new field': (text) => text.replace('{', '{"moon":1,'),
  'a new field in its last entry': (text) => text.replace(/\{(?=")(?!.*\{")/, '{"moon":"full",'),
  'a new kind of entry': (text) =>
    text.replace(
      /"(?:restarted|evacuate|free|switchover|all)"|(?<="timeMs":|"volume":|^\{"format":\d,"serial":)\d+/,
      '"moonrise"',
    ),
  'a higher format number': (text) => JSON.stringify({ ...JSON.parse(text), format: 99 }),
  'another format': () => 'moon: full\n',
};

function newHost(): Env & { readonly files: Disk } {
  return { ...machine.env, files: makeDisk(() => 0) };
}

function textOf({ files }: Env, path: string): string | undefined {
  const read = files.read(path);
  return read.kind === 'ok' ? read.value : undefined;
}

function listCopies(env: Env): readonly (string | undefined)[] {
  const names = env.files.list(paths.OWN_STATE_DIR).filter((name) => name.includes('.kept-'));
  return names.map((name) => textOf(env, `${paths.OWN_STATE_DIR}/${name}`));
}

it('each file below /var/lib is tested here, or is never replaced', () => {
  const lasting = Object.values(paths).filter((path) => String(path).startsWith(`${paths.OWN_STATE_DIR}/`));
  assert.deepEqual(lasting.sort(), [...Object.keys(WRITERS), ...NEVER_REPLACED].sort());
});

for (const [path, { write, remove }] of Object.entries(WRITERS)) {
  describe(path, () => {
    it('is replaced without a copy if this version has written it', () => {
      const env = newHost();
      for (const number of [1, 2, 3]) write(env, number);
      remove?.(env);
      assert.deepEqual(listCopies(env), []);
    });

    for (const [what, change] of Object.entries(CHANGES)) {
      it(`is kept in one copy if it has ${what}, and this version goes on`, () => {
        for (const act of [(env: Env) => write(env, 2), ...(remove ? [remove] : [])]) {
          const env = newHost();
          write(env, 1);
          const newer = change(textOf(env, path) ?? assert.fail('not written'));
          env.files.put(path, newer);
          act(env);
          assert.notEqual(textOf(env, path), newer);
          write(env, 3);
          assert.deepEqual(listCopies(env), [newer]);
        }
      });
    }

    it('does not replace an earlier copy', () => {
      const env = newHost();
      for (const text of ['first', 'second']) {
        env.files.put(path, text);
        write(env, 1);
      }
      assert.deepEqual(listCopies(env), ['first', 'second']);
    });

    if (remove !== undefined) {
      it('is not removed if a full disk has no room for its copy', () => {
        const env = newHost();
        env.files.put(path, 'moon');
        env.files.fault = 'full';
        remove(env);
        assert.equal(textOf(env, path), 'moon');
      });
    }
  });
}

it('a problem with the code of a newer version counts as not known', () => {
  const env = newHost();
  for (const code of ['GNH201', 'GNH999']) {
    const publication = { source: code, untilMs: 1e15, problems: [{ code, text: '' }] };
    env.files.put(`${paths.REPORTED_PROBLEMS_DIR}/${code}.json`, JSON.stringify(publication));
  }
  assert.deepEqual(
    readUnexpiredProblemFiles(env).map(({ source }) => source),
    ['GNH201'],
  );
});

it('an event of a kind that only a newer version knows is printed as it was logged', () => {
  const env = newHost();
  env.files.put(paths.EVENT_LOG_FILE, '{"at":1,"trigger":"maintd","event":"newer","jobs":[68]}\n');
  assert.deepEqual(readEntriesSince(env, 0).map(describeLogEntry), [
    '{"at":1,"trigger":"maintd","event":"newer","jobs":[68]}',
  ]);
});
