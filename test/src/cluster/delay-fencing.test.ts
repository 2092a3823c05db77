// When an attempt to fence a lost node waits, and what it records for the next attempt.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { delayFencingAttempt, predictFencingTime } from '../../../src/cluster/delay-fencing.ts';
import { observeClusterForCli } from '../../../src/cluster/observe.ts';
import { findNode } from '../../../src/cluster/rules/node.ts';
import type { Env } from '../../../src/env/env.ts';
import {
  FENCING_DELAY_PER_ATTEMPT_MS,
  type FencingDelayRecord,
  formatFencingDelayPropertyName,
  formatFencingDelayRecord,
  readFencingDelayRecords,
} from '../../../src/pacemaker/fencing-delays.ts';
import { readRingSequence } from '../../../src/pacemaker/membership.ts';
import { setProperty } from '../../../src/permissions/records.ts';
import { crmMonXml, type MonNode, type MonState } from '../../programs/pacemaker-xml.ts';
import { type IdleCluster, idleCluster } from '../idle-cluster.ts';
import { pause, ssconfOf, withLog, withNetError, withOutput, withoutProgram } from './envs.ts';

/** Returns what crm_mon shows while Pacemaker wants to fence h3. */
function showFencing(h3: Partial<MonNode> = {}, history: MonState['fencings'] = []): string {
  return crmMonXml({
    nodes: [
      { name: 'h1' },
      { name: 'h2' },
      { name: 'h3', online: false, unclean: true, expectedUp: true, ...h3 },
    ],
    fencings: [{ target: 'h3', status: 'pending' }, ...history],
  });
}

const LOST = showFencing();
const SILENT = ['kill-daemon h3 noded'];
const HELD = 'the fencing of h3 is held back for a node that still answered';

interface Setting {
  readonly commands?: readonly string[];
  readonly tags?: string[];
  /** What crm_mon shows at each check. The last entry is repeated. */
  readonly shown?: readonly string[];
  /** The record of an earlier attempt. */
  readonly stored?: Partial<FencingDelayRecord>;
  readonly isPaused?: boolean;
  readonly wrap?: (env: Env) => Env;
}

/** Runs one attempt on h1. Its clock moves only while it sleeps, by a third of the attempt each time. */
async function attempt({ commands = [], tags = [], shown = [LOST], stored, isPaused, wrap }: Setting = {}) {
  const cluster = await idleCluster({ tags });
  cluster.command(...commands);
  if (isPaused) await cluster.on('h1', pause);

  const startMs = await cluster.on('h1', (env) => Math.round(env.clock.now()));
  const ring = await cluster.on('h1', (env) => readRingSequence(env) ?? 0);
  if (stored !== undefined) {
    const hold: FencingDelayRecord = {
      state: 'held',
      reason: 'answers',
      writtenMs: startMs,
      waitedMs: 0,
      ring,
      failedMs: 0,
      ...stored,
    };
    await cluster.on('h1', (env) =>
      setProperty(env, formatFencingDelayPropertyName('h3'), formatFencingDelayRecord(hold), 1_000),
    );
  }

  let sleeps = 0;
  const monotonic = () => (sleeps * FENCING_DELAY_PER_ATTEMPT_MS) / 3;
  const sleep = async () => assert.ok(++sleeps <= 3, 'the attempt does not end');
  const clock = { monotonic, sleep, now: () => startMs + monotonic() };
  const log: string[] = [];
  const outcome = await cluster.on('h1', (real) => {
    const env = withOutput(withLog({ ...real, clock }, log), 'crm_mon', (xml) =>
      xml.includes('<current_dc') ? (shown[sleeps] ?? shown.at(-1) ?? '') : xml,
    );
    return delayFencingAttempt(wrap?.(env) ?? env, 'h3');
  });

  const writes = cluster.effects('run').filter((line) => line.includes('--update')).length;
  const record = await cluster.on('h1', (env) => readFencingDelayRecords(env).get('h3'));
  return { outcome, sleeps, log, writes, record, ring, startMs };
}

/** Returns an `Env` in which noded needs a second to answer. */
function withSlowNoded(env: Env): Env {
  const { net } = withNetError(env, 'httpsPost', 'ETIMEDOUT');
  return {
    ...env,
    net: { ...net, httpsPost: (post) => (post.timeoutMs < 1_000 ? net : env.net).httpsPost(post) },
  };
}

/** Returns an `Env` in which Pacemaker lists no resource on h3, as for a node that it has never seen. */
function withoutAgentOnH3(env: Env): Env {
  return withOutput(env, 'crm_mon', (xml) =>
    xml.includes('<current_dc') ? xml : xml.replaceAll(/<node name="h3"[^>]*\/>/g, ''),
  );
}

const withSlowConnect = (env: Env) => withNetError(env, 'probeTcp', 'ETIMEDOUT');
const withReadOnlyCib = (env: Env) => withoutProgram(env, 'crm_attribute');

describe('a lost node is fenced at once, and nothing is recorded,', () => {
  const settings: Record<string, Setting> = {
    'if it is silent': { commands: SILENT },
    'if a new DC does not expect it up, but still lists its agent': {
      commands: SILENT,
      shown: [showFencing({ expectedUp: false })],
    },
    'if its address is unknown': { commands: ['remove-ssconf h1 master_node'] },
    'if it accepts no connection in time': { wrap: withSlowConnect },
    'if its first answer is slow': { wrap: withSlowNoded },
    'if it is slow, and the earlier wait has ended': { wrap: withSlowNoded, stored: { state: 'over' } },
    'if the wait is switched off': { tags: ['ocf:node-offline:return-wait:0'] },
    'if crm_mon does not answer': { shown: [''] },
    'if the fencing history is unknown': { shown: [LOST.replace('status="0"', 'status="102"')] },
    'if the pauses cannot be read': { wrap: (env) => withoutProgram(env, 'cibadmin') },
    'if the hold cannot be recorded': { wrap: withReadOnlyCib },
    'if only an earlier absence followed a restart': {
      commands: SILENT,
      stored: { reason: 'restart', writtenMs: 0, ring: 9_999 },
    },
  };
  for (const [title, setting] of Object.entries(settings)) {
    it(title, async () => {
      const { outcome, sleeps, writes } = await attempt(setting);
      assert.deepEqual([outcome, sleeps, writes], ['fence', 0, 0]);
    });
  }
});

describe('a lost node keeps its power for the whole attempt', () => {
  const settings: Record<string, Setting> = {
    'during a pause': { commands: SILENT, isPaused: true },
    'during a pause that cannot be recorded as a hold': { isPaused: true, wrap: withReadOnlyCib },
    'if it has been missing since a restart': {
      commands: SILENT,
      shown: [showFencing({ expectedUp: false })],
      wrap: withoutAgentOnH3,
    },
    'if its wait began at a restart': { commands: SILENT, stored: { reason: 'restart' } },
    'if it has answered before, and is slow now': {
      stored: {},
      wrap: (env) => withSlowConnect(withSlowNoded(env)),
    },
    'if only an earlier absence has used up the wait': {
      stored: { waitedMs: 90_000, writtenMs: 0, ring: 9_999 },
    },
  };
  for (const [title, setting] of Object.entries(settings)) {
    it(title, async () => {
      const { outcome, sleeps } = await attempt(setting);
      assert.deepEqual([outcome, sleeps], ['refuse', 3]);
    });
  }
});

describe('a hold', () => {
  it('is recorded and logged once for a node that answers', async () => {
    const { outcome, writes, log, record, ring, startMs } = await attempt();
    assert.deepEqual([outcome, writes, log], ['refuse', 1, [HELD]]);
    assert.deepEqual(record, {
      state: 'held',
      reason: 'answers',
      writtenMs: startMs,
      waitedMs: 0,
      ring,
      failedMs: 0,
    });
  });

  it('is renewed by the next attempt without another log message', async () => {
    const { writes, log, record } = await attempt({ stored: { waitedMs: 5_000 } });
    assert.deepEqual([writes, log, record?.waitedMs], [1, [], 5_000]);
  });

  it('is recorded and logged again when its reason changes', async () => {
    const { log, record } = await attempt({
      shown: [LOST, showFencing({ expectedUp: false })],
      wrap: withoutAgentOnH3,
    });
    assert.deepEqual([log.length, record?.reason], [2, 'boot']);
  });

  for (const [title, commands, earlier, expected] of [
    ['records when a booting node first answers', [], {}, 7_000],
    ['records no answer for a silent booting node', SILENT, {}, undefined],
    ['keeps the first answer of a booting node that falls silent', SILENT, { answeredAfterMs: 0 }, 0],
  ] as const) {
    it(title, async () => {
      const { record } = await attempt({ commands, stored: { reason: 'boot', waitedMs: 7_000, ...earlier } });
      assert.equal(record?.answeredAfterMs, expected);
    });
  }

  it('records a first answer that comes in the middle of an attempt', async () => {
    const wrap = (env: Env): Env => {
      const currentNet = () => (env.clock.monotonic() === 0 ? withSlowConnect(env) : env).net;
      return { ...env, net: { ...env.net, probeTcp: (...args) => currentNet().probeTcp(...args) } };
    };

    const { record } = await attempt({ stored: { reason: 'boot' }, wrap });
    assert.equal(record?.answeredAfterMs, FENCING_DELAY_PER_ATTEMPT_MS / 3);
  });

  it('ends in fencing when all attempts together have used up the wait', async () => {
    const { outcome, sleeps, log, record } = await attempt({ stored: { waitedMs: 40_000 } });
    assert.deepEqual(
      [outcome, sleeps, log, record?.state],
      ['fence', 2, ['the fencing of h3 goes on'], 'over'],
    );
  });

  it('ends in fencing after a pause if the node is slow, and keeps its reason', async () => {
    const { outcome, record } = await attempt({ stored: { reason: 'pause' }, wrap: withSlowNoded });
    assert.deepEqual([outcome, record?.state, record?.reason], ['fence', 'over', 'pause']);
  });

  it('ends without fencing when the node returns', async () => {
    const { outcome, sleeps, record } = await attempt({
      shown: [LOST, showFencing({ online: true, unclean: false })],
    });
    assert.deepEqual([outcome, sleeps, record?.state], ['refuse', 1, 'returned']);
  });

  for (const [when, xml] of Object.entries({
    'crm_mon stops answering': '',
    'the fencing history becomes unknown': LOST.replace(
      /<fence_history.*<\/fence_history>/s,
      '<fence_history status="102"/>',
    ),
    'the quorum is lost': LOST.replace('with_quorum="true"', 'with_quorum="false"'),
  })) {
    it(`stays, and the attempt fails without fencing, when ${when}`, async () => {
      const { outcome, sleeps, record } = await attempt({ shown: [LOST, xml] });
      assert.deepEqual([outcome, sleeps, record?.state], ['refuse', 1, 'held']);
    });
  }

  it('records the last failure to fence that node', async () => {
    const history = [
      { target: 'h3', status: 'failed', completed: new Date(1_000) },
      { target: 'h3', status: 'failed', completed: new Date(2_000) },
      { target: 'h2', status: 'failed', completed: new Date(3_000) },
      { target: 'h3', status: 'success', completed: new Date(4_000) },
    ] as const;
    assert.equal((await attempt({ shown: [showFencing({}, history)] })).record?.failedMs, 2_000);
  });
});

describe('the predicted fencing', () => {
  function predict(cluster: IdleCluster, noticedMs: number | null = 5_000, node = 'h3.lab.test') {
    return cluster.on('h1', async (env) => {
      const ssconf = ssconfOf(env);
      return await predictFencingTime(
        env,
        ssconf,
        findNode(await observeClusterForCli(env, ssconf.nodeList), node),
        noticedMs,
      );
    });
  }

  it('waits a minute for a node that answers, and not for a silent or unknown one', async () => {
    const cluster = await idleCluster();
    assert.deepEqual(await predict(cluster), { atMs: 65_000, heldFor: 'answers' });
    cluster.command(...SILENT);
    assert.deepEqual(await predict(cluster), { atMs: 5_000 });
    assert.deepEqual(await predict(cluster, 5_000, 'h9'), { atMs: 5_000 });
  });

  it('waits for a node that has been missing since the start', async () => {
    assert.equal((await predict(await idleCluster(), null)).heldFor, 'boot');
  });

  it('does not wait if the wait is switched off', async () => {
    assert.deepEqual(await predict(await idleCluster({ tags: ['ocf:node-offline:return-wait:0'] })), {
      atMs: 5_000,
    });
  });

  it('waits for the end of the longest pause', async () => {
    const cluster = await idleCluster();
    await cluster.on('h1', (env) => pause(env, 5));
    const atMs = await cluster.on('h1', pause);
    assert.deepEqual(await predict(cluster), { atMs, heldFor: 'pause' });
  });
});

describe('a node that may be booting', () => {
  for (const program of ['crm_mon', 'crm_attribute']) {
    it(`keeps its power if ${program} fails, but only while its record is fresh`, async () => {
      const wrap = (env: Env) => withoutProgram(env, program);
      const fresh = await attempt({ stored: { reason: 'boot' }, wrap });
      const expired = await attempt({ stored: { reason: 'boot', writtenMs: 0 }, wrap });
      assert.deepEqual([fresh.outcome, expired.outcome], ['refuse', 'fence']);
    });
  }
});
