// Generates the table of metrics in docs/monitoring.md.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { METRICS } from '../src/monitoring/metrics.ts';

export const MONITORING_PAGE = 'docs/monitoring.md';

const [BEGIN, END] = ['<!-- Generated from the code by `npm run generate`. -->\n', '<!-- end -->'];

/** Returns the page with a new table. The rest of it is written by hand. */
export function monitoringPage(): string {
  const page = readFileSync(join(import.meta.dirname, '..', MONITORING_PAGE), 'utf8');
  const [before, rest] = page.split(BEGIN);
  const after = rest?.split(END)[1];
  if (after === undefined) throw new Error(`${MONITORING_PAGE} has no place for the table of metrics`);
  const rows = METRICS.map(({ name, labels = [], help, knownBy }) => {
    const shown = labels.map((label) => `\`${label}\``).join(', ');
    return `| \`${name}\` | ${shown} | ${help} | ${knownBy} |\n`;
  });
  const head = '| metric | labels | meaning | known by |\n| --- | --- | --- | --- |\n';
  return `${before}${BEGIN}\n${head}${rows.join('')}\n${END}${after}`;
}
