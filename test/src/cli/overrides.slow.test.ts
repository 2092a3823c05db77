// Pauses in cases that the simulator cannot run. The others are scenarios.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { runAgent } from '../../programs/agent-run.ts';
import { inWorld } from '../../programs/in-world.ts';

const HOUR_MS = 3_600_000;

describe('gnt-ha pause', { concurrency: 3 }, () => {
  inWorld(
    'lasts four hours, and keeps the user of sudo and a reason with any characters',
    {},
    async (world) => {
      for (const program of ['cibadmin', 'crm_attribute']) world.behave(program, 'keeps-properties');
      const vars = { GANETI_HA_ROOT: world.root, SUDO_USER: 'jo smith', PATH: '/usr/bin:/bin' };
      const run = await runAgent('gnt-ha', ['pause', '--reason', 'café &\n "switch" 100%'], vars);
      assert.equal(run.code, 0, run.stderr);
      const { stdout } = await world.gntHa('resume', '--dry-run');
      const [, id, who = '', until = '', why] =
        /pause (\w+) by (\S+) until (.*?): (.*)\.$/m.exec(stdout) ?? [];
      const untilMs = Date.parse(until);
      assert.match(who, /^jo_smith@/);
      assert.equal(why, 'café & "switch" 100%');
      assert.ok(Math.abs(untilMs - Date.now() - 4 * HOUR_MS) < 120_000, new Date(untilMs).toISOString());
      assert.match(run.stdout, new RegExp(`^Paused: ${id} by jo_smith@.* To end it: gnt-ha resume ${id}\n$`));
    },
  );

  inWorld('reports an error if the pause could not be saved', {}, async (world) => {
    world.behave('crm_attribute', 'exits-1');
    const run = await world.gntHa('pause');
    assert.equal(run.code, 1);
    assert.match(run.stderr, /^Not paused/m);
    world.behave('crm_attribute', undefined);
    const lost = await world.gntHa('pause');
    assert.equal(lost.code, 1, 'exit code 0 does not prove a pause');
    assert.match(lost.stderr, /cannot be read back/);
  });
});

describe('gnt-ha resume', { concurrency: 3 }, () => {
  inWorld('changes nothing if it cannot read the pauses', {}, async (world) => {
    world.behave('cibadmin', 'exits-1');
    assert.equal((await world.gntHa('resume', '--yes')).code, 1);
    assert.deepEqual(world.calls('crm_attribute'), []);
  });
});
