// The generated files that are kept in git, and which of them are outdated.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { AGENTS } from '../../ocf-metadata/agents.ts';
import { formatMetadataXml } from '../../src/ocf/metadata.ts';
import { DASHBOARD_FILE, dashboardJson } from './dashboard.ts';
import { BENCHMARKS_PAGE, drawFailoverChart, FAILOVER_CHART_FILE } from './failover-chart.ts';
import { reasonPages } from './reason-pages.ts';
import { agentsPage } from './reference/agents.ts';
import { checksPage } from './reference/checks.ts';
import { commandsPage } from './reference/commands.ts';
import { filesPage } from './reference/files.ts';
import { interfacesPage } from './reference/ganeti-interfaces.ts';
import { httpPage } from './reference/http.ts';
import { metricsPage } from './reference/metrics.ts';
import { permissionsPage } from './reference/permissions.ts';
import { reasonCodesPage } from './reference/reason-codes.ts';
import { repairPage } from './reference/repair-decisions.ts';
import { settingsPage } from './settings/page.ts';
import { tagsPage } from './tags/page.ts';

const PROJECT = join(import.meta.dirname, '../..');

/** Follows the title of each generated page. */
const MARK =
  '<!-- Written by npm run generate. Edit the generator in packaging/docs/ instead of this page. -->';

const REFERENCE_PAGES = {
  agents: agentsPage,
  checks: checksPage,
  commands: commandsPage,
  files: filesPage,
  'ganeti-interfaces': interfacesPage,
  http: httpPage,
  metrics: metricsPage,
  permissions: permissionsPage,
  'reason-codes': reasonCodesPage,
  'repair-decisions': repairPage,
  settings: settingsPage,
  tags: tagsPage,
};

/** A generated file that is kept in git. `path` is relative to the project. */
export interface GeneratedFile {
  readonly path: string;
  readonly text: string;
}

/**
 * Returns the files that `npm run generate` writes: the agents' metadata, the reference, the dashboard and a chart.
 * The XML files are for readers and for validation. An agent does not read them, because a package upgrade may replace
 * files while the agent runs.
 */
export function generatedFiles(): GeneratedFile[] {
  const metadata = AGENTS.map((agent) => ({
    path: `ocf-metadata/${agent.name}.xml`,
    text: formatMetadataXml(agent),
  }));
  return [
    ...metadata,
    ...reasonPages(current),
    ...Object.entries(REFERENCE_PAGES).map(([name, render]) => ({
      path: `docs/reference/${name}.md`,
      text: render().replace('\n', `\n\n${MARK}\n`),
    })),
    { path: DASHBOARD_FILE, text: dashboardJson() },
    { path: FAILOVER_CHART_FILE, text: drawFailoverChart(current(BENCHMARKS_PAGE) ?? '') },
  ];
}

/** Returns the generated files that are missing or outdated. */
export function staleFiles(): GeneratedFile[] {
  return generatedFiles().filter(({ path, text }) => current(path) !== text);
}

export function current(path: string): string | undefined {
  try {
    return readFileSync(join(PROJECT, path), 'utf8');
  } catch {
    return undefined;
  }
}
