// The type in which every part of ganeti-ha reports a problem.

import type { ReasonCode } from './codes.ts';
import { REMEDIES } from './remedies.ts';

/**
 * Something that is wrong. No code reads its texts: it tests the code and the subject.
 * Without a subject the problem is about the whole cluster, or about the node whose agent has found it.
 */
export interface Problem {
  readonly code: ReasonCode;
  /** One line on what is wrong. */
  readonly text: string;
  /** One line on what to do, with the safe remedy first. Read it with `remedyOf`, which knows the code's default. */
  readonly remedy?: string | undefined;
  /** Ganeti's name of the node that it is about. */
  readonly node?: string | undefined;
  /** The instances that it is about. The text may name only the first. */
  readonly instances?: readonly string[] | undefined;
  /** The job that it is about. */
  readonly job?: number | undefined;
  /** Any other subject, such as a tag, a receiver of notifications, or a line of `gnt-ha check`. */
  readonly topic?: string | undefined;
  /** Since when its finder has found it, in milliseconds since the epoch. Missing if it follows from one snapshot. */
  readonly sinceMs?: number | undefined;
  /** Its text and its remedy quote no person and no script, so they may be shown without a login. */
  readonly isPublic?: true;
  /** A simulation file has caused it. */
  readonly isSimulated?: true | undefined;
}

/** Returns one line on what to do about the problem. */
export function remedyOf({ code, remedy, node, instances, job, isSimulated }: Omit<Problem, 'text'>): string {
  if (isSimulated === true) return remedy ?? REMEDIES.GNH009;
  const subjects: Record<string, unknown> = { NODE: node, INSTANCE: instances?.[0], JOB: job };
  return remedy ?? REMEDIES[code].replaceAll(/NODE|INSTANCE|JOB/g, (word) => String(subjects[word] ?? word));
}

/** Returns what is wrong and what to do, on one line. */
export function describeProblem(problem: Problem): string {
  return `${problem.text.trim().replace(/\.?$/, '.')} ${remedyOf(problem)}`.replace(/\s+/g, ' ').trim();
}

/** The same after the code, for logs and errors. A simulated failure starts with `SIMULATED`. */
export function formatProblem(problem: Problem): string {
  const { code, isSimulated } = problem;
  const line = describeProblem(problem);
  return isSimulated === true ? `SIMULATED ${code} ${line.replace(/^SIMULATED\s*/, '')}` : `${code} ${line}`;
}
