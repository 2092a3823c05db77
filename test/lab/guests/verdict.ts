// The one checker for guests: records lost, two writers, and absences as a client sees them. It is a pure
// function.

import { type Report, SECTOR_BYTES } from './records.ts';

/** The input of `decideVerdict`. All times are in seconds since the epoch. */
export interface VerdictFacts {
  readonly fromSeconds: number;
  readonly untilSeconds: number;
  /** The guests' reports, oldest first. */
  readonly reports: readonly Report[];
  /** The start of each guest's disk. It must be read after the last report. */
  readonly disks: ReadonlyMap<string, Buffer>;
}

export interface Verdict {
  readonly fromSeconds: number;
  /** The verdict for each guest, sorted by name. */
  readonly guests: ReadonlyMap<string, GuestVerdict>;
}

export interface GuestVerdict {
  /** The number of records acknowledged to the client. */
  readonly acknowledged: number;
  /** The number of acknowledged records that are not on the disk. */
  readonly lost: number;
  /** Seconds in which a copy wrote although another copy had written since its own last record. */
  readonly twoWritersSeconds: number;
  readonly absences: readonly Absence[];
  /** The guest's runs, in the order of their first records. */
  readonly runs: readonly Run[];
}

export interface Absence {
  /** When the client heard the guest last. */
  readonly fromSeconds: number;
  readonly seconds: number;
  /** Whether the guest has answered again. */
  readonly hasEnded: boolean;
}

/** What one QEMU process has written. Two runs with the same `boot` are a live migration. */
interface Run {
  readonly host: string;
  readonly boot: string;
  readonly firstRecord: number;
  readonly lastRecord: number;
  readonly fromSeconds: number;
  readonly untilSeconds: number;
}

type Written = Extract<Report, { kind: 'written' }>;

/**
 * The gap above which a guest counts as absent. It sends four records a second, but may pause for a second
 * under load.
 */
const MIN_ABSENCE_SECONDS = 2;

/** Computes each guest's lost records, time with two writers, and absences. */
export function decideVerdict(facts: VerdictFacts): Verdict {
  const { fromSeconds, reports, disks } = facts;
  const names = new Set([...disks.keys(), ...reports.map(({ record }) => record.guest)]);
  const guests = new Map([...names].sort().map((name) => [name, decideGuest(name, facts)]));
  return { fromSeconds, guests };
}

function decideGuest(name: string, facts: VerdictFacts): GuestVerdict {
  const reports = facts.reports.filter(({ record }) => record.guest === name);
  const acknowledged = reports.filter((report) => report.kind === 'acknowledged');
  const written = reports.filter((report) => report.kind === 'written');
  const disk = facts.disks.get(name) ?? Buffer.alloc(0);
  const runs = findRuns(written);

  return {
    acknowledged: acknowledged.length,
    lost: acknowledged.filter((report) => !isStored(report, disk)).length,
    twoWritersSeconds: countTwoWritersSeconds(written, runs),
    absences: findAbsences(acknowledged, facts),
    runs: [...runs.values()],
  };
}

function isStored({ record }: Report, disk: Buffer): boolean {
  const start = record.number * SECTOR_BYTES;
  return disk.toString('latin1', start, start + record.text.length) === record.text;
}

/**
 * Identifies a run by its process and boot ID. A reboot from inside keeps the process but starts a new run.
 */
function runKey({ copy, record }: Written): string {
  return `${copy.id} ${record.boot}`;
}

function findRuns(written: readonly Written[]): ReadonlyMap<string, Run> {
  const runs = new Map<string, Run>();
  for (const report of written) {
    const { copy, record, atSeconds } = report;
    const start = { host: copy.host, boot: record.boot, firstRecord: record.number, fromSeconds: atSeconds };
    const soFar = runs.get(runKey(report)) ?? start;
    runs.set(runKey(report), { ...soFar, lastRecord: record.number, untilSeconds: atSeconds });
  }
  return runs;
}

/**
 * Counts the seconds in which an earlier copy wrote again. After a failover or migration, the old copy must
 * never write.
 */
function countTwoWritersSeconds(written: readonly Written[], runs: ReadonlyMap<string, Run>): number {
  const seconds = new Set<number>();
  const begun: string[] = [];
  let lastWriter: string | undefined;

  for (const report of written) {
    const writer = runKey(report);
    if (!begun.includes(writer)) {
      begun.push(writer);
    } else if (writer !== lastWriter) {
      const laterWriters = begun.slice(begun.indexOf(writer) + 1);
      const successors = laterWriters.map((key) => runs.get(key)).filter((run) => run !== undefined);
      if (isOnlyReportedLate(report, successors)) continue;
      seconds.add(Math.floor(report.atSeconds));
    }
    lastWriter = writer;
  }

  return seconds.size;
}

/**
 * Whether a record precedes the first records of all later copies. Two consoles may be read in the wrong
 * order.
 */
function isOnlyReportedLate({ record }: Written, successors: readonly Run[]): boolean {
  return successors.length > 0 && successors.every(({ firstRecord }) => firstRecord > record.number);
}

function findAbsences(acknowledged: readonly Report[], facts: VerdictFacts): readonly Absence[] {
  const times = acknowledged.map(({ atSeconds }) => atSeconds);
  const gaps = [facts.fromSeconds, ...times].map((fromSeconds, index) => ({
    fromSeconds,
    seconds: (times[index] ?? facts.untilSeconds) - fromSeconds,
    hasEnded: index < times.length,
  }));
  return gaps.filter(({ seconds }) => seconds > MIN_ABSENCE_SECONDS);
}

/**
 * Whether no record was lost and no guest had two writers. A verdict without records proves nothing, and
 * fails.
 */
export function isNothingLost(verdict: Verdict): boolean {
  const { acknowledged, lost, twoWritersSeconds } = totalsOf(verdict);
  return acknowledged > 0 && lost === 0 && twoWritersSeconds === 0;
}

export function assertNothingLost(verdict: Verdict): void {
  if (!isNothingLost(verdict)) {
    throw new Error(`the guests' records are not safe:\n${formatVerdict(verdict)}`);
  }
}

function totalsOf(verdict: Verdict): Pick<GuestVerdict, 'acknowledged' | 'lost' | 'twoWritersSeconds'> {
  const sum = (field: 'acknowledged' | 'lost' | 'twoWritersSeconds') =>
    [...verdict.guests.values()].reduce((total, guest) => total + guest[field], 0);
  return {
    acknowledged: sum('acknowledged'),
    lost: sum('lost'),
    twoWritersSeconds: sum('twoWritersSeconds'),
  };
}

/**
 * Formats one line per guest, followed by the totals. A guest with lost records or two writers also gets one
 * line per run.
 */
export function formatVerdict(verdict: Verdict): string {
  const lines = [...verdict.guests].flatMap(([name, guest]) => {
    const hosts = guest.runs.map(({ host }) => host).join(', ') || 'no host';
    const line = `${name} ran on ${hosts} and was ${formatAbsences(guest.absences)}`;
    if (guest.lost === 0 && guest.twoWritersSeconds === 0) return [line];

    const runs = guest.runs.map((run) => formatRun(run, verdict.fromSeconds));
    return [`${line}: ${formatCounts(guest)}`, ...runs];
  });

  return [...lines, formatCounts(totalsOf(verdict))].join('\n');
}

function formatAbsences(absences: readonly Absence[]): string {
  const lengths = absences.map(
    ({ seconds, hasEnded }) => `${seconds.toFixed(1)} s${hasEnded ? '' : ' so far'}`,
  );
  return lengths.length === 0 ? 'never away' : `away for ${lengths.join(', ')}`;
}

function formatCounts({ acknowledged, lost, twoWritersSeconds }: ReturnType<typeof totalsOf>): string {
  const writers = twoWritersSeconds === 0 ? 'never two writers' : `two writers for ${twoWritersSeconds} s`;
  return `${acknowledged} records acknowledged, ${lost} lost, ${writers}`;
}

function formatRun(run: Run, zeroSeconds: number): string {
  const [from, until] = [run.fromSeconds, run.untilSeconds].map((time) => (time - zeroSeconds).toFixed(1));
  return `  ${run.host}, boot ${run.boot}: records ${run.firstRecord} to ${run.lastRecord}, from ${from} s to ${until} s`;
}
