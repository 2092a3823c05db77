// After fencing, an old master may be up again before the failover has finished. It may still have the master IP.
import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { inWorld } from './in-world.ts';
import { watchingMaster } from './watching-master.ts';

/** Every host has the address HERE. No host has the address ELSEWHERE (TEST-NET-1). */
const HERE = '127.0.0.1\n';
const ELSEWHERE = '192.0.2.7\n';
const MASTER_IP = '/var/lib/ganeti/ssconf_master_ip';
const IP_MISSING = '/run/ganeti-ha/master-ip.owed';

describe('an old master that has rebooted quickly', { concurrency: 3 }, () => {
  inWorld(
    'removes the master IP from its interface if it is no longer master',
    { master: 2 },
    async (world) => {
      world.put(MASTER_IP, HERE);
      world.behave('ip', 'prints-answer');
      const shown = [{ ifname: 'eth0', addr_info: [{ family: 'inet', local: '127.0.0.1', prefixlen: 24 }] }];
      world.put('/answers/ip', JSON.stringify(shown));
      await world.run('ganeti-node', 'start');
      const [show, remove] = world.calls('ip');
      assert.deepEqual(show?.args, ['-json', 'address', 'show', 'to', '127.0.0.1']);
      assert.deepEqual(remove?.args, ['address', 'del', '127.0.0.1/24', 'dev', 'eth0']);
    },
  );
});

describe('a failover that ended without the master IP', { concurrency: 3 }, () => {
  inWorld('is reported, and only one job is submitted to activate the master IP', {}, async (world) => {
    world.put(MASTER_IP, ELSEWHERE);
    world.put(IP_MISSING, '1\n');
    const luxid = await watchingMaster(world);
    const run = await world.run('ganeti-node', 'monitor');
    assert.match(run.told, /^GNH114 .*192\.0\.2\.7/);
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(
      luxid.jobs.map(({ ops }) => ops.map(({ OP_ID }) => OP_ID)),
      [['OP_CLUSTER_ACTIVATE_MASTER_IP']],
    );
  });

  inWorld('needs no job if this host already has the address', {}, async (world) => {
    world.put(MASTER_IP, HERE);
    world.put(IP_MISSING, '1\n');
    const luxid = await watchingMaster(world);
    const run = await world.run('ganeti-node', 'monitor');
    assert.deepEqual([run.code, luxid.jobs.length], [0, 0], run.stderr);
    assert.equal(world.read(IP_MISSING), undefined);
  });
});
