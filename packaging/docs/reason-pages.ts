// The heading and the summary of each reason's page, from the tables of codes and remedies.

import { isReasonCode, REASON_CODE_DEFINITIONS } from '../../src/problems/reasons.ts';
import { DEFAULT_REMEDIES } from '../../src/problems/remedies.ts';
import { formatRemedy } from '../../src/problems/remedy.ts';

/** `read` returns the page as it is now. All before its first section is replaced. */
export function reasonPages(
  read: (path: string) => string | undefined,
): readonly { path: string; text: string }[] {
  return Object.keys(REASON_CODE_DEFINITIONS)
    .filter(isReasonCode)
    .map((code) => {
      const path = `docs/reference/reasons/${code}.md`;
      const { title, severity } = REASON_CODE_DEFINITIONS[code];
      const sections = /^## .*/ms.exec(read(path) ?? '')?.[0] ?? '';
      return {
        path,
        text: `# ${code}: ${title}\n\nSeverity: ${severity}. ${formatRemedy(DEFAULT_REMEDIES[code])}\n\n${sections}`,
      };
    });
}
