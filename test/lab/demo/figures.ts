// What the demo measures, and the table that it prints. docs/explanation/benchmarks.md shows it, too.

import type { OfflineTimes } from '../timeline.ts';

export interface Output {
  /** One line of progress. */
  readonly step: (line: string) => void;
  /** What a command has printed. */
  readonly quote: (text: string) => void;
}

/** The steps after one power cut, in seconds since the epoch. */
export interface FailureTimes extends OfflineTimes {
  readonly killed: number;
  /** The hypervisors have started the last of the host's instances. */
  readonly started: number;
  /** A client has heard the last of those on shared storage again. */
  readonly heard: number;
  /** The same for those on DRBD. Undefined if the host had none. */
  readonly heardOnDrbd?: number | undefined;
}

export interface Failures {
  readonly plain: FailureTimes;
  readonly master: FailureTimes;
}

export interface Interval {
  readonly title: string;
  readonly from: 'killed' | 'detected' | 'fenced';
  readonly to: 'detected' | 'fenced' | 'masterUp' | 'offline' | 'started' | 'heard' | 'heardOnDrbd';
}

export const INTERVALS: readonly Interval[] = [
  { title: 'power cut -> noticed by corosync', from: 'killed', to: 'detected' },
  { title: 'noticed -> fencing confirmed', from: 'detected', to: 'fenced' },
  { title: 'fencing confirmed -> new master up', from: 'fenced', to: 'masterUp' },
  { title: 'fencing confirmed -> marked offline', from: 'fenced', to: 'offline' },
  { title: 'fencing confirmed -> instances started', from: 'fenced', to: 'started' },
  { title: 'power cut -> guest on shared storage answers', from: 'killed', to: 'heard' },
  { title: 'power cut -> guest on DRBD answers', from: 'killed', to: 'heardOnDrbd' },
];

/** Undefined if a step did not happen: the death of a plain node brings no new master. */
export function secondsOf(times: FailureTimes, { from, to }: Interval): number | undefined {
  const fromSeconds = times[from];
  const toSeconds = times[to];
  return fromSeconds === undefined || toSeconds === undefined ? undefined : toSeconds - fromSeconds;
}

export function formatTimes({ plain, master }: Failures): string {
  const row = (title: string, cells: readonly string[]): string =>
    title.padEnd(45) + cells.map((cell) => cell.padStart(12)).join('');
  const rows = INTERVALS.map((interval) =>
    row(
      interval.title,
      [plain, master].map((times) => secondsOf(times, interval)?.toFixed(1) ?? '-'),
    ),
  );
  return [row('seconds', ['plain node', 'master']), ...rows].join('\n');
}
