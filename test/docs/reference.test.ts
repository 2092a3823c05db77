// Tests that the reference, and the pages on operation and on the simulator, agree with the code.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Env } from '../../src/env/env.ts';
import * as paths from '../../src/env/paths.ts';
import { OOB_NFT_TABLE } from '../../src/fencing/oob-program.ts';
import { handleHttpRequest, serveReasonCodesPage } from '../../src/monitoring/http.ts';
import { HTTP_PATHS } from '../../src/monitoring/http-paths.ts';
import { FENCED_NODES_NFT_TABLE } from '../../src/nodes/firewall.ts';
import { ExitCode } from '../../src/ocf/result.ts';
import { filesOf } from '../runner/files.ts';
import { findScenario } from '../scenarios/files.ts';
import { CLUSTER_SCHEMA, parseCluster } from '../simulator/scenario/cluster.ts';
import { runScenario } from '../simulator/scenario/scenario.ts';
import { readScenarioFile } from '../simulator/scenario/scenario-file.ts';
import { VERBS } from '../simulator/scenario/verbs.ts';
import { viewOf } from '../src/monitoring/views.ts';
import { NOW_MS } from '../src/repair/small-cluster.ts';
import { readText } from './project.ts';

const REFERENCE = readText('docs/reference/agents.md');

/** Returns the names in the first column of the table below a heading, without backquotes. */
function firstColumn(page: string, heading: string): readonly string[] {
  const section = page.split(`\n## ${heading}\n`)[1]?.split(/\n## /)[0] ?? '';
  const rows = [...section.matchAll(/^\| (.*?) \|/gm)].map(([, cell = '']) => cell);
  return rows.slice(2).flatMap((cell) => cell.split(', ').map((name) => name.replaceAll('`', '')));
}

describe('docs/reference/agents.md', () => {
  it('lists every exit code', () => {
    assert.deepEqual(
      firstColumn(REFERENCE, 'Exit codes')
        .map(Number)
        .sort((a, b) => a - b),
      Object.values(ExitCode).sort((a, b) => a - b),
    );
  });
});

describe('docs/reference/http.md', () => {
  const page = readText('docs/reference/http.md');

  it('lists exactly the paths that the daemon serves, with the content type of each answer', () => {
    assert.deepEqual(firstColumn(page, 'Paths').toSorted(), HTTP_PATHS.toSorted());

    const noFiles = { read: (_path: string) => ({ kind: 'missing' }) } as Env['files'];
    for (const path of HTTP_PATHS) {
      const { type } =
        path === '/why' ? serveReasonCodesPage(noFiles) : handleHttpRequest(path, viewOf(), NOW_MS);
      assert.ok(page.includes(`| \`${path}\` | ${type.split(';')[0]} |`), path);
    }
  });

  it('lists exactly the fields of an incident', () => {
    const [incident] = JSON.parse(handleHttpRequest('/1/status', viewOf(), NOW_MS).body);
    assert.deepEqual(firstColumn(page, 'Incidents'), Object.keys(incident));
  });

  it('lists exactly the error statuses in the source', () => {
    const source = filesOf('src/{env,monitoring}/http*.ts', 'agents/ganeti-maintd.ts').map(readText).join('');
    const statuses = source.match(/(?<=status: |encodeText\()[45]\d\d/g);
    assert.deepEqual(new Set(firstColumn(page, 'Errors')), new Set(statuses));
  });
});

it('docs/reference/metrics.md names each label that the daemon serves', () => {
  const rows = readText('docs/reference/metrics.md').split('\n');
  const samples = [...handleHttpRequest('/metrics', viewOf(), NOW_MS).body.matchAll(/^(\w+)\{(.*)\}/gm)];
  assert.ok(samples.length > 0);

  for (const [, name, labels = ''] of samples) {
    const row = rows.find((line) => line.startsWith(`| \`${name}\` |`));
    for (const [label] of labels.matchAll(/\w+(?==")/g)) {
      assert.ok(row?.includes(`\`${label}\``), `${name}: ${label}`);
    }
  }
});

it('the simulation file in the README and in the guide is the one that a scenario tries', () => {
  const { source } = readScenarioFile(
    findScenario('a-failed-monitor-of-the-node-agent-restarts-only-that-resource'),
  );
  const [, name] = /simulate h3 (\S+)/.exec(source) ?? assert.fail();
  for (const page of ['README.md', 'docs/how-to/agents.md']) {
    assert.ok(readText(page).includes(`\ntouch ${paths.SIMULATED_FAULTS_DIR}/${name}\n`), page);
  }
});

/** The paths in /etc that the code names, but never changes. */
const ONLY_READ =
  /^\/etc\/(ceph|cron(tab|\.\w+)$|default$|fstab|ganeti\/scripts|init\.d|ld\.so|modules|nsswitch|passwd|services|systemd\/system)/;

describe('docs/reference/files.md', () => {
  it('names each path in /etc that the code or the package changes, or its directory', () => {
    const listed = readText('docs/reference/files.md').match(/(?<=`)\/etc\/[^`]+/g) ?? [];
    const source = filesOf('src/**/*.ts', 'packaging/deb/contents.ts').map(readText).join('');
    const used = [...source.matchAll(/\betc\/[\w./-]*\w/g)].map(([path]) => `/${path}`);

    const isListed = (path: string): boolean => listed.some((known) => `${path}/`.startsWith(`${known}/`));
    assert.deepEqual(
      used.filter((path) => !isListed(path) && !ONLY_READ.test(path)),
      [],
    );
  });

  it('names every file of ganeti-ha and its nftables table', () => {
    const page = readText('docs/reference/files.md');
    const isGanetis = (path: string) =>
      path === paths.GANETI_DATA_DIR || path.startsWith(paths.GANETI_RUN_DIR);
    // One constant of the module is not a path, but the content of a file.
    for (const path of Object.values(paths).filter((value) => value.startsWith('/') && !isGanetis(value))) {
      assert.ok(page.includes(`\`${path}\``), path);
    }
    assert.ok(page.includes(`\`${FENCED_NODES_NFT_TABLE}\``));
    assert.ok(page.includes(`\`${OOB_NFT_TABLE}\``));
  });

  it('names each nftables table in the source, and the removal of the package deletes it', () => {
    const tables = filesOf('src/**/*.ts').flatMap((file) => readText(file).match(/inet ganeti_ha\w*/g) ?? []);
    assert.ok(tables.includes(FENCED_NODES_NFT_TABLE));
    for (const table of tables) {
      assert.ok(readText('docs/reference/files.md').includes(`\`${table}\``), table);
      assert.ok(readText('packaging/deb/postrm').includes(`nft delete table ${table} `), table);
    }
  });
});

const PAGE = readText('test/simulator/README.md');
const [, CLUSTER = '', COMMANDS = ''] = PAGE.split(/^## (?:The cluster|Commands) of a scenario$/m);
const SHOWN = findScenario('a-failed-monitor-of-the-node-agent-restarts-only-that-resource');

/** Formats a text like a code block of the page. */
function indented(text: string): string {
  return text
    .trim()
    .split('\n')
    .map((line) => (line === '' ? '' : `    ${line}`))
    .join('\n');
}

describe('the commands in test/simulator/README.md', () => {
  it('lists every command with its arguments and its effect, in the order of the code', () => {
    const rows = COMMANDS.split('\n').filter((line) => line.startsWith('| `'));
    const verbs = Object.entries(VERBS).map(([name, { usage, description }]) => {
      const cells = [`\`${name} ${usage}\``, description].map((cell) => cell.replaceAll('|', '\\|'));
      return `| ${cells.join(' | ')} |`;
    });
    assert.match(rows[0] ?? '', /^\| `end` \|/);
    assert.deepEqual(rows.slice(1), verbs);
  });
});

describe('the cluster in test/simulator/README.md', () => {
  const rows = [...CLUSTER.matchAll(/^\| `(\w+)` \| (.*?) ?\| /gm)].map(([, field = '', fallback = '']) => ({
    field,
    fallback,
  }));

  it('has every field of the section cluster', () => {
    assert.deepEqual(
      rows.map(({ field }) => field),
      Object.keys(CLUSTER_SCHEMA.entries),
    );
  });

  it('has the same defaults as the code', () => {
    const cluster: Readonly<Record<string, unknown>> = { ...parseCluster('{"hosts":2}', 'cluster.json') };
    const literal = rows.flatMap(({ field, fallback }) => {
      const [, json] = /^`(.*?)`/.exec(fallback) ?? [];
      return json === undefined ? [] : [[field, JSON.parse(json)]];
    });
    assert.ok(literal.length > 10);
    assert.deepEqual(
      literal,
      literal.map(([field]) => [field, cluster[field]]),
    );
  });
});

it('test/simulator/README.md shows a real scenario, and what the simulator prints for it', async () => {
  const { source, scenario } = readScenarioFile(SHOWN);
  assert.ok(PAGE.includes(indented(source)));
  assert.ok(PAGE.includes(indented((await runScenario(scenario)).text)));
});
