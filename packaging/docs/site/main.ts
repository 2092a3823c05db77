// `npm run docs` builds the documentation site in build/site. `npm run docs -- serve` also serves it on loopback.
// Only the first run needs the network, to install VitePress. The site itself loads nothing from other hosts.

import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const PROJECT = join(import.meta.dirname, '../../..');
const TOOL = join(PROJECT, 'build/site-tool');
const SITE = join(PROJECT, 'build/site');

function run(program: string, ...args: readonly string[]): void {
  const { status, error } = spawnSync(program, args, { cwd: TOOL, stdio: 'inherit' });
  if (error !== undefined) throw error;
  if (status !== 0) process.exit(status ?? 1);
}

function installVitePress(): void {
  const lockfile = readFileSync(join(import.meta.dirname, 'package-lock.json'), 'utf8');
  const stamp = join(TOOL, 'node_modules/.ganeti-ha-setup');
  if (existsSync(stamp) && readFileSync(stamp, 'utf8') === lockfile) return;
  for (const name of ['package.json', 'package-lock.json']) {
    cpSync(join(import.meta.dirname, name), join(TOOL, name));
  }
  run('npm', 'ci', '--no-audit', '--no-fund', '--ignore-scripts', '--prefer-offline', '--loglevel=error');
  writeFileSync(stamp, lockfile);
}

/** Each page becomes a module that imports Vue, so the pages must be copied next to VitePress's node_modules. */
function copySources(): void {
  const sources = { pages: join(PROJECT, 'docs'), '.vitepress': join(import.meta.dirname, 'vitepress') };
  for (const [name, source] of Object.entries(sources)) {
    rmSync(join(TOOL, name), { recursive: true, force: true });
    cpSync(source, join(TOOL, name), { recursive: true });
  }
  renameSync(join(TOOL, 'pages/README.md'), join(TOOL, 'pages/contents.md'));
  cpSync(join(import.meta.dirname, 'home.md'), join(TOOL, 'pages/index.md'));
}

const action = process.argv.slice(2).join(' ');
if (action !== '' && action !== 'serve') {
  console.error('usage: npm run docs [-- serve]');
  process.exit(2);
}
installVitePress();
copySources();
run(join(TOOL, 'node_modules/.bin/vitepress'), 'build', '--outDir', SITE);
// `vitepress preview` cannot be restricted to loopback.
if (action === 'serve') {
  run(join(TOOL, 'node_modules/.bin/vite'), 'preview', '--host', '127.0.0.1', '--outDir', SITE);
} else {
  console.log('The site is in build/site. To read it, run: npm run docs -- serve');
}
