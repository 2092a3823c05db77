// The findings of `gnt-ha check`, and how several are joined into one.

import { formatTruncatedList } from '../../env/format.ts';
import type { Health } from '../../health/rules/health.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { RUN_SETUP } from './advice.ts';
import type { CheckFacts } from './facts.ts';

/**
 * The status of a check.
 *
 * - `critical`: the next failure would not be handled.
 * - `warning`: the next failure would be handled late or incompletely.
 * - `unknown`: a fact that the check needs is missing.
 */
export type CheckStatus = Health;

/** The result of one check. */
export interface Finding {
  readonly status: CheckStatus;
  readonly text: string;
  /** What an administrator should do. The remedy is empty if the status is `ok`. */
  readonly remedy: Remedy;
  /** A harmless command that solves the problem, which `gnt-ha setup` offers to run. */
  readonly fix?: readonly [program: string, ...args: string[]];
  /**
   * The cause, and the node or device concerned. Findings with the same key are shown once, with all
   * subjects.
   */
  readonly cause?: { readonly key: string; readonly subject: string };
  /** Whether the finding is only a consequence of another failed check. */
  readonly isConsequence?: true;
  /**
   * Whether the finding concerns a distrusted fence device, which the health assessment reports separately.
   */
  readonly isDistrust?: true;
  /** Whether this warning is also a health problem, because a single forgotten command would clear it. */
  readonly isDue?: true;
}

/** The statuses other than `ok`, the worst first, as Nagios plugins rank them. */
export const PROBLEM_STATUSES = ['critical', 'warning', 'unknown'] as const;

/**
 * Merges the findings that have the worst status into one, with the first remedy. Returns undefined if all
 * are ok.
 */
export function mergeWorstFindings(findings: readonly (Finding | false | undefined)[]): Finding | undefined {
  const all = findings.filter((finding) => typeof finding === 'object');
  const worst = PROBLEM_STATUSES.find((status) => all.some((finding) => finding.status === status));
  const found = all.filter(({ status }) => status === worst);
  const [first] = found;
  if (first === undefined) return undefined;

  const groups = Map.groupBy(found, ({ cause, text }) => cause?.key ?? text);
  const texts = [...groups.values()].map(describeGroup);
  return { ...first, text: formatTruncatedList(texts, '; ') };
}

/** Returns the text of the first finding with a common cause, followed by the subjects of the others. */
function describeGroup([first, ...rest]: readonly Finding[]): string {
  const subjects = rest.map(({ cause }) => cause?.subject).filter((subject) => subject !== undefined);
  const others = new Set(subjects.filter((subject) => subject !== first?.cause?.subject));

  const text = first?.text ?? '';
  return others.size === 0 ? text : `${text}. The same applies to ${formatTruncatedList([...others])}`;
}

export function ok(text: string): Finding {
  return { status: 'ok', text, remedy: [] };
}

export function warning(text: string, remedy: Remedy): Finding {
  return { status: 'warning', text, remedy };
}

/**
 * The prefix of the cluster tags with which an administrator accepts a weakness, such as missing hardware.
 */
export const ACCEPT_TAG_PREFIX = 'ocf:check:accept:';

/**
 * Returns a warning, or `ok` if a cluster tag accepts the weakness. A permanent warning would hide new ones.
 */
export function warningUnlessAccepted(
  { snapshot }: Pick<CheckFacts, 'snapshot'>,
  weakness: string,
  text: string,
  remedy: Remedy,
): Finding {
  const tag = ACCEPT_TAG_PREFIX + weakness;
  return snapshot.ssconf.clusterTags.includes(tag)
    ? ok(`${text} (accepted)`)
    : warning(text, [...remedy, ...advise('To accept it', `gnt-ha setup --set accept+=${weakness}`)]);
}

export function critical(text: string, remedy: Remedy): Finding {
  return { status: 'critical', text, remedy };
}

export function unknown(text: string, remedy: Remedy): Finding {
  return { status: 'unknown', text, remedy };
}

/** Returns a warning that running `gnt-ha setup` clears. */
export function warnSetupNeeded(text: string): Finding {
  return { ...warning(text, RUN_SETUP), isDue: true };
}
