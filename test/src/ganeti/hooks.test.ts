// Which hooks count as missing on a host, and that the command of setup restores them.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { HOOKS_DIR, SHIPPED_HOOKS_DIR } from '../../../src/env/paths.ts';
import { listMissingHooks } from '../../../src/ganeti/hooks.ts';
import { planMissingHookSymlinks } from '../../../src/setup/rules/hook-links.ts';
import { facts } from '../setup/rules/hosts.ts';
import { onMachine } from './on-machine.ts';

const HOOKS = ['changed', 'copied', 'purged', 'unexecutable'].map((name) => `${name}-pre.d/ganeti-ha`);

onMachine(
  'setup restores each hook that is purged, changed or not executable, and keeps those of the site',
  (machine) => {
    const { files } = machine.env;
    for (const hook of HOOKS) files.write(`${SHIPPED_HOOKS_DIR}/${hook}`, 'ours', 0o755);
    files.write(`${HOOKS_DIR}/changed-pre.d/ganeti-ha`, 'exit 0', 0o755);
    files.write(`${HOOKS_DIR}/changed-pre.d/site`, 'theirs', 0o755);
    files.write(`${HOOKS_DIR}/copied-pre.d/ganeti-ha`, 'ours', 0o755);
    files.write(`${HOOKS_DIR}/unexecutable-pre.d/ganeti-ha`, 'ours', 0o644);
    assert.deepEqual(listMissingHooks(files), HOOKS.toSpliced(1, 1));

    const [step] = planMissingHookSymlinks(facts({ h1: {}, h2: { lacksHooks: true }, h3: undefined }));
    assert.ok(step !== undefined && 'command' in step);
    assert.deepEqual(step.nodes, ['h2.lab.test']);
    const command = [HOOKS_DIR, SHIPPED_HOOKS_DIR].reduce(
      (line, dir) => line.replaceAll(dir, machine.root + dir),
      step.command,
    );
    execFileSync('sh', ['-c', command]);
    assert.deepEqual(listMissingHooks(files), []);
    assert.deepEqual(files.list(`${HOOKS_DIR}/changed-pre.d`), ['ganeti-ha', 'site']);
  },
);
