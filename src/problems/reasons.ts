// Looks up what a reason code means. The tables are in `meanings/`.

import type { ReasonCode } from './codes.ts';
import { AGENT_REASON_CODE_DEFINITIONS } from './meanings/agents.ts';
import type {
  ProblemReportingSource,
  ReasonCodeCategory,
  ReasonCodeDefinition,
  Severity,
} from './meanings/meaning.ts';
import { NODE_REASON_CODE_DEFINITIONS } from './meanings/nodes.ts';
import { REPAIR_REASON_CODE_DEFINITIONS } from './meanings/repairs.ts';

/**
 * The meaning of every reason code. A meaning must never change, because administrators' alerts rely on it.
 * Each code also has a page, `docs/reference/reasons/CODE.md`, which a test compares with this table.
 */
export const REASON_CODE_DEFINITIONS: Readonly<Record<ReasonCode, ReasonCodeDefinition>> = {
  ...AGENT_REASON_CODE_DEFINITIONS,
  ...NODE_REASON_CODE_DEFINITIONS,
  ...REPAIR_REASON_CODE_DEFINITIONS,
};

/** Whether the text is a reason code that this version knows. */
export function isReasonCode(text: string): text is ReasonCode {
  return Object.hasOwn(REASON_CODE_DEFINITIONS, text);
}

/**
 * Returns a test for whether a problem's reason code has any of the given categories, reporting sources or
 * severities. For example, `('critical', 'planned')` matches critical problems and planned work.
 */
export function createReasonCodeFilter(
  ...wanted: readonly (ReasonCodeCategory | ProblemReportingSource | Severity)[]
): (problem: { readonly code: ReasonCode }) => boolean {
  return ({ code }) => {
    const meaning = REASON_CODE_DEFINITIONS[code];
    const properties = [meaning.severity, meaning.origin, ...(meaning.is ?? [])];

    return properties.some((property) => wanted.includes(property));
  };
}
