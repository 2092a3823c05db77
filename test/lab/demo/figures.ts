// What the demo measures, and the table that it prints.

import type { OfflineTimes } from '../timeline.ts';

/** The time of each step after a power cut, in seconds since the epoch. */
export interface FailureTimes extends OfflineTimes {
  readonly killed: number;
  /** When the last of the host's instances was started elsewhere. */
  readonly started: number;
  /** When the last guest on shared storage answered its client again, or undefined if the host had none. */
  readonly heard?: number | undefined;
  /** When the guest on DRBD answered its client again, or undefined if the host had none. */
  readonly heardOnDrbd?: number | undefined;
}

/** The times of the demo's two failures: an ordinary node and the master. */
export interface DemoTimes {
  readonly plain: FailureTimes;
  readonly master: FailureTimes;
}

/** What a demo on a real cluster has seen. */
export interface DemoResult extends DemoTimes {
  /** The output of `gnt-ha report` after the last failure. */
  readonly report: string;
}

interface Interval {
  readonly title: string;
  readonly from: 'killed' | 'detected' | 'fenced';
  readonly to: 'detected' | 'fenced' | 'masterUp' | 'offline' | 'started' | 'heard' | 'heardOnDrbd';
}

const INTERVALS: readonly Interval[] = [
  { title: 'power cut -> noticed by corosync', from: 'killed', to: 'detected' },
  { title: 'noticed -> fencing confirmed', from: 'detected', to: 'fenced' },
  { title: 'fencing confirmed -> new master up', from: 'fenced', to: 'masterUp' },
  { title: 'fencing confirmed -> marked offline', from: 'fenced', to: 'offline' },
  { title: 'fencing confirmed -> instances started', from: 'fenced', to: 'started' },
  { title: 'power cut -> guest on shared storage answers', from: 'killed', to: 'heard' },
  { title: 'power cut -> guest on DRBD answers', from: 'killed', to: 'heardOnDrbd' },
];

/**
 * Returns the length of an interval, or undefined if one of its steps did not happen. For example, no new
 * master starts when an ordinary node dies.
 */
function measureInterval(times: FailureTimes, { from, to }: Interval): number | undefined {
  const fromSeconds = times[from];
  const toSeconds = times[to];
  return fromSeconds === undefined || toSeconds === undefined ? undefined : toSeconds - fromSeconds;
}

export function formatTimes({ plain, master }: DemoTimes): string {
  const row = (title: string, cells: readonly string[]): string =>
    title.padEnd(45) + cells.map((cell) => cell.padStart(12)).join('');

  const rows = INTERVALS.map((interval) =>
    row(
      interval.title,
      [plain, master].map((times) => measureInterval(times, interval)?.toFixed(1) ?? '-'),
    ),
  );
  return [row('seconds', ['plain node', 'master']), ...rows].join('\n');
}
