// The demo's screen: its steps, and what it is waiting for between them.

import { clearLine, cursorTo } from 'node:readline';
import type { Log } from '../../runner/log.ts';

/** Shows the subject of a planned wait for as long as `work` is pending, and returns the result of `work`. */
export type Wait<Name extends string> = <T>(name: Name, work: Promise<T>) => Promise<T>;

export interface DemoOutput {
  /** Prints one line of progress. */
  readonly step: (line: string) => void;
  /** Prints the output of a command, indented. */
  readonly quote: (text: string) => void;
  /**
   * Announces all waits of the demo, which together make up the progress bar.
   *
   * @param subjects For each wait, the words that follow "waiting for".
   */
  readonly planWaits: <Name extends string>(subjects: Readonly<Record<Name, string>>) => Wait<Name>;
}

/** What the demo is waiting for, and how many of its planned waits have ended. */
export interface Progress {
  readonly pending: readonly string[];
  readonly ended: number;
  readonly planned: number;
}

const BAR_WIDTH = 14;

/** Without a terminal, the demo names its pending waits after this long without any other output. */
const MAX_SILENCE_SECONDS = 30;

function describeWaits({ pending }: Progress): string {
  return `waiting for ${pending.join('; ')}`;
}

/** Formats the progress bar. It leaves the last column free, because a line that wraps cannot be redrawn. */
export function formatProgressBar(progress: Progress, columns: number): string {
  const filled = Math.floor((BAR_WIDTH * progress.ended) / progress.planned);
  const line = `[${'#'.repeat(filled).padEnd(BAR_WIDTH, '.')}] ${describeWaits(progress)}`;

  return line.length < columns ? line : `${line.slice(0, Math.max(0, columns - 4))}...`;
}

/**
 * Prints the demo's steps. A terminal shows a progress bar below them while the demo waits, and any other
 * output gets an occasional line in its place.
 */
export class DemoScreen implements DemoOutput {
  /** The most recent step, which a report of a failure names. */
  lastStep = 'the start';

  readonly #log: Pick<Log, 'print'>;
  readonly #terminal: NodeJS.WriteStream | undefined;
  readonly #pending = new Set<string>();
  #planned = 0;
  #ended = 0;
  #silentSeconds = 0;

  constructor(log: Pick<Log, 'print'>, terminal: NodeJS.WriteStream | undefined) {
    this.#log = log;
    this.#terminal = terminal;
    setInterval(() => this.#tick(), 1_000).unref();
  }

  readonly step = (line: string): void => {
    this.lastStep = line;
    this.print(withTime(line));
  };

  readonly quote = (text: string): void => {
    this.print(text.trimEnd().replaceAll(/^/gm, ' '.repeat(13)));
  };

  planWaits<Name extends string>(subjects: Readonly<Record<Name, string>>): Wait<Name> {
    this.#planned += Object.keys(subjects).length;

    return async (name, work) => {
      this.#pending.add(subjects[name]);
      this.#redrawBar();
      try {
        return await work;
      } finally {
        this.#pending.delete(subjects[name]);
        this.#ended += 1;
        this.#redrawBar();
      }
    };
  }

  /** Prints whole lines above the progress bar. */
  print(text: string): void {
    this.#eraseBar();
    this.#log.print(text);
    this.#silentSeconds = 0;
    this.#redrawBar();
  }

  /** Removes the progress bar for good. After a failure, work that ran in parallel may still be pending. */
  endWaits(): void {
    this.#pending.clear();
    this.#eraseBar();
  }

  get #progress(): Progress {
    return { pending: [...this.#pending], ended: this.#ended, planned: this.#planned };
  }

  #tick(): void {
    this.#silentSeconds += 1;
    this.#redrawBar();

    const isSilentForLong = this.#terminal === undefined && this.#silentSeconds >= MAX_SILENCE_SECONDS;
    if (isSilentForLong && this.#pending.size > 0) {
      this.print(withTime(describeWaits(this.#progress)));
    }
  }

  #eraseBar(): void {
    if (this.#terminal === undefined) return;

    cursorTo(this.#terminal, 0);
    clearLine(this.#terminal, 1);
  }

  #redrawBar(): void {
    this.#eraseBar();
    if (this.#terminal === undefined || this.#pending.size === 0) return;

    // A terminal without a size, such as a serial console, has zero columns.
    const columns = this.#terminal.columns || 80;
    const time = withTime('');
    this.#terminal.write(time + formatProgressBar(this.#progress, columns - time.length));
  }
}

/** Prefixes a line with the seconds since the start of the demo. */
function withTime(line: string): string {
  return `${(performance.now() / 1000).toFixed(1).padStart(7)} s  ${line}`;
}
