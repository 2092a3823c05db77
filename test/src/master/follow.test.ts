// When a node gives way to the working master, and when it declares that nothing runs on it.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { observeClusterForCli } from '../../../src/cluster/observe.ts';
import { findNode } from '../../../src/cluster/rules/node.ts';
import type { Env } from '../../../src/env/env.ts';
import { MASTER_STARTING_MARKER_FILE } from '../../../src/env/paths.ts';
import { formatProcessIdentity } from '../../../src/env/process.ts';
import { KVM_DIR } from '../../../src/ganeti/qmp.ts';
import {
  followPacemakersMaster,
  updateYieldedAttributeInProbe,
  updateYieldedToMasterAttribute,
} from '../../../src/master/follow.ts';
import type { FollowMasterTrigger } from '../../../src/master/rules/follow.ts';
import { YIELDED_TO_MASTER_ATTRIBUTE } from '../../../src/pacemaker/attributes.ts';
import { Reason } from '../../../src/problems/codes.ts';
import { markMasterStarted, readOutdatingSerial } from '../../../src/state/run-state.ts';
import { contextOf, ssconfOf, withLog, withOutput, withoutDns } from '../cluster/envs.ts';
import { type IdleCluster, idleCluster } from '../idle-cluster.ts';

const CONFIG_FILE = '/var/lib/ganeti/config.data';

/** Returns a cluster whose master h2 has missed a failover to h1, where Pacemaker runs the role. */
async function withTwoMasters(...commands: readonly string[]): Promise<IdleCluster> {
  const cluster = await idleCluster({ domain: '', master: 'h2' });
  cluster.command('kill-daemon h2 noded', 'master-failover h1 no-voting');
  await cluster.pass(5);
  cluster.command(...commands);
  await cluster.pass(1);
  return cluster;
}

/** Lets h2 follow. `wrap` runs after h2 has read its ssconf. */
async function follow(
  cluster: IdleCluster,
  wrap = (env: Env) => env,
  occasion: FollowMasterTrigger = 'claim',
) {
  const log: string[] = [];
  return await cluster.on('h2', async (env) => {
    const self = { me: 'h2', ssconf: ssconfOf(env) };
    const hasFollowed = await followPacemakersMaster(withLog(wrap(env), log), self, occasion);
    const state = [hasFollowed, ssconfOf(env).masterNode, cluster.ganeti.daemonState('h2', 'luxid')];
    return {
      state,
      log: log.join('\n'),
      offlineSerial: readOutdatingSerial(env) ?? 0,
    };
  });
}

const FOLLOWS = [true, 'h1', 'stopped'];
const STAYS = [false, 'h2', 'running'];

describe('a replaced master', () => {
  it('names the working master, stops its daemons, and records that its configuration is outdated', async () => {
    const cluster = await withTwoMasters();
    const serial = cluster.ganeti.configOf('h1')?.serial_no;
    cluster.host('h2').disk.remove(CONFIG_FILE);
    const { state, log, offlineSerial } = await follow(cluster);
    assert.deepEqual([state, offlineSerial], [FOLLOWS, serial]);
    assert.match(log, /now names h1 as master, in place of h2/);
  });

  it('records a serial above its own if the working master reports none', async () => {
    const cluster = await withTwoMasters('kill-daemon h1 confd');
    const { state, offlineSerial } = await follow(cluster);
    assert.deepEqual([state, offlineSerial - 1], [FOLLOWS, cluster.ganeti.configOf('h2')?.serial_no]);
  });

  it('stops its daemons and reports a problem if it cannot store the name', async () => {
    const { state, log } = await follow(await withTwoMasters('disk-read-only h2'));
    assert.deepEqual(state, [false, 'h2', 'stopped']);
    assert.ok(log.includes(Reason.masterDaemonsNotStopped));
  });

  it('gives way although a third node is in maintenance', async () => {
    assert.deepEqual((await follow(await withTwoMasters('maintenance h3'))).state, FOLLOWS);
  });

  for (const command of ['maintenance h1', 'maintenance-mode on', 'name-master h3 h1', 'hang-pacemaker h2']) {
    it(`does not give way after ${command}`, async () => {
      assert.deepEqual((await follow(await withTwoMasters(command))).state, STAYS);
    });
  }

  const edits: Record<string, (xml: string) => string> = {
    'there is no quorum': (xml) => xml.replace('with_quorum="true"', 'with_quorum="false"'),
    'the holder of the role is not online': (xml) => xml.replace('online="true"', 'online="false"'),
    'the state of the nodes is unknown': (xml) => (xml.includes('<current_dc') ? '' : xml),
    'the role runs on two nodes': (xml) =>
      xml.replace(/<resource id="ganeti-master"[^>]*>/, '$&<node name="h3" id="3"/>'),
    'Pacemaker runs the role here': (xml) =>
      xml.replace(/(<resource id="ganeti-master"[^>]*>\s*<node name=)"h1"/, '$1"h2"'),
  };
  for (const [when, edit] of Object.entries(edits)) {
    it(`does not give way if ${when}`, async () => {
      const cluster = await withTwoMasters();
      const { state } = await follow(cluster, (env) => withOutput(env, 'crm_mon', edit));
      assert.deepEqual([state, cluster.effects('noded')], [STAYS, []]);
    });
  }

  const races: Record<string, (env: Env) => unknown> = {
    'the role has started here': markMasterStarted,
    'the role is starting here': (env) =>
      env.files.write(MASTER_STARTING_MARKER_FILE, formatProcessIdentity(env)),
    'it has learned of another master': (env) =>
      env.files.write('/var/lib/ganeti/ssconf_master_node', 'h3\n'),
  };
  for (const [when, change] of Object.entries(races)) {
    it(`does not give way if ${when} meanwhile`, async () => {
      const { state, offlineSerial } = await follow(await withTwoMasters(), (env) => {
        change(env);
        return env;
      });
      assert.deepEqual([state[0], offlineSerial], [false, 0]);
    });
  }
});

it('an offline node that was not master changes only the name, and only once', async () => {
  const cluster = await idleCluster({ domain: '', offline: ['h2'] });
  cluster.command('name-master h3 h2');
  const { masterIp } = await cluster.on('h2', ssconfOf);
  cluster.host('h2').addresses.add(masterIp);
  assert.deepEqual((await follow(cluster, undefined, 'routine')).state, FOLLOWS);
  assert.ok(cluster.host('h2').addresses.has(masterIp));
  assert.deepEqual((await follow(cluster, undefined, 'routine')).state, [false, 'h1', 'stopped']);
});

it('the holder of the role does not ask itself whether to follow', async () => {
  const cluster = await idleCluster({ domain: '', master: 'h2' });
  const hasFollowed = await cluster.on('h1', (env) =>
    followPacemakersMaster(env, { me: 'h1', ssconf: ssconfOf(env) }, 'claim'),
  );
  assert.deepEqual([hasFollowed, cluster.effects('noded')], [false, []]);
});

describe('the declaration that a node has given way', () => {
  const readOwnNode = async (env: Env) =>
    findNode(await observeClusterForCli(env, ['h1', 'h2', 'h3']), env.host.nodename).pacemaker;
  const readDeclaration = async (env: Env) =>
    (await readOwnNode(env))?.attributes[YIELDED_TO_MASTER_ATTRIBUTE];

  /** Returns a cluster in which all nodes name a master that is not among their candidates. */
  async function forked(description: Parameters<typeof idleCluster>[0] = {}): Promise<IdleCluster> {
    const cluster = await idleCluster({ hosts: 4, domain: '', candidates: ['h1', 'h2'], ...description });
    cluster.command('name-master h4 h1 h2 h3');
    return cluster;
  }

  function publish(cluster: IdleCluster, me = 'h2'): Promise<string | undefined> {
    return cluster.on(me, async (env) => {
      await updateYieldedToMasterAttribute(
        withoutDns(env),
        { me, ssconf: ssconfOf(env) },
        await readOwnNode(env),
      );
      return await readDeclaration(env);
    });
  }

  it('is made once by an idle node, and withdrawn once when the node accepts its master', async () => {
    const cluster = await forked();
    const countWrites = () =>
      cluster.effects('run').filter((line) => line.includes(YIELDED_TO_MASTER_ATTRIBUTE)).length;
    for (const writes of [1, 0]) assert.deepEqual([await publish(cluster), countWrites()], ['h4', writes]);
    cluster.command('name-master h1 h2');
    for (const writes of [1, 0]) {
      assert.deepEqual([await publish(cluster), countWrites()], [undefined, writes]);
    }
  });

  it('is not made while one master daemon runs', async () => {
    const cluster = await forked();
    cluster.command('kill-daemon h1 luxid');
    await cluster.pass(2);
    assert.equal(await publish(cluster, 'h1'), undefined);
  });

  it('is not made while a guest runs', async () => {
    assert.equal(
      await publish(await forked({ instances: [{ name: 'web', template: 'plain', primary: 'h2' }] })),
      undefined,
    );
  });

  it('needs an answer of noded if there is another hypervisor than KVM', async () => {
    const cluster = await forked();
    cluster.ganeti.corruptSsconf('h2', 'hypervisor_list', 'kvm\nxen-pvm\n');
    assert.equal(await publish(cluster), 'h4');
    cluster.command('kill-daemon h2 noded');
    assert.equal(await publish(cluster), undefined);
  });

  for (const [node, change] of Object.entries<(cluster: IdleCluster) => unknown>({
    'that is no candidate': ({ ganeti }) => ganeti.corruptSsconf('h2', 'master_candidates', 'h1\n'),
    'without a configuration': ({ host }) => host('h2').disk.remove(CONFIG_FILE),
  })) {
    it(`follows the pid files of KVM on a node ${node}`, async () => {
      const cluster = await forked();
      change(cluster);
      cluster.ganeti.corruptSsconf('h2', 'hypervisor_list', 'kvm\n');
      assert.deepEqual([await publish(cluster), cluster.effects('noded')], ['h4', []]);
      cluster.host('h2').disk.put(`${KVM_DIR}/pid/web`, '42\n');
      assert.equal(await publish(cluster), undefined);
    });
  }

  it('is made by a probe too, if the node is idle and has ssconf', async () => {
    const cluster = await forked();
    cluster.command('remove-ssconf h3 master_node');
    for (const [host, expected] of Object.entries({ h1: undefined, h2: 'h4', h3: undefined })) {
      await cluster.on(host, (env) => updateYieldedAttributeInProbe(contextOf(env)));
      assert.equal(await cluster.on(host, readDeclaration), expected);
    }
  });
});
