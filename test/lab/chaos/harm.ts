// What must not happen without faults: a node loses its power, or a guest is away and nobody asked for that.

import { MAX_PAUSE_SECONDS } from '../drills/guest-drills.ts';
import type { Absence, GuestVerdict, Verdict } from '../guests/verdict.ts';
import type { LabEvent } from '../timeline.ts';

/** A time in which somebody has asked for the absence of a guest. The leaves of one guest do not overlap. */
export interface Leave {
  readonly guest: string;
  /** `unreachable`: its network is away, but it must run on. */
  readonly kind: 'stopped' | 'unreachable';
  readonly fromSeconds: number;
  readonly untilSeconds: number;
}

/** Returns a sentence for each harm since the verdict's beginning. */
export function listHarm(
  verdict: Verdict,
  events: readonly LabEvent[],
  leaves: readonly Leave[],
): readonly string[] {
  const at = (seconds: number): string => `at ${(seconds - verdict.fromSeconds).toFixed(0)} s`;
  const ofNodes = events
    .filter(({ t, event }) => event === 'power-off' && t >= verdict.fromSeconds)
    .map(({ t, host }) => `${host} lost its power ${at(t)}`);
  const ofGuests = [...verdict.guests].flatMap(([name, guest]) => {
    const own = leaves.filter((leave) => leave.guest === name);
    const absences = guest.absences.filter(
      (absence) => countUnaskedSeconds(absence, own) > MAX_PAUSE_SECONDS,
    );
    return [
      ...absences.map(
        ({ fromSeconds, seconds }) => `${name} was away for ${seconds.toFixed(0)} s ${at(fromSeconds)}`,
      ),
      ...listUnaskedBoots(guest, own).map((seconds) => `${name} was restarted ${at(seconds)}`),
    ];
  });
  return [...ofNodes, ...ofGuests];
}

function countUnaskedSeconds({ fromSeconds, seconds }: Absence, leaves: readonly Leave[]): number {
  const overlapOf = (leave: Leave): number =>
    Math.min(leave.untilSeconds, fromSeconds + seconds) - Math.max(leave.fromSeconds, fromSeconds);
  return leaves.reduce((rest, leave) => rest - Math.max(0, overlapOf(leave)), seconds);
}

/** Returns their times. A live migration keeps the boot. */
function listUnaskedBoots({ runs }: GuestVerdict, leaves: readonly Leave[]): readonly number[] {
  const stops = leaves.filter(({ kind }) => kind === 'stopped');
  return runs
    .filter(({ boot }, index) => index > 0 && boot !== runs[index - 1]?.boot)
    .map(({ fromSeconds }) => fromSeconds)
    .filter((seconds) => !stops.some((stop) => stop.fromSeconds <= seconds && seconds <= stop.untilSeconds));
}
