// A client of the lab's guests. It waits for their acknowledgements, and compares them with their disks.

import { closeSync, fstatSync, openSync } from 'node:fs';
import type { Lab } from '../cluster.ts';
import { readDiskCopy, readDisks } from '../disks.ts';
import { readBytes } from '../read-bytes.ts';
import { NotYet } from '../wait.ts';
import { type Report, reportsFile, SECTOR_BYTES } from './records.ts';
import { decideVerdict, type Verdict, type VerdictFacts } from './verdict.ts';

export interface AcknowledgementOptions {
  /** The host that must have written the record. Default: any. */
  readonly on?: string;
  /** The time after which the wait fails. Default: 120 s. */
  readonly timeoutMs?: number;
}

/** Returns a client that sees the guests' reports from now on. A lab may have several clients. */
export function listenToGuests(lab: Lab): GuestClient {
  return new GuestClient(lab, 'now');
}

export class GuestClient {
  readonly #lab: Lab;
  readonly #file: number;
  readonly #fromSeconds: number;
  readonly #reports: Report[] = [];
  #offset: number;

  constructor(lab: Lab, since: 'now' | 'first report') {
    if (!lab.hasRealGuests) throw new Error('this lab has no real guests: open it with `realGuests`');

    this.#lab = lab;
    this.#file = openSync(reportsFile(lab.paths), 'r');
    this.#offset = since === 'now' ? fstatSync(this.#file).size : 0;
    this.#fromSeconds = this.#readReports()[0]?.atSeconds ?? Date.now() / 1000;
  }

  /** Waits for a record that is written and acknowledged after this call. Returns the host that wrote it. */
  async waitUntilHeard(name: string, options: AcknowledgementOptions = {}): Promise<string> {
    const { on, timeoutMs = 120_000 } = options;
    const known = this.#readReports().length;

    const findWriter = (): string | NotYet => {
      const newReports = this.#readReports()
        .slice(known)
        .filter(({ record }) => record.guest === name);
      const heard = new Set(
        newReports.filter(({ kind }) => kind === 'acknowledged').map(({ record }) => record.text),
      );

      const written = newReports.filter((report) => report.kind === 'written');
      const wanted = written.findLast(
        ({ record, copy }) => heard.has(record.text) && copy.host === (on ?? copy.host),
      );

      const writers = [...new Set(written.map(({ copy }) => copy.host))].join(' ');
      return wanted?.copy.host ?? new NotYet(`${heard.size} acknowledgements, written on [${writers}]`);
    };

    return await this.#lab.waitFor(`${name} heard on ${on ?? 'any host'}`, findWriter, timeoutMs);
  }

  /** Compares the reports since the client started with the guests' disks. The guests may keep writing. */
  verdict(): Verdict {
    const { length, ...heard } = this.#listHeard();
    return decideVerdict({ ...heard, disks: readDisks(this.#lab, length) });
  }

  /** Returns the verdict for one DRBD guest, judged by the copy of its disk on the given host. */
  verdictOnCopy(host: string, name: string): Verdict {
    const { length, ...heard } = this.#listHeard();
    const disks = new Map([[name, readDiskCopy(this.#lab, host, name, length) ?? Buffer.alloc(0)]]);
    const reports = heard.reports.filter(({ record }) => record.guest === name);
    return decideVerdict({ ...heard, reports, disks });
  }

  /** Returns the reports so far, and in `length` the number of disk bytes that their records fill. */
  #listHeard(): Omit<VerdictFacts, 'disks'> & { readonly length: number } {
    const untilSeconds = Date.now() / 1000;
    const reports = [...this.#readReports()];
    const sectors = reports.reduce((highest, { record }) => Math.max(highest, record.number + 1), 0);
    return { fromSeconds: this.#fromSeconds, untilSeconds, reports, length: sectors * SECTOR_BYTES };
  }

  close(): void {
    closeSync(this.#file);
  }

  /** Returns all reports. Only new lines are parsed, so that polling stays cheap in a long run. */
  #readReports(): readonly Report[] {
    const bytes = readBytes(
      reportsFile(this.#lab.paths),
      this.#offset,
      fstatSync(this.#file).size - this.#offset,
    );

    const completeLength = bytes.lastIndexOf('\n') + 1;
    this.#offset += completeLength;

    for (const line of bytes.toString('utf8', 0, completeLength).split('\n')) {
      // The first line may have been half written when the client began.
      if (line.startsWith('{"kind"')) this.#reports.push(JSON.parse(line) as Report);
    }
    return this.#reports;
  }
}
