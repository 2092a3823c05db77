// The type in which every part of ganeti-ha reports a problem.

import { Reason, type ReasonCode } from './codes.ts';
import { REMEDIES } from './remedies.ts';
import { formatRemedy, formatWithRemedy, mapRemedy, type Remedy } from './remedy.ts';

/**
 * Something that is wrong. No code reads its texts: it tests the code and the subject.
 * Without a subject the problem is about the whole cluster, or about the node whose agent has found it.
 */
export interface Problem {
  readonly code: ReasonCode;
  /** One line on what is wrong. */
  readonly text: string;
  /** One line on what to do, with the safe remedy first. Read it with `remedyOf`, which knows the code's default. */
  readonly remedy?: Remedy | undefined;
  /** A key for what has caused the problem. Problems with the same code and cause are shown as one. */
  readonly cause?: string | undefined;
  /** The codes of other problems that the same monitor has found. Pacemaker shows only one problem. */
  readonly furtherCodes?: readonly ReasonCode[];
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

/** Returns the problem's own remedy, or else the default of its code with the subjects filled in. */
export function remedyOf({ code, remedy, node, instances, job, isSimulated }: Omit<Problem, 'text'>): Remedy {
  if (remedy !== undefined) return remedy;
  if (isSimulated === true) return REMEDIES[Reason.simulated];

  return fillPlaceholders(REMEDIES[code], { NODE: node, INSTANCE: instances?.[0], JOB: job });
}

/** Replaces the placeholders NODE, INSTANCE and JOB in a remedy. A placeholder without a value stays. */
export function fillPlaceholders(
  remedy: Remedy,
  values: Readonly<Record<string, string | number | undefined>>,
): Remedy {
  return mapRemedy(remedy, (text) =>
    text.replaceAll(/NODE|INSTANCE|JOB/g, (word) => String(values[word] ?? word)),
  );
}

/** Formats a problem for the terminal, without its code. Each command of the remedy has a line of its own. */
export function describeProblem(problem: Problem): string {
  return formatWithRemedy(toOneLine(problem.text), remedyOf(problem));
}

/** Formats a problem as one line for a log: the code, what is wrong, and what to do. */
export function formatProblem(problem: Problem): string {
  const { code, text, isSimulated, furtherCodes = [] } = problem;
  const label = isSimulated === true ? `SIMULATED ${code}` : code;
  const clause = text.trim().replace(/\.$/, '');

  return toOneLine(
    `${label} ${clause}${formatFurtherCodes(furtherCodes)}. ${formatRemedy(remedyOf(problem))}`,
  );
}

/** Returns a suffix such as ` (also: GNH204, GNH312)`, or an empty string if there are no codes. */
export function formatFurtherCodes(codes: readonly ReasonCode[]): string {
  return codes.length === 0 ? '' : ` (also: ${codes.join(', ')})`;
}

function toOneLine(text: string): string {
  return text.replace(/\s+/g, ' ').trim();
}
