// Tests what the bundled code contains, and what a monitor and a stop load of it.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { build, type Metafile } from 'esbuild';
import { BINARY_INPUTS } from '../../packaging/binary/inputs.ts';

const PROJECT = join(import.meta.dirname, '../..');
/** Key: agent. Value: first part of the name of its monitor file in src/ocf-actions. */
const AGENTS = { 'ganeti-master': 'master', 'ganeti-master-promotable': 'promotable', 'ganeti-node': 'node' };

/** Returns all files that are evaluated together with this one. Files behind an `import()` are not. */
function evaluatedWith({ inputs }: Metafile, start: string): Set<string> {
  const reached = new Set<string>();
  const open = [start];
  for (let file = open.pop(); file !== undefined; file = open.pop()) {
    if (reached.has(file)) continue;
    reached.add(file);
    const imports = inputs[file]?.imports ?? [];
    open.push(...imports.filter(({ kind }) => kind !== 'dynamic-import').map(({ path }) => path));
  }
  return reached;
}

describe('the bundled code', async () => {
  const { metafile } = await build({
    entryPoints: [join(PROJECT, 'agents/main.ts')],
    absWorkingDir: PROJECT,
    bundle: true,
    platform: 'node',
    metafile: true,
    write: false,
    logLevel: 'silent',
  });

  it('holds nothing of test/, such as the simulator', () => {
    const ours = Object.keys(metafile.inputs).filter((path) => !path.includes('node_modules/'));
    assert.ok(ours.includes('agents/main.ts'), 'the paths are relative to the project');
    assert.deepEqual(
      ours.filter((path) => path.startsWith('test/')),
      [],
    );
  });

  it('is made only of files whose change causes a new build', () => {
    const isWatched = (path: string): boolean =>
      BINARY_INPUTS.some((input) => `${path}/`.startsWith(`${input}/`));
    assert.deepEqual(
      Object.keys(metafile.inputs).filter((path) => !path.includes('node_modules/') && !isWatched(path)),
      [],
    );
  });

  const assertLight = (entry: string): void => {
    assert.ok(metafile.inputs[entry], `${entry} is not in the bundle`);
    const evaluated = [...evaluatedWith(metafile, entry)];
    const heavy = evaluated.filter((path) =>
      /node_modules|^node:(tls|http|https|http2|net|dgram|dns)$/.test(path),
    );
    assert.deepEqual(heavy, [], `${entry} evaluates them`);
  };

  for (const [agent, folder] of Object.entries(AGENTS)) {
    it(`loads no npm package and no network module of Node at the start of a ${agent} monitor`, () => {
      for (const entry of ['agents/main.ts', `agents/${agent}.ts`, `src/ocf-actions/${folder}-monitor.ts`]) {
        assertLight(entry);
      }
    });
  }

  // Pacemaker fences a node whose stop takes too long.
  for (const entry of ['src/ocf-actions/node.ts', 'src/ocf-actions/master-stop.ts']) {
    it(`loads no npm package and no network module of Node for a stop, in ${entry}`, () =>
      assertLight(entry));
  }
});
