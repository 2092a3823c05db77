// Runs `gnt-ha status` as a real process.
import assert from 'node:assert/strict';
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { describe } from 'node:test';
import * as v from 'valibot';
import project from '../../package.json' with { type: 'json' };
import { STATUS_SHAPE } from '../../src/cli/shapes.ts';
import { inWorld } from './in-world.ts';
import { cibNodesXml } from './pacemaker-xml.ts';
import { fence, watchingMaster } from './watching-master.ts';
import type { World } from './world.ts';

type Shown = v.InferOutput<typeof STATUS_SHAPE>;

/** Returns the exit code and the JSON output, checked against the documented shape. */
async function status(world: World): Promise<{ readonly code: number | undefined; readonly shown: Shown }> {
  const run = await world.gntHa('status', '-o', 'json');
  return { code: run.code, shown: v.parse(STATUS_SHAPE, JSON.parse(run.stdout)) };
}

/** Makes this host the given node of the cluster. `gnt-ha` finds its own node by the host name. */
function beHere(world: World, node: string): void {
  const nodes = cibNodesXml(hostname(), node);
  world.put('/var/lib/pacemaker/cib/cib.xml', `<cib><configuration>${nodes}</configuration></cib>`);
}

const MAIN = join(import.meta.dirname, '../../agents/main.ts');

function watch(world: World, ...words: readonly string[]): ChildProcessWithoutNullStreams {
  const args = [MAIN, 'gnt-ha', 'status', '--watch', ...words];
  return spawn(process.execPath, args, { env: { GANETI_HA_ROOT: world.root } });
}

describe('gnt-ha --version', () => {
  inWorld('prints the version of the package', {}, async (world) => {
    const run = await world.gntHa('--version');
    assert.deepEqual([run.code, run.stdout], [0, `ganeti-ha ${project.version}\n`]);
  });
});

describe('gnt-ha status', { concurrency: 3 }, () => {
  inWorld(
    'exits with 0 in a healthy cluster, and prints the master on which Ganeti and Pacemaker agree',
    {},
    async (world) => {
      await watchingMaster(world);
      world.pacemaker({ masterOn: 'h1' });
      const { code, shown } = await status(world);
      assert.deepEqual([code, shown.health, shown.problems], [0, 'healthy', []]);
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
    },
  );

  inWorld('exits with 1 if Ganeti and Pacemaker do not agree on the master', {}, async (world) => {
    await watchingMaster(world);
    world.pacemaker({ masterOn: 'h2' });
    const { code, shown } = await status(world);
    assert.deepEqual([code, shown.master.agree], [1, false]);
    assert.match((await world.gntHa('status')).stdout, /Pacemaker h2: THEY DO NOT AGREE/);
  });

  inWorld(
    'exits with 2 while a job marks a node offline, and prints the job and the offline limit',
    {},
    async (world) => {
      await watchingMaster(world);
      fence(world, 'h3');
      await world.run('ganeti-node', 'monitor');
      const { code, shown } = await status(world);
      assert.deepEqual([code, shown.health], [2, 'acting']);
      assert.deepEqual(shown.jobs, [{ id: 1, status: 'queued', summary: 'NODE_SET_PARAMS(h3.lab.test)' }]);
      assert.deepEqual(shown.limit?.taken, ['h3.lab.test']);
      const text = (await world.gntHa('status')).stdout;
      assert.match(text, /^cluster {2}acting, quorum: yes$/m);
      assert.match(text, /^h3\.lab\.test {2}offline {4}\S+ +fenced +nothing to do \(job-pending\)$/m);
    },
  );

  inWorld(
    'exits with 1 if a node is blocked, and prints the command that explains it',
    { tags: ['ocf:node-offline:max:0'] },
    async (world) => {
      await watchingMaster(world);
      fence(world, 'h3');
      const { code, shown } = await status(world);
      assert.equal(code, 1);
      assert.match(
        shown.problems.join('\n'),
        /^h3\.lab\.test is fenced, and blocked \(limit\): h3 was fenced .*no more than 0 .*\. See: gnt-ha why h3\.lab\.test$/,
      );
    },
  );

  inWorld('exits with 1 during a pause, and prints what caused it', {}, async (world) => {
    await watchingMaster(world);
    world.put('/var/lib/ganeti/ha_node_role_config', '');
    const { code, shown } = await status(world);
    assert.equal(code, 1);
    assert.match(shown.problems.join(' '), /^Paused, so nothing new is started: ha_node_role_config/);
    assert.deepEqual(
      shown.pauses?.map(({ id }) => id),
      ['ha_node_role_config'],
    );
  });

  inWorld(
    "ignores upstream's pause file on a node that is not master, and prints that",
    { me: 2 },
    async (world) => {
      world.pacemaker({ masterOn: 'h1' });
      await world.run('ganeti-node', 'start');
      assert.match(
        (await status(world)).shown.gaps.join('\n'),
        /^The master may be paused by its file ha_node_role_config\. .* Run on h1\.lab\.test: gnt-ha pause --list$/m,
      );
      world.put('/var/lib/ganeti/ha_node_role_config', '');
      const { code, shown } = await status(world);
      assert.deepEqual([code, shown.problems, shown.pauses], [0, [], []]);
      assert.match(
        shown.gaps.join('\n'),
        / The same file on this host has no effect\. Run on h1\.lab\.test: gnt-ha pause --list$/m,
      );
    },
  );

  inWorld(
    "exits with 1 while upstream's pause file exists, also on a master whose luxid is down",
    {},
    async (world) => {
      await world.run('ganeti-node', 'start');
      beHere(world, 'h1.lab.test');
      world.put('/var/lib/ganeti/ha_node_role_config', '');
      const { code, shown } = await status(world);
      assert.deepEqual([code, shown.pauses?.length], [1, 1]);
      assert.doesNotMatch(shown.gaps.join('\n'), /ha_node_role_config/);
    },
  );

  inWorld('exits with 3 if Pacemaker does not answer or there is no cluster', {}, async (world) => {
    world.behave('crm_mon', 'exits-1');
    const { code, shown } = await status(world);
    assert.deepEqual([code, shown.health, shown.quorum], [3, 'unknown', null]);
    world.remove('/var/lib/ganeti');
    assert.equal((await status(world)).code, 3);
  });

  inWorld('prints one line with the remedy on a host that is not a Ganeti node', {}, async (world) => {
    world.remove('/var/lib/ganeti');
    for (const words of [['status'], ['status', '--watch'], ['why', 'h1']]) {
      const run = await world.gntHa(...words);
      assert.deepEqual([run.code, run.stdout], [3, '']);
      assert.match(
        run.stderr,
        /^This host is not a node of a Ganeti cluster [^\n]*\. Run gnt-ha on a Ganeti node, [^\n]*\.\n$/,
      );
    }
  });

  inWorld('prints SIMULATED if a fault is simulated', {}, async (world) => {
    await watchingMaster(world);
    world.simulate('monitor-fails');
    assert.match((await world.gntHa('status')).stdout, /^ {2}SIMULATED /m);
  });

  inWorld(
    '--watch without a terminal prints plain text, and ends when its output is closed',
    {},
    async (world) => {
      await watchingMaster(world);
      const child = watch(world);
      const [text] = await once(child.stdout.setEncoding('utf8'), 'data');
      assert.match(String(text), /^cluster /);
      let warnings = '';
      child.stderr.setEncoding('utf8').on('data', (words: string) => {
        warnings += words;
      });
      child.stdout.destroy();
      assert.deepEqual([await once(child, 'close'), warnings], [[141, null], '']);
    },
  );

  inWorld('--watch redraws a terminal and ends with Ctrl-C', {}, async (world) => {
    await watchingMaster(world);
    // `script` of util-linux runs the program in a terminal. The keys come from standard input.
    const command = `stty rows 9 columns 100; exec ${process.execPath} ${MAIN} gnt-ha status --watch`;
    const child = spawn('script', ['--quiet', '--return', '--command', command, '/dev/null'], {
      env: { ...process.env, GANETI_HA_ROOT: world.root },
    });
    let shown = '';
    let interrupted = false;
    for await (const text of child.stdout.setEncoding('utf8')) {
      shown += text;
      if (interrupted || shown.split('\x1b[H').length <= 2) continue;
      interrupted = true;
      child.stdin.write('\x03');
    }
    const [, first = ''] = shown.split('\x1b[H');
    assert.match(first, /^cluster .*\x1b\[K\r\n.*\x1b\[J$/s);
    assert.equal(first.split('\n').length, 9, 'eight lines and the one of the cursor: nothing scrolls');
  });

  inWorld('--watch with -o json prints one line for each update', {}, async (world) => {
    await watchingMaster(world);
    const child = watch(world, '-o', 'json');
    let told = '';
    for await (const text of child.stdout.setEncoding('utf8')) {
      told += text;
      if (told.split('\n').length > 2) break;
    }
    child.kill();
    for (const line of told.trim().split('\n').slice(0, 2)) v.parse(STATUS_SHAPE, JSON.parse(line));
  });
});
