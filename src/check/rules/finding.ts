// The findings of `gnt-ha check`, and how several are joined into one.

import { listSome } from '../../env/format.ts';
import type { Health } from '../../health/rules/health.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { RUN_SETUP } from './advice.ts';
import type { CheckFacts } from './facts.ts';

/**
 * `critical`: the next failure would not be handled. `warning`: it would, but later or not completely. `unknown`: it
 * could not be found out.
 */
export type CheckStatus = Health;

export interface Finding {
  readonly status: CheckStatus;
  readonly text: string;
  /** What to do about it. Empty if all is well. */
  readonly remedy: Remedy;
  /** The remedy as a command, if it can do no harm. `gnt-ha setup` offers it. */
  readonly fix?: readonly [program: string, ...args: string[]];
  /** Findings with the same cause are told once, with the names of their other subjects. */
  readonly cause?: { readonly key: string; readonly subject: string };
  /** It only follows from a line that has failed. */
  readonly isConsequence?: true;
  /** It is about a fence device that is no longer used. The health has a problem of its own for that. */
  readonly isDistrust?: true;
  /** A warning that the health tells, too: one command ends it, and somebody has forgotten that command. */
  readonly isDue?: true;
}

/** The worst first, in the order of Nagios plugins. */
export const PROBLEMS = ['critical', 'warning', 'unknown'] as const;

/** Joins the worst of these findings into one, with the first remedy. Undefined if none is a problem. */
export function findWorst(findings: readonly (Finding | false | undefined)[]): Finding | undefined {
  const all = findings.filter((finding) => typeof finding === 'object');
  const worst = PROBLEMS.find((status) => all.some((finding) => finding.status === status));
  const found = all.filter(({ status }) => status === worst);
  const texts = [...Map.groupBy(found, ({ cause, text }) => cause?.key ?? text).values()].map(
    ([own, ...same]) => {
      const others = new Set(
        same.flatMap(({ cause }) => (cause?.subject === own?.cause?.subject ? [] : (cause?.subject ?? []))),
      );
      return `${own?.text}${others.size === 0 ? '' : `. The same applies to ${listSome([...others])}`}`;
    },
  );
  const [first] = found;
  return first && { ...first, text: listSome(texts, '; ') };
}

export function ok(text: string): Finding {
  return { status: 'ok', text, remedy: [] };
}

export function warning(text: string, remedy: Remedy): Finding {
  return { status: 'warning', text, remedy };
}

/** With such a cluster tag an administrator accepts a weakness that only new hardware can end. */
export const ACCEPT_PREFIX = 'ocf:check:accept:';

/** A warning that a tag can accept. Otherwise it would stand for ever, and hide each new one. */
export function warningUnlessAccepted(
  { snapshot }: Pick<CheckFacts, 'snapshot'>,
  weakness: string,
  text: string,
  remedy: Remedy,
): Finding {
  const tag = ACCEPT_PREFIX + weakness;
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

/** A warning that `gnt-ha setup` clears. */
export function needsSetup(text: string): Finding {
  return { ...warning(text, RUN_SETUP), isDue: true };
}
