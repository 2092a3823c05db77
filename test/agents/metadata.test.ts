import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { assertExit, runAgent } from './agent-run.ts';
import { inWorld } from './in-world.ts';

const METADATA = join(import.meta.dirname, '..', '..', 'ocf-metadata');
const BINARY = join(import.meta.dirname, '..', '..', 'build/root/usr/lib/ganeti-ha/ganeti-ha');
const isRoot = process.getuid?.() === 0;
const hasNetworkNamespace = spawnSync('unshare', ['--net', 'true']).status === 0;

for (const agent of ['ganeti-node', 'ganeti-master', 'ganeti-master-promotable'] as const) {
  const xml = async (): Promise<string> => (await import(join(METADATA, `${agent}.xml.ts`))).default;

  test(`${agent} meta-data prints the checked-in XML with an empty environment`, async () => {
    const run = await runAgent(agent, ['meta-data'], {});
    assert.deepEqual([run.code, run.stdout, run.stderr], [0, await xml(), '']);
  });

  test(`${agent} meta-data works without network and DNS`, {
    skip: hasNetworkNamespace ? false : 'unshare --net needs root',
  }, async () => {
    const run = await runAgent(agent, ['meta-data'], { PATH: '/usr/bin:/bin' }, ['unshare', '--net']);
    assert.deepEqual([run.code, run.stdout], [0, await xml()]);
  });

  test(`${agent} meta-data works as the user nobody`, {
    skip: isRoot ? false : 'only root can become nobody',
  }, async () => {
    const nobody = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups'];
    // The user nobody may have no access to the sources. So this runs a copy of the compiled binary.
    const copied = spawnSync('sh', [
      '-c',
      'd=$(mktemp -d) && chmod 755 $d && cp "$1" $d/p && echo $d',
      'sh',
      BINARY,
    ]);
    const folder = copied.stdout.toString().trim();
    try {
      const [file = '', ...args] = [...nobody, `${folder}/p`, agent, 'meta-data'];
      const run = spawnSync(file, args, { env: { PATH: '/usr/bin:/bin' }, encoding: 'utf8', cwd: '/' });
      assert.deepEqual([run.status, run.stdout], [0, await xml()], run.stderr);
    } finally {
      spawnSync('rm', ['-rf', folder]);
    }
  });

  inWorld(
    `${agent} meta-data and usage work without Ganeti and start no process`,
    { ganeti: 'absent' },
    async (world) => {
      assert.equal((await world.run(agent, 'meta-data')).stdout, await xml());
      const usage = await world.run(agent, 'usage');
      assertExit(usage, 0);
      assert.match(usage.stdout, new RegExp(`^usage: ${agent} \\{start\\|.*stop\\|monitor\\|.*meta-data`));
      assert.deepEqual(world.calls(), []);
    },
  );

  const absent = agent === 'ganeti-master-promotable' ? 'migrate_to' : 'promote';
  for (const action of ['reload', absent, '', 'constructor', '__proto__']) {
    inWorld(
      `${agent} exits 3 with a reason if ${action === '' ? 'no action is given' : `the action is ${action}`}`,
      {},
      async (world) => {
        const run = await world.run(agent, action);
        assert.deepEqual([run.code, run.stdout], [3, '']);
        assert.match(run.reported, /^GNH001 /);
      },
    );
  }

  inWorld(`${agent} ignores arguments after the action`, {}, async (world) => {
    assertExit(await runAgent(agent, ['usage', 'stop', '--help'], { GANETI_HA_ROOT: world.root }), 0);
  });

  inWorld(
    `${agent} validate-all checks the parameters at level 0 and also the installation at level 10`,
    { ganeti: 'absent' },
    async (world) => {
      assertExit(await world.run(agent, 'validate-all'), 0, /^$/);
      assertExit(await world.run(agent, 'validate-all', { vars: { OCF_CHECK_LEVEL: '10' } }), 5, /^GNH004 /);
      const wrong = await world.run(agent, 'validate-all', { parameters: { mode: 'half' } });
      assertExit(wrong, 6, /^GNH002 mode=/);
    },
  );

  test(`${agent} refuses a test root that other users can write to`, async () => {
    const run = await runAgent(agent, ['monitor'], { GANETI_HA_ROOT: '/tmp' });
    assertExit(run, 1);
    assert.match(run.reason, /^GNH011 GANETI_HA_ROOT=\/tmp is refused/);
  });
}
