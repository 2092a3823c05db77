import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { hostname } from 'node:os';
import { describe } from 'node:test';
import { type AgentRun, runAgent } from '../../agents/agent-run.ts';
import { inWorld } from '../../agents/in-world.ts';
import type { LuxidServer } from '../../agents/luxid-server.ts';
import { fence, offlined, watchingMaster } from '../../agents/watching-master.ts';
import type { World, WorldOptions } from '../../agents/world.ts';

const HOUR_MS = 3_600_000;

/** Runs `gnt-ha` on the files of this world. Unlike `world.gntHa`, it sets SUDO_USER. */
function gntHa(world: World, ...args: readonly string[]): Promise<AgentRun> {
  return runAgent('gnt-ha', args, {
    GANETI_HA_ROOT: world.root,
    SUDO_USER: 'jo smith',
    PATH: '/usr/bin:/bin',
  });
}

function withProperties(
  title: string,
  body: (world: World) => Promise<void>,
  options: WorldOptions = {},
): void {
  inWorld(title, options, async (world) => {
    for (const program of ['cibadmin', 'crm_attribute']) world.behave(program, 'keeps-properties');
    await body(world);
  });
}

function names(world: World): readonly string[] {
  try {
    return readdirSync(`${world.root}/answers/properties`).sort();
  } catch {
    return [];
  }
}

async function listed(
  world: World,
): Promise<readonly { id: string; who: string; why: string; untilMs: number }[]> {
  return JSON.parse((await gntHa(world, 'pause', '--list', '-o', 'json')).stdout);
}

function about(ms: number, expected: number): void {
  assert.ok(Math.abs(ms - expected) < 60_000, `${new Date(ms).toISOString()}`);
}

describe('gnt-ha pause', { concurrency: 3 }, () => {
  withProperties('lasts four hours, shows the reason and the user, and blocks the agent', async (world) => {
    const luxid = await watchingMaster(world);
    const run = await gntHa(world, 'pause', '--reason', 'café &\n "switch" 100%');
    assert.equal(run.code, 0, run.stderr);
    const [pause] = await listed(world);
    assert.match(pause?.who ?? '', /^jo_smith@/);
    assert.equal(pause?.why, 'café & "switch" 100%');
    about(pause?.untilMs ?? 0, Date.now() + 4 * HOUR_MS);
    assert.match(
      run.stdout,
      new RegExp(`^Paused: ${pause?.id} by jo_smith@.* To end it: gnt-ha resume ${pause?.id}\n$`),
    );
    fence(world, 'h3');
    assert.match((await world.run('ganeti-node', 'monitor')).reported, /^GNH320 /);
    assert.deepEqual(luxid.jobs, []);
    assert.equal((await gntHa(world, 'resume')).code, 0);
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(offlined(luxid), ['h3.lab.test']);
  });

  withProperties('ends at the time given by --for or --until', async (world) => {
    const moment = `${new Date(Date.now() + 2 * HOUR_MS).toISOString().slice(0, 16)}Z`;
    for (const end of [
      ['--for', '1h30m'],
      ['--until', moment],
    ])
      assert.equal((await gntHa(world, 'pause', ...end)).code, 0);
    const ends = (await listed(world)).map(({ untilMs }) => untilMs).sort();
    about(ends[0] ?? 0, Date.now() + 1.5 * HOUR_MS);
    about(ends[1] ?? 0, Date.parse(moment));
  });

  for (const end of [
    ['--for', '25h'],
    ['--for', '0m'],
    ['--for', 'ever'],
    ['--until', '2001-01-01T00:00Z'],
    ['--until', '18:00'],
    ['--for', '1h', '--until', '2030-01-01T00:00Z'],
  ]) {
    withProperties(`rejects ${end.join(' ')}`, async (world) => {
      const run = await gntHa(world, 'pause', ...end);
      assert.equal(run.code, 64);
      assert.notEqual(run.stderr, '');
      assert.deepEqual(names(world), []);
    });
  }

  for (const [where, clockMs] of [
    ['behind', 900_000],
    ['ahead of', -900_000],
  ] as const) {
    withProperties(`uses the clock of the master if the clock of this host is ${where} it`, async (world) => {
      await world.noded('h1', { clockMs });
      const run = await gntHa(world, 'pause', '--for', '10m');
      assert.equal(run.code, 0, run.stderr);
      assert.match(
        run.stderr,
        new RegExp(
          `^This host's clock is (899|900|901) s ${where} the clock of the master \\(h1\\.lab\\.test\\)\\. `,
        ),
      );
      const [pause] = await listed(world);
      about(pause?.untilMs ?? 0, Date.now() + clockMs + 600_000);
      assert.equal((await gntHa(world, 'resume', pause?.id ?? '')).code, 0, 'resume uses that clock too');
      assert.deepEqual(names(world), []);
    });

    withProperties(
      `rejects --until if the clock of this host is ${where} the clock of the master`,
      async (world) => {
        await world.noded('h1', { clockMs });
        const moment = `${new Date(Date.now() + 2 * HOUR_MS).toISOString().slice(0, 16)}Z`;
        const run = await gntHa(world, 'pause', '--until', moment);
        assert.equal(run.code, 1);
        assert.match(run.stderr, /There is no pause\. Correct the clock, use --for 2h/);
        assert.deepEqual(names(world), []);
      },
    );
  }

  withProperties('prints no warning if the clocks differ by only 20 s', async (world) => {
    await world.noded('h1', { clockMs: 20_000 });
    const run = await gntHa(world, 'pause', '--for', '10m');
    assert.equal(run.code, 0);
    assert.equal(run.stderr, '');
  });

  withProperties('warns that it could not compare the clocks if noded does not answer', async (world) => {
    const run = await gntHa(world, 'pause', '--for', '10m');
    assert.equal(run.code, 0);
    assert.match(run.stdout, /^Paused: /);
    assert.match(
      run.stderr,
      /^The clock of the master could not be read .*ECONNREFUSED.* Check on the master: /,
    );
  });

  withProperties('reports an error if the pause could not be saved', async (world) => {
    world.behave('crm_attribute', 'exits-1');
    const run = await gntHa(world, 'pause');
    assert.equal(run.code, 1);
    assert.match(run.stderr, /There is no pause/);
    world.behave('crm_attribute', undefined);
    const lost = await gntHa(world, 'pause');
    assert.equal(lost.code, 1, 'exit code 0 does not prove a pause');
    assert.match(lost.stderr, /cannot be read back/);
  });
});

describe('gnt-ha pause --list', { concurrency: 3 }, () => {
  withProperties(
    'does not list the pause file of upstream if this host is not the master, and says so',
    async (world) => {
      nameThisHost(world, 'h2.lab.test');
      world.put('/var/lib/ganeti/ha_node_role_config', '');
      const run = await gntHa(world, 'pause', '--list');
      assert.deepEqual([run.code, run.stdout], [0, 'No pause is active.\n']);
      assert.match(
        run.stderr,
        /The same file on this host has no effect\. Run on h1\.lab\.test: gnt-ha pause --list/,
      );
    },
  );

  withProperties('lists the pause file of upstream on the master', async (world) => {
    nameThisHost(world, 'h1.lab.test');
    world.put('/var/lib/ganeti/ha_node_role_config', '');
    const run = await gntHa(world, 'pause', '--list');
    assert.match(run.stdout, /^ha_node_role_config by /);
    assert.equal(run.stderr, '');
  });
});

describe('gnt-ha resume', { concurrency: 3 }, () => {
  withProperties('ends the given pause, and needs an id or --all if there are several', async (world) => {
    await gntHa(world, 'pause', '-r', 'first');
    await gntHa(world, 'pause', '-r', 'second');
    const which = await gntHa(world, 'resume');
    assert.equal(which.code, 64);
    assert.equal(names(world).length, 2);
    assert.equal((await gntHa(world, 'resume', 'nobody')).code, 64);
    const first = (await listed(world)).find(({ why }) => why === 'first');
    assert.equal((await gntHa(world, 'resume', first?.id ?? '')).code, 0);
    assert.deepEqual(
      (await listed(world)).map(({ why }) => why),
      ['second'],
    );
    await gntHa(world, 'pause', '-r', 'third');
    assert.equal((await gntHa(world, 'resume', '--all')).code, 0);
    assert.deepEqual(names(world), []);
  });

  withProperties('changes nothing if it cannot read the pauses', async (world) => {
    world.behave('cibadmin', 'exits-1');
    assert.equal((await gntHa(world, 'resume', '--all')).code, 3);
    assert.deepEqual(world.calls('crm_attribute'), []);
  });
});

/** Three nodes were fenced, but the offline limit allows only one of them to be marked offline. */
async function massFailure(world: World): ReturnType<typeof watchingMaster> {
  // `gnt-ha` looks up the Ganeti name of this machine in the CIB. This CIB has none until nameThisHost() adds one.
  world.put('/var/lib/pacemaker/cib/cib.xml', '<cib><configuration><nodes/></configuration></cib>');
  const luxid = await watchingMaster(world);
  // As a tag, so that `gnt-ha` knows the limit too.
  world.put('/var/lib/ganeti/ssconf_cluster_tags', 'ocf:node-offline:max:1\n');
  fence(world, 'h5', 'h6', 'h7');
  await world.run('ganeti-node', 'monitor');
  assert.deepEqual(offlined(luxid), ['h5.lab.test']);
  return luxid;
}

function afterMassFailure(title: string, body: (world: World, luxid: LuxidServer) => Promise<void>): void {
  withProperties(title, async (world) => body(world, await massFailure(world)), { size: 7 });
}

/** Gives this machine the Ganeti name `node`, with the node attribute `ganeti-name` in the CIB. */
function nameThisHost(world: World, node: string): void {
  const name = `<nvpair id="n" name="ganeti-name" value="${node}"/>`;
  const me = `<node id="1" uname="${hostname()}"><instance_attributes id="i">${name}</instance_attributes></node>`;
  world.put(
    '/var/lib/pacemaker/cib/cib.xml',
    `<cib><configuration><nodes>${me}</nodes></configuration></cib>`,
  );
}

describe('gnt-ha release', { concurrency: 3 }, () => {
  afterMassFailure(
    'lets a given node be marked offline although the offline limit blocked it',
    async (world, luxid) => {
      const dry = await gntHa(world, 'release', '--dry-run', 'h7');
      assert.equal(dry.code, 0, dry.stderr);
      assert.match(
        dry.stdout,
        /^h7\.lab\.test would be marked offline in spite of the offline limit: .*\nNothing was released\.\n$/,
      );
      const unasked = await gntHa(world, 'release', 'h7');
      assert.equal(unasked.code, 1, 'it needs --yes without a terminal');
      assert.deepEqual(names(world), []);
      const run = await gntHa(world, 'release', '--yes', 'h7');
      assert.equal(run.code, 0, run.stderr);
      await world.run('ganeti-node', 'monitor');
      assert.deepEqual(offlined(luxid), ['h5.lab.test', 'h7.lab.test']);
    },
  );

  afterMassFailure('releases no node if one of the given nodes is running or unknown', async (world) => {
    const alive = await gntHa(world, 'release', '--yes', 'h7', 'h2');
    assert.equal(alive.code, 1);
    assert.match(alive.stderr, /It is not proven that h2\.lab\.test has failed/);
    assert.equal((await gntHa(world, 'release', '--yes', 'h7', 'stranger')).code, 64);
    assert.deepEqual(names(world), []);
  });

  afterMassFailure('warns that a release has no effect during a pause', async (world) => {
    await gntHa(world, 'pause');
    const run = await gntHa(world, 'release', '--dry-run', 'h7');
    assert.match(
      run.stderr,
      /Until the pause ends, a release has no effect\. To end it: gnt-ha resume --all/,
    );
  });

  afterMassFailure('skips a blocked node that has rejoined if no names are given', async (world) => {
    nameThisHost(world, 'h1.lab.test');
    fence(world, 'h5', 'h7');
    const run = await gntHa(world, 'release', '--yes');
    assert.equal(run.code, 0, run.stderr);
    assert.doesNotMatch(run.stdout + run.stderr, /h6\.lab\.test/);
    assert.deepEqual(names(world), ['ganeti-ha-release-h7.lab.test']);
  });

  afterMassFailure('must run on the master if no names are given', async (world) => {
    nameThisHost(world, 'h1.lab.test');
    world.put('/var/lib/ganeti/ssconf_master_node', 'h4.lab.test\n');
    const run = await gntHa(world, 'release', '--yes');
    assert.equal(run.code, 64);
    assert.match(run.stderr, /Run this on h4\.lab\.test, or give the names of the nodes/);
  });
});
