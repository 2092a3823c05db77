// Generates docs/reference/reason-codes.md, the index of the pages in reasons/.

import { REASON_CODE_DEFINITIONS } from '../../../src/problems/reasons.ts';
import { page, table } from './markdown.ts';

/** In the order of the first digit of a code. */
const GROUPS = [
  'General errors',
  'Master role',
  'Node role',
  'Node failures, pauses and cluster health',
  'Instances, repairs and hardware faults',
];

export function reasonCodesPage(): string {
  const reasons = Object.entries(REASON_CODE_DEFINITIONS).sort(([a], [b]) => a.localeCompare(b));
  const rowsOf = (digit: number) =>
    reasons
      .filter(([code]) => code.startsWith(`GNH${digit}`))
      .map(([code, { title, severity }]) => [`[${code}](reasons/${code}.md)`, severity, title]);
  return page(
    '# Reason codes',
    'Every problem that ganeti-ha reports has a code. The page for each code explains what happened, what was not done and what to do. `gnt-ha why CODE` prints the same text on any node.',
    'A code is **critical** if an instance is down or its data is in danger, if a recovery is stuck, or if no failure would be handled. All other codes are **warnings**.',
    ...GROUPS.flatMap((title, digit) => [
      `## ${title}`,
      table(['code', 'severity', 'problem'], rowsOf(digit)),
    ]),
  );
}
