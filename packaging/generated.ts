// The generated files that are kept in git, and which of them are outdated.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { AGENTS } from '../ocf-metadata/agents.ts';
import { metadataXml } from '../src/ocf/metadata.ts';
import { DASHBOARD_FILE, dashboardJson } from './dashboard.ts';
import { MONITORING_PAGE, monitoringPage } from './metrics-table.ts';
import { permissionsPage } from './permissions-page.ts';
import { reasonPages } from './reason-pages.ts';
import { repairPage } from './repair-page.ts';
import { settingsPage } from './settings/page.ts';
import { tagsPage } from './tags/page.ts';

const PROJECT = join(import.meta.dirname, '..');

/** A generated file that is kept in git. `path` is relative to the project. */
export interface GeneratedFile {
  readonly path: string;
  readonly text: string;
}

/**
 * Returns the files that `npm run generate` writes: the agents' metadata, the pages on repairs, permissions and tags, and the metrics.
 * The XML files are for readers and for validation. An agent does not read them, because a package upgrade may replace
 * files while the agent runs.
 */
export function generatedFiles(): GeneratedFile[] {
  const metadata = AGENTS.map((agent) => ({
    path: `ocf-metadata/${agent.name}.xml`,
    text: metadataXml(agent),
  }));
  return [
    ...metadata,
    ...reasonPages(current),
    { path: 'docs/repair-decisions.md', text: repairPage() },
    { path: 'docs/permissions.md', text: permissionsPage() },
    { path: 'docs/settings.md', text: settingsPage() },
    { path: 'docs/tags.md', text: tagsPage() },
    { path: DASHBOARD_FILE, text: dashboardJson() },
    { path: MONITORING_PAGE, text: monitoringPage() },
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
