// Proves that the checker finds lost records, two writers and absences, and that it finds none in a good history.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseRecord, type Report, SECTOR_BYTES } from './records.ts';
import {
  assertNothingLost,
  decideVerdict,
  formatVerdict,
  type GuestVerdict,
  type Verdict,
} from './verdict.ts';

/** A QEMU process that writes four records a second. */
interface Writing {
  readonly host: string;
  readonly fromSeconds: number;
  readonly records: readonly [first: number, last: number];
  /** Default: the name of the host. */
  readonly process?: string;
  /** Default: the name of the process. */
  readonly boot?: string;
  /** No client hears it. */
  readonly isCutOff?: boolean;
}

function reportsOf(writing: Writing): readonly Report[] {
  const { host, fromSeconds, records, process = host, boot = process, isCutOff = false } = writing;
  const [first, last] = records;
  return Array.from({ length: last - first + 1 }).flatMap((_, index) => {
    const atSeconds = fromSeconds + index / 4;
    const record = parseRecord(`record shop ${boot} ${Math.round(atSeconds * 100)} ${first + index};`);
    assert.ok(record !== undefined);
    const written: Report = { kind: 'written', atSeconds, record, copy: { id: process, host } };
    return isCutOff ? [written] : [written, { kind: 'acknowledged', atSeconds, record }];
  });
}

/** The disk gets each record in the order of time. `damage` may change it afterwards. */
function verdictOf(
  untilSeconds: number,
  writings: readonly Writing[],
  damage = (disk: Buffer) => disk,
): Verdict {
  const reports = writings.flatMap(reportsOf).sort((left, right) => left.atSeconds - right.atSeconds);
  const disk = Buffer.alloc(200 * SECTOR_BYTES);
  for (const { record } of reports) {
    disk.write(record.text.padEnd(SECTOR_BYTES, '\0'), record.number * SECTOR_BYTES);
  }
  return decideVerdict({ fromSeconds: 0, untilSeconds, reports, disks: new Map([['shop', damage(disk)]]) });
}

function shopOf(verdict: Verdict): GuestVerdict {
  const shop = verdict.guests.get('shop');
  assert.ok(shop !== undefined);
  return shop;
}

/** Its last record is at 9.75 s. */
const FIRST_TEN_SECONDS: Writing = { host: 'h3', fromSeconds: 0, records: [0, 39] };

test('a failover loses nothing, and the client sees one absence', () => {
  const verdict = verdictOf(40, [FIRST_TEN_SECONDS, { host: 'h2', fromSeconds: 30.25, records: [40, 79] }]);
  assertNothingLost(verdict);
  assert.deepEqual(shopOf(verdict).absences, [{ fromSeconds: 9.75, seconds: 20.5, hasEnded: true }]);
  assert.equal(
    formatVerdict(verdict),
    'shop ran on h3, h2 and was away for 20.5 s\n80 records acknowledged, 0 lost, never two writers',
  );
});

test('a live migration there and back is one boot in three runs, without an absence', () => {
  const verdict = verdictOf(31, [
    FIRST_TEN_SECONDS,
    { host: 'h2', boot: 'h3', fromSeconds: 10.5, records: [40, 79] },
    { host: 'h3', process: 'second', boot: 'h3', fromSeconds: 21, records: [80, 119] },
  ]);
  assertNothingLost(verdict);
  const { runs, absences } = shopOf(verdict);
  assert.deepEqual(
    runs.map(({ host, boot, firstRecord, lastRecord }) => `${host} ${boot} ${firstRecord}-${lastRecord}`),
    ['h3 h3 0-39', 'h2 h3 40-79', 'h3 h3 80-119'],
  );
  assert.deepEqual(absences, []);
});

test('a copy that wakes with old memory overwrites acknowledged records', () => {
  const verdict = verdictOf(23, [
    FIRST_TEN_SECONDS,
    { host: 'h2', boot: 'h3', fromSeconds: 10, records: [40, 79] },
    { host: 'h3', fromSeconds: 20, records: [40, 51] },
  ]);
  assert.partialDeepStrictEqual(shopOf(verdict), { acknowledged: 92, lost: 12, twoWritersSeconds: 1 });
  assert.throws(() => assertNothingLost(verdict), /h2, boot h3: records 40 to 79, from 10.0 s to 19.8 s/);
});

test('an isolated copy that goes on writing is a second writer, even if no record is lost', () => {
  const verdict = verdictOf(20, [
    FIRST_TEN_SECONDS,
    { host: 'h3', isCutOff: true, fromSeconds: 10, records: [40, 79] },
    { host: 'h2', fromSeconds: 15.1, records: [60, 79] },
  ]);
  assert.partialDeepStrictEqual(shopOf(verdict), { acknowledged: 60, lost: 0, twoWritersSeconds: 5 });
  assert.throws(() => assertNothingLost(verdict), /0 lost, two writers for 5 s/);
});

test('a frozen copy that writes one record after two later copies is a second writer', () => {
  const verdict = verdictOf(30, [
    FIRST_TEN_SECONDS,
    { host: 'h2', fromSeconds: 11, records: [40, 59] },
    { host: 'h1', fromSeconds: 17, records: [60, 79] },
    { host: 'h3', isCutOff: true, fromSeconds: 29, records: [40, 40] },
  ]);
  assert.partialDeepStrictEqual(shopOf(verdict), { lost: 1, twoWritersSeconds: 1 });
});

test("a source's last record that is reported after the target's first is no second writer", () => {
  const verdict = verdictOf(20, [
    FIRST_TEN_SECONDS,
    { host: 'h2', boot: 'h3', fromSeconds: 10.25, records: [41, 79] },
    { host: 'h3', fromSeconds: 10.3, records: [40, 40] },
  ]);
  assertNothingLost(verdict);
});

test('a guest that was only frozen is one writer that was away', () => {
  const verdict = verdictOf(70, [FIRST_TEN_SECONDS, { host: 'h3', fromSeconds: 60, records: [40, 79] }]);
  assertNothingLost(verdict);
  assert.deepEqual(shopOf(verdict).absences, [{ fromSeconds: 9.75, seconds: 50.25, hasEnded: true }]);
});

test('an isolated guest is away for the client, although it writes', () => {
  const verdict = verdictOf(20, [
    FIRST_TEN_SECONDS,
    { host: 'h3', isCutOff: true, fromSeconds: 10, records: [40, 79] },
  ]);
  assert.deepEqual(shopOf(verdict).absences, [{ fromSeconds: 9.75, seconds: 10.25, hasEnded: false }]);
  assert.match(formatVerdict(verdict), /away for 10.3 s so far/);
});

test('a blank sector is a lost record, and so is each record beyond the end of the disk', () => {
  const blankOne = (disk: Buffer) => disk.fill(0, 7 * SECTOR_BYTES, 8 * SECTOR_BYTES);
  const blanked = verdictOf(10, [FIRST_TEN_SECONDS], blankOne);
  assert.throws(() => assertNothingLost(blanked), /40 records acknowledged, 1 lost, never two writers/);
  const shortened = verdictOf(10, [FIRST_TEN_SECONDS], (disk) => disk.subarray(0, 30 * SECTOR_BYTES));
  assert.equal(shopOf(shortened).lost, 10);
});

test('a guest that was never heard is away all the time, and proves nothing', () => {
  const verdict = verdictOf(10, []);
  assert.deepEqual(shopOf(verdict).absences, [{ fromSeconds: 0, seconds: 10, hasEnded: false }]);
  assert.throws(() => assertNothingLost(verdict), /0 records acknowledged/);
});

test('a line that a power cut has split is no record', () => {
  assert.equal(parseRecord('record shop 12c36b60 9a304abc2 123;')?.number, 123);
  assert.equal(parseRecord('record shop 12c36b60 9a304abc2 12'), undefined);
});
