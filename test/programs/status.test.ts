// Runs `gnt-ha status`, `gnt-ha report --bug` and `gnt-ha status -o prometheus` as real processes.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe } from 'node:test';
import * as v from 'valibot';
import project from '../../package.json' with { type: 'json' };
import { INSTANCE_LIST_FILE, MAINTD_PID_FILE } from '../../src/env/paths.ts';
import { readUptimeMs } from '../../src/env/process.ts';
import { createRealEnv } from '../../src/env/real.ts';
import { writeLastClusterCheckResult } from '../../src/health/instances.ts';
import { createStatusCache } from '../../src/health/observe.ts';
import { writeProblemFile } from '../../src/state/problems.ts';
import { STATUS_SHAPE } from '../src/cli/json-shapes.ts';
import { assertExit, programCommand, type RunningProgram, startProgram } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import { until } from './wait-until.ts';
import { fence, monitor, onMaster, setOverrides, watchingMaster } from './watching-master.ts';
import type { World } from './world.ts';

type Shown = v.InferOutput<typeof STATUS_SHAPE>;

/** Returns the exit code and the JSON output, checked against the documented shape. */
async function status(world: World): Promise<{ readonly code: number | undefined; readonly shown: Shown }> {
  const run = await world.gntHa('status', '-o', 'json');
  return { code: run.code, shown: v.parse(STATUS_SHAPE, JSON.parse(run.stdout)) };
}

/** What the maintenance daemon publishes when it has asked all nodes, and has found nothing. */
function publishAllWell(world: World): void {
  const env = createRealEnv({ GANETI_HA_ROOT: world.root }, () => {});
  for (const node of world.nodes) writeProblemFile(env, `node-${node}`, [], 60_000);
  world.put(
    INSTANCE_LIST_FILE,
    JSON.stringify({ owner: world.read(MAINTD_PID_FILE), basis: '', instances: [] }),
  );
  const basis = { cluster: '', instances: '' };
  writeLastClusterCheckResult(env, {
    basis,
    askedMs: readUptimeMs(env) ?? 0,
    problems: [],
    isSettled: true,
    protections: [],
    results: [],
  });
}

const MAIN = join(import.meta.dirname, '../../agents/main.ts');

function watch(world: World, ...words: readonly string[]): RunningProgram {
  const command = [...programCommand('gnt-ha'), 'status', '--watch', ...words];
  return startProgram(command, { GANETI_HA_ROOT: world.root });
}

describe('gnt-ha --version', () => {
  inWorld('prints the versions of the package, Node.js and OpenSSL', {}, async (world) => {
    const run = await world.gntHa('--version');
    const runtime = `Node.js ${process.versions.node}, OpenSSL ${process.versions.openssl}`;
    assert.deepEqual([run.code, run.stdout], [0, `ganeti-ha ${project.version}\n${runtime}\n`]);
  });
});

describe('gnt-ha status', { concurrency: 3 }, () => {
  onMaster('exits with 0 in a healthy cluster, and prints master and nodes', {}, async (world) => {
    world.pacemaker({ masterOn: 'h1' });
    assert.equal((await status(world)).code, 3, 'the maintenance daemon has said nothing yet');
    publishAllWell(world);
    const { code, shown } = await status(world);
    assert.deepEqual([code, shown.health, shown.problems], [0, 'ok', []]);
    assert.deepEqual(shown.master, { ganeti: 'h1.lab.test', pacemaker: ['h1'], agree: true });
    assert.deepEqual(
      shown.nodes.map(({ node, pacemaker, ganeti, state }) => [node, pacemaker, ganeti, state]),
      [
        ['h1.lab.test', 'online', 'master', 'member'],
        ['h2.lab.test', 'online', 'candidate', 'member'],
        ['h3.lab.test', 'online', 'candidate', 'member'],
      ],
    );
    assert.deepEqual([shown.limit?.slots, shown.limit?.taken, shown.jobs], [1, [], []]);
  });

  onMaster('exits with 2 if Ganeti and Pacemaker do not agree on the master', {}, async (world) => {
    world.pacemaker({ masterOn: 'h2' });
    const { code, shown } = await status(world);
    assert.deepEqual([code, shown.master.agree], [2, false]);
    assert.match((await world.gntHa('status')).stdout, /Pacemaker h2: THEY DO NOT AGREE/);
  });

  onMaster('exits with 1 while a job marks a node offline, and prints the job', {}, async (world) => {
    fence(world, 'h3');
    await monitor(world);
    const { code, shown } = await status(world);
    assert.deepEqual([code, shown.health, shown.isActing], [1, 'warning', true]);
    assert.deepEqual(shown.jobs, [{ id: 1, status: 'queued', summary: 'NODE_SET_PARAMS(h3.lab.test)' }]);
    assert.deepEqual(shown.limit?.taken, ['h3.lab.test']);
    const text = (await world.gntHa('status')).stdout;
    assert.match(text, /^WARNING: .*; 2 of 3 nodes in the cluster; work in progress\n/);
    assert.match(text, /^h3\.lab\.test {2}fenced {2}offline /m);
  });

  onMaster('exits with 1 during a pause, and prints what caused it', {}, async (world) => {
    setOverrides(world, { 'ganeti-ha-pause-1a2b3c': 'cabling' });
    const { code, shown } = await status(world);
    assert.equal(code, 1);
    assert.match(
      shown.problems.map(({ code, text }) => `${code} ${text}`).join(),
      /^GNH320 Paused \(1a2b3c .*cabling\)/,
    );
    assert.deepEqual(
      shown.pauses?.map(({ id }) => id),
      ['1a2b3c'],
    );
  });

  inWorld('exits with 3 if Pacemaker does not answer or there is no cluster', {}, async (world) => {
    world.behave('crm_mon', 'exits-1');
    const { code, shown } = await status(world);
    assert.deepEqual([code, shown.health, shown.quorum], [3, 'unknown', null]);
    world.remove('/var/lib/ganeti');
    assertExit(await world.gntHa('status', '-o', 'json'), 3);
  });

  inWorld('prints one line with the remedy on a host that is not a Ganeti node', {}, async (world) => {
    world.remove('/var/lib/ganeti');
    const { code, stderr } = await world.gntHa('why', 'h1');
    assert.equal(code, 1);
    assert.match(
      stderr,
      /^This host is not a node of a Ganeti cluster [^\n]*\. Run gnt-ha on a Ganeti node, [^\n]*\.\n$/,
    );
    for (const words of [['status'], ['status', '--watch'], ['check']]) {
      const run = await world.gntHa(...words);
      assert.deepEqual([run.code, run.stdout], [3, `UNKNOWN: ${stderr}`]);
    }
  });

  onMaster('--watch prints plain text into a pipe until it is closed', {}, async (world) => {
    const { child, output, ended } = watch(world);
    await once(child.stdout, 'data');
    assert.match(output.stdout, /^[A-Z]+: /);
    child.stdout.destroy();
    assert.deepEqual([await ended, output.stderr], [141, '']);
  });

  onMaster('--watch redraws a terminal in colours, and ends with Ctrl-C', {}, async (world) => {
    // `script` of util-linux runs the program in a terminal. The keys come from standard input.
    const command = `stty rows 6 columns 200; exec ${process.execPath} ${MAIN} gnt-ha status --watch`;
    const child = spawn('script', ['--quiet', '--return', '--command', command, '/dev/null'], {
      env: { ...process.env, GANETI_HA_ROOT: world.root, TERM: 'xterm', NO_COLOR: '' },
    });
    let shown = '';
    let wasInterrupted = false;
    for await (const text of child.stdout.setEncoding('utf8')) {
      shown += text;
      if (wasInterrupted || shown.split('\x1b[H').length <= 2) continue;
      wasInterrupted = true;
      child.stdin.write('\x03');
    }
    const [, first = ''] = shown.split('\x1b[H');
    assert.match(first, /^\x1b\[3\dm\w+\x1b\[0m.*\x1b\[K\r\n.*\x1b\[J$/s);
    assert.equal(first.split('\n').length, 6, 'five lines and the one of the cursor: nothing scrolls');
  });

  onMaster('has no colours in a pipe, or with NO_COLOR', {}, async (world) => {
    const command = `${process.execPath} ${MAIN} gnt-ha status`;
    const child = spawn('script', ['--quiet', '--command', command, '/dev/null'], {
      env: { ...process.env, GANETI_HA_ROOT: world.root, TERM: 'xterm', NO_COLOR: '1' },
    });
    for (const shown of [(await child.stdout.toArray()).join(''), (await world.gntHa('status')).stdout]) {
      assert.match(shown, /^[A-Z]+: [ -~\r\n]*$/);
    }
  });

  onMaster('--watch with -o json prints one line for each update', {}, async (world) => {
    const { child, output } = watch(world, '-o', 'json');
    await until(() => output.stdout.split('\n').length > 2, 'two lines');
    child.kill();
    for (const line of output.stdout.split('\n').slice(0, 2)) v.parse(STATUS_SHAPE, JSON.parse(line));
  });
});

const SNAPSHOT = '/root/cluster.json';

/** Saves a snapshot of a cluster whose node h3 has died. */
async function saveSnapshot(world: World): Promise<void> {
  await watchingMaster(world);
  fence(world, 'h3');
  assertExit(await world.gntHa('report', '--bug', SNAPSHOT), 0);
}

describe('gnt-ha report --bug', { concurrency: 3 }, () => {
  inWorld('saves what gnt-ha why needs on another host, but no secret', {}, async (world) => {
    await saveSnapshot(world);
    const read = (path: string): string => readFileSync(join(world.root, path), 'utf8');
    for (const secret of [read('var/lib/ganeti/hmac.key').trim(), 'BEGIN']) {
      assert.ok(!read(SNAPSHOT).includes(secret), 'the snapshot has a secret');
    }
    const fromSnapshot = await world.gntHa('why', '-v', 'h3', '--from', SNAPSHOT);
    rmSync(join(world.root, 'var/lib/ganeti'), { recursive: true });
    const elsewhere = await world.gntHa('why', '-v', 'h3', '--from', SNAPSHOT);
    assert.match(elsewhere.stdout, /^state: fenced$.*^next action: offline$/ms);
    assert.deepEqual([elsewhere.code, elsewhere.stdout], [0, fromSnapshot.stdout]);
  });

  onMaster('refuses to replace a symbolic link', {}, async (world) => {
    writeFileSync(join(world.root, 'precious'), 'kept');
    symlinkSync(join(world.root, 'precious'), join(world.root, 'link'));
    const refused = await world.gntHa('report', '--bug', '/link');
    assert.deepEqual([refused.code, readFileSync(join(world.root, 'precious'), 'utf8')], [1, 'kept']);
    assert.match(refused.stderr, /^\/link was not written: it is not a regular file/);
  });

  for (const [title, damage] of [
    ['is truncated', (text: string) => text.slice(0, 1000)],
    ['has another format', (text: string) => text.replace('facts 2', 'facts 0')],
    ['has no evidence', (text: string) => text.replace('"evidence"', '"nothing"')],
    ['is empty', () => ''],
  ] as const) {
    inWorld(`saves a file that gnt-ha why rejects if it ${title}`, {}, async (world) => {
      await saveSnapshot(world);
      const path = join(world.root, SNAPSHOT);
      writeFileSync(path, damage(readFileSync(path, 'utf8')));
      const refused = await world.gntHa('why', 'h3', '--from', SNAPSHOT);
      assertExit(refused, 1);
      assert.match(refused.stderr, /^\/root\/cluster\.json cannot be read by this version \(/);
    });
  }
});

const FOLDER = '/var/lib/prometheus/node-exporter';
const FILE = `${FOLDER}/ganeti-ha.prom`;

describe('gnt-ha status -o prometheus', { concurrency: 3 }, () => {
  onMaster('prints the state of the nodes and who is master', {}, async (world) => {
    world.pacemaker({ masterOn: 'h1' });
    const { code, stdout } = await world.gntHa('status', '-o', 'prometheus');
    assert.equal(code, 0);
    for (const line of [
      'ganeti_ha_quorum{cluster="gcluster.lab.test"} 1',
      'ganeti_ha_master{cluster="gcluster.lab.test",node="h1.lab.test"} 1',
      'ganeti_ha_mode{cluster="gcluster.lab.test",mode="armed"} 1',
      'ganeti_ha_node_state{cluster="gcluster.lab.test",node="h3.lab.test",state="member"} 1',
    ]) {
      assert.ok(stdout.includes(`\n${line}\n`), `${line} is not in\n${stdout}`);
    }
  });

  onMaster('replaces a file in one step, and everybody may read it', {}, async (world) => {
    const run = await world.gntHa('status', '-o', 'prometheus', '--write', FILE);
    assert.deepEqual([run.code, run.stdout, run.stderr], [0, '', '']);
    assert.match(readFileSync(join(world.root, FILE), 'utf8'), /^# HELP ganeti_ha_/);
    assert.equal(statSync(join(world.root, FILE)).mode & 0o777, 0o644);
    assert.deepEqual(readdirSync(join(world.root, FOLDER)), ['ganeti-ha.prom']);
  });

  onMaster('says so if the file cannot be written', {}, async (world) => {
    mkdirSync(join(world.root, FILE), { recursive: true });
    const run = await world.gntHa('status', '-o', 'prometheus', '--write', FILE);
    assertExit(run, 3);
    assert.match(run.stderr, /ganeti-ha\.prom was not written: it is not a regular file/);
  });

  inWorld('prints nothing on a host without a cluster', {}, async (world) => {
    rmSync(join(world.root, 'var/lib/ganeti'), { recursive: true });
    const run = await world.gntHa('status', '-o', 'prometheus');
    assert.deepEqual([run.code, run.stdout], [3, '']);
    assert.match(run.stderr, /^This host is not a node of a Ganeti cluster/);
  });
});

describe('the view for the page and the metrics', () => {
  onMaster('is shared by all requests within five seconds', {}, async (world) => {
    const env = createRealEnv({ GANETI_HA_ROOT: world.root }, () => {});
    let ms = 0;
    const observe = createStatusCache({ ...env, clock: { ...env.clock, monotonic: () => ms } });
    const [first, second] = await Promise.all([observe(5_000), observe(5_000)]);
    assert.ok(first !== undefined && first === second);
    ms = 5_000;
    assert.notEqual(await observe(5_000), first);
  });
});
