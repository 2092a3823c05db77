// The histories that cannot end well. docs/explanation/limits.md has the same list.

import type { Finding } from './findings.ts';

export interface Limit {
  /** The words in bold that begin its item in the documentation. */
  readonly title: string;
  /** A history that must still run into this limit. */
  readonly example: { readonly cluster: string; readonly history: string };
  /** The failures that this limit explains, in a history to which it applies. */
  readonly explains: RegExp;
  applies(finding: Finding): boolean;
}

export const LIMITS: readonly Limit[] = [];

/** Returns the limit that explains all failures of a history, if there is one. */
export function findLimit(finding: Finding): Limit | undefined {
  return LIMITS.find(
    (limit) => limit.applies(finding) && finding.failures.every((failure) => limit.explains.test(failure)),
  );
}
