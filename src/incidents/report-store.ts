// Stores the fault reports of incidents. They travel to all master candidates with the logbook, because an
// evacuated node is switched off and can no longer be asked.

import * as v from 'valibot';
import type { Env } from '../env/env.ts';
import { INCIDENT_REPORTS_FILE } from '../env/paths.ts';
import { asList, asRecord, parseAs, toAsciiJson } from '../ganeti/json.ts';
import { INCIDENT_ACTIONS } from '../state/incident-tags.ts';
import { type PersistentFile, readPersistentFile, replacePersistentFile } from '../state/state-file.ts';

const KEPT_REPORT = v.object({
  uuid: v.string(),
  script: v.string(),
  action: v.picklist(INCIDENT_ACTIONS),
  original: v.record(v.string(), v.unknown()),
  /** When the report was stored. Of two reports for one incident, the later one is kept. */
  atMs: v.pipe(v.number(), v.finite()),
});

/**
 * The stored fault report of an incident. A report may contain a secret, so it is not put into a tag or a
 * job, which Ganeti's RAPI shows without a login.
 */
export type StoredFaultReport = v.InferOutput<typeof KEPT_REPORT>;

/** The maximum JSON length of all reports. They travel in one environment variable, which holds 128 KiB. */
const MAX_LENGTH = 96_000;

/** Parses a list of reports, and skips those that only a newer version can read. */
function listReports(content: unknown): readonly StoredFaultReport[] {
  return asList(content)
    .map((report) => parseAs(KEPT_REPORT, report))
    .filter((report) => report !== undefined);
}

const FILE: PersistentFile = {
  path: INCIDENT_REPORTS_FILE,
  kind: 'fault-reports',
  rewrite: (content) => ({ reports: listReports(asRecord(content).reports) }),
};

/** Adds reports to this node's file, and returns its content, newest first. Drops the oldest to make room. */
function store(
  { files }: Pick<Env, 'files'>,
  added: readonly StoredFaultReport[],
): readonly StoredFaultReport[] {
  const before = listReports(asRecord(readPersistentFile({ files }, FILE)).reports);
  const newestFirst = [...added, ...before].sort(
    (left, right) => right.atMs - left.atMs || left.uuid.localeCompare(right.uuid),
  );

  const kept: StoredFaultReport[] = [];
  let length = 0;
  for (const report of newestFirst) {
    if (kept.some(({ uuid }) => uuid === report.uuid)) continue;

    length += toAsciiJson(report).length + 1;
    if (length >= MAX_LENGTH) break;
    kept.push(report);
  }

  if (toAsciiJson(kept) !== toAsciiJson(before)) replacePersistentFile({ files }, FILE, { reports: kept });
  return kept;
}

/** A process's copy of this node's fault reports, which writes each change through to the file. */
export class FaultReportStore {
  kept: readonly StoredFaultReport[];
  /** The number of changes since the reports were loaded. */
  changes = 0;
  readonly #env: Pick<Env, 'files'>;

  constructor(env: Pick<Env, 'files'>) {
    this.#env = env;
    this.kept = store(env, []);
  }

  /** Stores the reports that are new or have changed. */
  add(reports: readonly Omit<StoredFaultReport, 'atMs'>[], nowMs: number): void {
    const changed: StoredFaultReport[] = [];
    for (const { uuid, script, action, original } of reports) {
      const old = this.kept.find((report) => report.uuid === uuid);
      if (JSON.stringify(old?.original) === JSON.stringify(original)) continue;

      // Give the report a later timestamp than the one it replaces, even if an earlier master's clock was
      // ahead, because merging keeps the later report.
      const atMs = Math.max(nowMs, (old?.atMs ?? 0) + 1);
      changed.push({ uuid, script, action, original, atMs });
    }

    this.merge(changed);
  }

  /** Adds the reports that another candidate has sent. */
  merge(reports: unknown): void {
    const before = toAsciiJson(this.kept);
    this.kept = store(this.#env, [...this.kept, ...listReports(reports)]);
    if (toAsciiJson(this.kept) !== before) this.changes += 1;
  }
}
