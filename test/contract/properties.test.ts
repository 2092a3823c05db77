// Changes our cluster properties with Pacemaker's own tools, on a CIB in a file.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import type { Env } from '../../src/env/env.ts';
import { createRealEnv } from '../../src/env/real.ts';
import {
  deleteProperties,
  raiseAdminEpoch,
  setProperties,
  setProperty,
} from '../../src/pacemaker/changes/properties.ts';
import { queryGanetiHaProperties } from '../../src/pacemaker/cib.ts';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { needsRoot } from './needs-root.ts';

const TIMEOUT_MS = 60_000;

const DONE = { kind: 'done' };

/** The CIB and the program's input come in one after the other. The changed CIB follows the program's output. */
const SCRIPT = `cat >/tmp/in; sed '/^====$/,$d' /tmp/in >/tmp/cib.xml; chmod 644 /tmp/cib.xml
  sed '1,/^====$/d' /tmp/in | CIB_file=/tmp/cib.xml "$@"; code=$?; echo ====; cat /tmp/cib.xml; exit $code`;

function makeCib() {
  let cib = readFileSync(join(import.meta.dirname, '../fixtures/cib/templates.xml'), 'utf8');
  const run: Env['run'] = async ({ program, args, input = '' }) => {
    const options = { input: `${cib}\n====\n${input}`, agents: false, check: false };
    const { code, stdout, stderr } = await runInLayer(['sh', '-c', SCRIPT, 'sh', program, ...args], options);
    const [output = '', changed = ''] = stdout.split('====\n');
    cib = changed;
    return { kind: 'exited', code, stdout: output, stderr, durationMs: 1 };
  };
  return { env: { ...createRealEnv({}, () => {}), run }, text: () => cib };
}

describe("our properties with Pacemaker's own tools", { skip: needsRoot }, () => {
  const [A, B, C] = ['ganeti-ha-a.disk0_data-h1', 'ganeti-ha-b', 'ganeti-ha-c'] as const;

  it('are made, changed and deleted together, and the others stay', async () => {
    const { env } = makeCib();
    assert.deepEqual(
      await setProperties(
        env,
        [
          [A, 'one'],
          [B, 'two'],
        ],
        TIMEOUT_MS,
      ),
      DONE,
    );
    assert.deepEqual(await setProperty(env, C, 'three', TIMEOUT_MS), DONE);
    assert.deepEqual(
      await setProperties(
        env,
        [
          [A, 'ahead 2026-01-01T00:00:00Z'],
          [C, ''],
        ],
        TIMEOUT_MS,
      ),
      DONE,
    );
    const properties = { [A]: 'ahead 2026-01-01T00:00:00Z', [B]: 'two', [C]: '' };
    assert.deepEqual(await queryGanetiHaProperties(env, TIMEOUT_MS), { kind: 'ok', value: properties });
    assert.deepEqual(await deleteProperties(env, [A, C], TIMEOUT_MS), DONE);
    assert.deepEqual(await deleteProperties(env, [A], TIMEOUT_MS), DONE, 'it is gone already');
    assert.deepEqual(await queryGanetiHaProperties(env, TIMEOUT_MS), { kind: 'ok', value: { [B]: 'two' } });
  });

  it('raise admin_epoch to the number of the ring, and never lower it', async () => {
    const { env, text } = makeCib();
    for (const [ring, epoch] of [
      [40, 40],
      [40, 40],
      [12, 41],
      [undefined, 42],
    ] as const) {
      assert.deepEqual(await raiseAdminEpoch(env, ring, TIMEOUT_MS), DONE);
      assert.match(text(), new RegExp(` admin_epoch="${epoch}".*<primitive `, 's'));
      assert.match(text(), new RegExp(`name="ganeti-ha-epoch" value="${epoch}"`), 'so that it is saved');
    }
  });
});
