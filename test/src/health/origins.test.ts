// A problem of each origin reaches the health, and so status, the page, the metrics and the messages.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import { observeStatus } from '../../../src/health/observe.ts';
import { readOcfCall } from '../../../src/ocf/call.ts';
import { actionFailure, degradedResult } from '../../../src/ocf/result.ts';
import { createActionProblemFileWriter } from '../../../src/ocf-actions/publish.ts';
import type { ReasonCode } from '../../../src/problems/codes.ts';
import type { ProblemReportingSource } from '../../../src/problems/meanings/meaning.ts';
import {
  createReasonCodeFilter,
  isReasonCode,
  REASON_CODE_DEFINITIONS,
} from '../../../src/problems/reasons.ts';
import { logAndStoreOneTimeProblem } from '../../../src/state/problems.ts';
import { IDLE_REPAIR_STATE } from '../../../src/state/repair-state.ts';
import { filesOf, PROJECT } from '../../runner/files.ts';
import { parseCluster } from '../../simulator/scenario/cluster.ts';
import { startCluster } from '../../simulator/scenario/scenario.ts';
import { clusterView } from '../monitoring/views.ts';
import { listNamedCodes } from '../problems/named-codes.ts';

const CODES = Object.keys(REASON_CODE_DEFINITIONS).filter(isReasonCode);

const codesOf = (origin: ProblemReportingSource): readonly ReasonCode[] =>
  CODES.filter((code) => createReasonCodeFilter(origin)({ code }));

const read = (file: string): string => readFileSync(join(PROJECT, file), 'utf8');

/** Lets an agent of h2 say something every few seconds. Returns the codes that the master h1 then has about h2. */
async function hearOnMaster(say: (env: Env) => void): Promise<readonly string[]> {
  const { world } = await startCluster(parseCluster('{"hosts":3,"monitor_seconds":30}', 'cluster.json'));
  const runOn = (name: string, run: (env: Env) => Promise<void>) =>
    world.start(world.host(name) ?? assert.fail(name), { vars: {}, timeoutMs: 60_000, run });
  let heard: readonly string[] = [];
  runOn('h2', async (env) => say(env));
  await world.runUntil(world.clock.now() + 25_000);
  runOn('h1', async (env) => {
    const view = await observeStatus(env);
    const problems = view.kind === 'ok' ? view.value.health.problems : [];
    heard = problems.flatMap(({ code, node }) => (node?.startsWith('h2.') ? [code] : []));
  });
  await world.runUntil(world.clock.now() + 1_000);
  return heard.toSorted();
}

/** h2 is not the master, so no real monitor of `ganeti-master` replaces what is published in its name. */
const publish = createActionProblemFileWriter('ganeti-master');

const callOf = (action: string) =>
  readOcfCall('ganeti-master', [action], { OCF_RESKEY_CRM_meta_interval: '20000' });

describe('the health on the master has', () => {
  it('each code with which the monitor of another node is degraded', async () => {
    const all = codesOf('monitor');
    for (const codes of [all.slice(0, 15), all.slice(15, 30), all.slice(30)]) {
      const found = codes.map((code) => ({ code, text: code }));
      const result = { ...degradedResult({ code: 'GNH011', text: '' }), found };
      assert.deepEqual(await hearOnMaster((env) => publish(env, callOf('monitor'), result)), codes);
    }
  });

  it('each code with which an action has failed on another node', async () => {
    for (const code of codesOf('action')) {
      assert.deepEqual(await hearOnMaster((env) => publish(env, callOf('start'), actionFailure(code, 'x'))), [
        code,
      ]);
    }
  });

  it('each event on another node', async () => {
    const say = (env: Env): void => {
      for (const code of codesOf('event')) logAndStoreOneTimeProblem(env, { code, text: code });
    };
    assert.deepEqual(await hearOnMaster(say), codesOf('event'));
  });

  it('each code that the maintenance daemon finds', () => {
    for (const code of codesOf('daemon')) {
      const repairs = { ...IDLE_REPAIR_STATE, atMs: 0, reasons: [{ code, text: '' }] };
      assert.deepEqual(clusterView({}, { repairs }).health.problems, repairs.reasons);
    }
  });
});

/** The files whose results become the problems of the health, without being published. */
const VIEW_FILES = [
  'src/health/**/*.ts',
  'src/nodes/rules/problems.ts',
  'src/cluster/rules/protection.ts',
  'src/cluster/rules/setting-tags.ts',
  'src/handover/rules/probed-faults.ts',
  'src/state/daemon-progress.ts',
];

it('each code that no monitor publishes is made by the health itself', () => {
  const made = filesOf(...VIEW_FILES)
    .map(read)
    .join();
  assert.deepEqual(
    codesOf('view').filter((code) => !listNamedCodes(made).includes(code)),
    [],
  );
});

it('no code is only written to a log', () => {
  const source = filesOf('src/**/*.ts')
    .filter((file) => file !== 'src/problems/reasons.ts')
    .map(read)
    .join();
  assert.deepEqual(
    CODES.filter((code) => !listNamedCodes(source).includes(code)),
    [],
  );
});

it('only the answers to a typed command stay out of the health', () => {
  assert.deepEqual(codesOf('command'), ['GNH001', 'GNH003', 'GNH108', 'GNH410', 'GNH412']);
});
