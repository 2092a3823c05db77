import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { inWorld } from './in-world.ts';
import { fence, offlined, watchingMaster } from './watching-master.ts';
import type { World } from './world.ts';

const HOUR_MS = 3_600_000;

/** Sets our cluster properties in Pacemaker, by name. They contain pauses and lifted limits. */
function order(world: World, properties: Readonly<Record<string, string>>): void {
  const pairs = Object.entries(properties).map(
    ([name, value]) => `<nvpair id="ganeti-ha-${name}" name="${name}" value="${value}"/>`,
  );
  const set = `<cluster_property_set id="ganeti-ha-orders">${pairs.join('')}</cluster_property_set>`;
  world.put('/answers/cibadmin', `<crm_config>${set}</crm_config>`);
  // Pacemaker changes this file, too. The agents notice the change there.
  world.put('/var/lib/pacemaker/cib/cib.xml', `<cib>${set}<configuration><nodes/></configuration></cib>`);
}

/** Returns the value of an override that ends at `untilMs`. It was set one hour before that. */
function until(untilMs: number, why = ''): string {
  const iso = (ms: number): string => new Date(ms).toISOString();
  return `${iso(untilMs)} ${iso(untilMs - HOUR_MS)} root@h2 ${why}`.trim();
}

function removed(world: World): readonly (string | undefined)[] {
  return world
    .calls('crm_attribute')
    .filter(({ args }) => args.includes('--delete'))
    .map(({ args }) => args[args.indexOf('--name') + 1]);
}

describe('a pause', { concurrency: 3 }, () => {
  inWorld('is reported with its decoded reason', {}, async (world) => {
    await watchingMaster(world);
    order(world, { 'ganeti-ha-pause-1a2b3c': until(Date.now() + HOUR_MS, 'caf%C3%A9 &amp; switch') });
    const rest = await world.run('ganeti-node', 'monitor');
    assert.equal(rest.code, 190);
    assert.match(
      rest.told,
      /^GNH320 Paused \(1a2b3c by root@h2 until .* UTC: café & switch\); .* gnt-ha resume --all$/,
    );
  });

  inWorld('that has expired has no effect, and is removed an hour later', {}, async (world) => {
    const luxid = await watchingMaster(world);
    order(world, {
      'ganeti-ha-pause-aaaaaa': until(Date.now() - 60_000),
      'ganeti-ha-pause-bbbbbb': until(Date.now() - HOUR_MS - 60_000),
    });
    fence(world, 'h3');
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(offlined(luxid), ['h3.lab.test']);
    assert.deepEqual(removed(world), ['ganeti-ha-pause-bbbbbb']);
  });

  inWorld('with an unreadable value is still active', {}, async (world) => {
    const luxid = await watchingMaster(world);
    order(world, { 'ganeti-ha-pause-1a2b3c': 'do not touch anything!' });
    fence(world, 'h3');
    const run = await world.run('ganeti-node', 'monitor');
    assert.match(run.told, /do not touch anything!/);
    assert.deepEqual(luxid.jobs, []);
  });

  for (const behaviour of ['exits-1', 'prints-garbage']) {
    inWorld(`is assumed, and nothing is submitted, while cibadmin ${behaviour}`, {}, async (world) => {
      const luxid = await watchingMaster(world);
      world.behave('cibadmin', behaviour);
      fence(world, 'h3');
      const run = await world.run('ganeti-node', 'monitor');
      assert.equal(run.code, 190);
      assert.match(run.told, /^GNH321 /);
      assert.deepEqual(luxid.jobs, []);
      world.behave('cibadmin', 'prints-answer');
      await world.run('ganeti-node', 'monitor');
      assert.deepEqual(offlined(luxid), ['h3.lab.test'], 'it is asked again at once');
    });
  }

  inWorld('does not prevent that the offline job of a rejoined node is cancelled', {}, async (world) => {
    const luxid = await watchingMaster(world);
    fence(world, 'h3');
    await world.run('ganeti-node', 'monitor');
    order(world, { 'ganeti-ha-pause-1a2b3c': until(Date.now() + HOUR_MS) });
    world.pacemaker({});
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(luxid.cancelled, [1]);
  });
});

describe('the release of a node from the offline limit', { concurrency: 3 }, () => {
  inWorld(
    'lets the pass mark the node offline, and is removed when the job has succeeded',
    { size: 5 },
    async (world) => {
      const luxid = await watchingMaster(world);
      const one = { parameters: { max_offline: '1' } };
      fence(world, 'h4', 'h5');
      const blockedOne = await world.run('ganeti-node', 'monitor', one);
      assert.match(blockedOne.told, /^GNH304 .* gnt-ha release h5\.lab\.test$/);
      order(world, { 'ganeti-ha-release-h5.lab.test': until(Date.now() + 600_000) });
      await world.run('ganeti-node', 'monitor', one);
      assert.deepEqual(offlined(luxid), ['h4.lab.test', 'h5.lab.test']);
      assert.deepEqual(removed(world), [], 'its job may still fail');
      world.put('/var/lib/ganeti/ssconf_offline_nodes', 'h4.lab.test\nh5.lab.test\n');
      for (const job of luxid.jobs) job.status = 'success';
      await world.run('ganeti-node', 'monitor', one);
      assert.deepEqual(removed(world), ['ganeti-ha-release-h5.lab.test']);
    },
  );

  inWorld('has no effect on an online node, and is removed at once', {}, async (world) => {
    const luxid = await watchingMaster(world);
    order(world, { 'ganeti-ha-release-h3.lab.test': until(Date.now() + 600_000) });
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(luxid.jobs, []);
    assert.deepEqual(removed(world), ['ganeti-ha-release-h3.lab.test']);
  });
});
