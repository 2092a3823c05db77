// What a node learns from the others about the master, and about whether they are up.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  askCandidatesWhoIsMaster,
  askIfNodesAreUp,
  askNodeWhoIsMaster,
  askPeersAndReadOwnConfigSerial,
  findAnsweringNodes,
  findSignOfLife,
  queryConfigsNamingOtherMaster,
  readSerialMarkingSelfOffline,
  recordCandidatesUnawareOfMaster,
} from '../../../src/cluster/peers.ts';
import type { WhoIsMasterQuery } from '../../../src/cluster/rules/votes.ts';
import type { Env } from '../../../src/env/env.ts';
import { CANDIDATES_UNAWARE_OF_MASTER_FILE } from '../../../src/env/paths.ts';
import { readFileOrEmpty } from '../../../src/env/process.ts';
import { DEADLINE_PASSED_CODE } from '../../../src/ocf/deadline.ts';
import { formatPowerCyclePropertyName } from '../../../src/pacemaker/power-cycles.ts';
import { setProperty } from '../../../src/permissions/records.ts';
import {
  markConfigOutdated,
  markMasterStarted,
  markMasterSteppedDown,
} from '../../../src/state/run-state.ts';
import { writeShunEntries } from '../../../src/state/shunned-nodes.ts';
import { type IdleCluster, idleCluster } from '../idle-cluster.ts';
import { ssconfOf, withNetError } from './envs.ts';

const CONFIG_FILE = '/var/lib/ganeti/config.data';

/** The master h1 misses a failover to h2. */
const MISSED_FAILOVER = ['stop-daemon h1 noded', 'master-failover h2 no-voting'];

async function clusterAfter(...commands: readonly string[]): Promise<IdleCluster> {
  const cluster = await idleCluster({ domain: '' });
  cluster.command(...commands);
  await cluster.pass(5);
  return cluster;
}

function poll(cluster: IdleCluster, ...questions: readonly WhoIsMasterQuery[]) {
  return cluster.on('h1', (env) => askPeersAndReadOwnConfigSerial(env, ssconfOf(env), questions));
}

function track(cluster: IdleCluster, when: 'role-started' | 'later'): Promise<string> {
  return cluster.on('h1', async (env) => {
    markMasterStarted(env);
    await recordCandidatesUnawareOfMaster(env, ssconfOf(env), when);
    return env.files.stat(CANDIDATES_UNAWARE_OF_MASTER_FILE).kind === 'missing'
      ? 'none'
      : readFileOrEmpty(env, CANDIDATES_UNAWARE_OF_MASTER_FILE);
  });
}

describe('a poll', () => {
  it('attributes each answer to its node, and leaves out a node without an address', async () => {
    const cluster = await clusterAfter('name-master h2 h3', 'stop-daemon h2 confd');
    const nodes = ['h9', 'h2', 'h3'];
    const { peerAnswers, noded, role, mySerial } = await poll(
      cluster,
      { ask: 'confd', nodes },
      { ask: 'noded', nodes },
      { ask: 'role', nodes, of: 'h2' },
    );

    assert.deepEqual(
      peerAnswers.map(({ peer, report }) => `${peer} ${report.kind}`),
      ['h2 no-reply', 'h3 answered'],
    );
    assert.deepEqual(Object.fromEntries(noded), {
      h2: { kind: 'names', master: 'h1' },
      h3: { kind: 'names', master: 'h2' },
    });
    assert.match(JSON.stringify(role), /"candidate"/);
    assert.equal(mySerial, cluster.ganeti.validConfig().serial_no);
    assert.equal(
      await cluster.on('h1', (env) => askNodeWhoIsMaster(env, ssconfOf(env), { node: 'h3' })),
      'h2',
    );
  });

  it('has no role if no node can be asked, and no serial if only noded is asked', async () => {
    const cluster = await clusterAfter();
    assert.match(
      JSON.stringify((await poll(cluster, { ask: 'role', nodes: ['h9'], of: 'h1' })).role),
      /not asked/,
    );
    assert.equal((await poll(cluster, { ask: 'noded', nodes: ['h2'] })).mySerial, undefined);
  });

  it('explains on request which ConfD is silent because of its clock', async () => {
    const cluster = await idleCluster({ hosts: 5, domain: '' });
    cluster.command('skew h2 10m', 'kill-daemon h3 confd', 'power-off h4');
    const question = { ask: 'confd', nodes: ['h2', 'h3', 'h4', 'h5'] } as const;
    await poll(cluster, question);
    assert.deepEqual(cluster.effects('noded'), []);

    const { peerAnswers } = await poll(cluster, { ...question, explainsSilence: true });
    assert.deepEqual(
      peerAnswers.map(({ report }) => 'clockMs' in report),
      [true, false, false, false],
    );
    assert.equal(cluster.effects('noded').length, 2);
  });

  it('of the candidates asks only members, and adds the own serial only if one names another master', async () => {
    const cluster = await idleCluster({ hosts: 4, domain: '' });
    const ask = () =>
      cluster.on('h1', (env) => askCandidatesWhoIsMaster(env, ssconfOf(env), new Set(['h1', 'h2', 'h3'])));
    const { peerAnswers, mySerial } = await ask();
    assert.deepEqual([peerAnswers.map(({ peer }) => peer), mySerial], [['h2', 'h3'], undefined]);

    cluster.command('stop-daemon h3 noded', ...MISSED_FAILOVER);
    await cluster.pass(5);
    assert.equal((await ask()).mySerial, cluster.ganeti.configOf('h1')?.serial_no);
  });
});

describe('a returning candidate', () => {
  it('is tracked from the start of the role until it names this master', async () => {
    const cluster = await clusterAfter('stop-daemon h3 confd');
    assert.equal(await track(cluster, 'later'), 'none');
    assert.equal(await track(cluster, 'role-started'), 'h3');

    cluster.command('start-daemon h3 confd', 'stop-daemon h2 confd');
    await cluster.pass(5);
    assert.equal(await track(cluster, 'later'), 'none');
  });

  it('of an earlier start is forgotten if there is no other candidate now', async () => {
    const cluster = await idleCluster({ candidates: ['h1'] });
    cluster.host('h1').disk.put(CANDIDATES_UNAWARE_OF_MASTER_FILE, 'h3.lab.test');
    assert.equal(await track(cluster, 'role-started'), 'none');
  });

  it('is marked in a poll while the role runs here', async () => {
    const cluster = await clusterAfter('stop-daemon h3 confd');
    const listMarks = async () =>
      (await poll(cluster, { ask: 'confd', nodes: ['h2', 'h3'] })).peerAnswers.map(
        ({ isReturning }) => isReturning,
      );
    await track(cluster, 'role-started');
    assert.deepEqual(await listMarks(), [undefined, true]);
    await cluster.on('h1', markMasterSteppedDown);
    assert.deepEqual(await listMarks(), [undefined, undefined]);
  });
});

describe('a rival configuration', () => {
  async function listLeads(
    cluster: IdleCluster,
    offlineNodes: readonly string[],
    members: readonly string[],
  ) {
    const rivals = await cluster.on('h1', (env) =>
      queryConfigsNamingOtherMaster(env, { ...ssconfOf(env), offlineNodes }, new Set(members)),
    );
    for (const { role } of rivals) assert.match(JSON.stringify(role), /"candidate"/);
    return Object.fromEntries(rivals.map(({ node, lead }) => [node, lead]));
  }

  it('is found on offline and returning members, with the lead of its serial', async () => {
    const cluster = await clusterAfter(...MISSED_FAILOVER);
    assert.deepEqual(await listLeads(cluster, ['h3'], ['h2', 'h3']), { h3: 1 });
    assert.equal(await track(cluster, 'role-started'), 'h2\nh3');
    assert.deepEqual(await listLeads(cluster, [], ['h2']), { h2: 1 });

    cluster.host('h1').disk.remove(CONFIG_FILE);
    assert.deepEqual(await listLeads(cluster, [], ['h2']), { h2: 0 });
  });

  it('is not found on a node that is silent or names this master', async () => {
    assert.deepEqual(
      await listLeads(await clusterAfter('stop-daemon h3 confd'), ['h2', 'h3'], ['h2', 'h3']),
      {},
    );
  });
});

describe('a node that is asked over the network', () => {
  /** Returns the answer of a node, and whether it counts as running. */
  function ask(cluster: IdleCluster, wrap = (env: Env) => env, node = 'h3') {
    return cluster.on('h1', async (env) => {
      const [answer] = await askIfNodesAreUp(wrap(env), [node], ssconfOf(env));
      const answering = await findAnsweringNodes(wrap(env), [node], ssconfOf(env));
      return [answer?.answers, answering.includes(node)];
    });
  }

  for (const daemon of ['confd', 'noded']) {
    it(`is up although its ${daemon} is stopped`, async () => {
      assert.deepEqual(await ask(await clusterAfter(`stop-daemon h3 ${daemon}`)), [true, true]);
    });
  }

  it("is up if its noded has the cluster's certificate, but rejects ours", async () => {
    const httpsPost = async () =>
      ({ kind: 'failed', code: 'EPROTO', message: '', isAuthentic: true }) as const;
    const cluster = await clusterAfter('stop-daemon h3 confd');
    assert.deepEqual(await ask(cluster, (env) => ({ ...env, net: { ...env.net, httpsPost } })), [true, true]);
  });

  it('is silent without power', async () => {
    assert.deepEqual(await ask(await clusterAfter('power-off h3')), [false, false]);
  });

  it('is silent without an address', async () => {
    const cluster = await clusterAfter();
    const [answer] = await cluster.on('h1', (env) => askIfNodesAreUp(env, ['h9'], ssconfOf(env)));
    assert.deepEqual([answer?.answers, answer?.what], [false, 'not asked: no address is known']);
  });

  it("is a stranger if it answers without the cluster's certificate", async () => {
    const cluster = await clusterAfter('stop-daemon h3 confd');
    assert.deepEqual(await ask(cluster, (env) => withNetError(env, 'httpsPost', 'EPROTO')), [
      'stranger',
      false,
    ]);
  });

  for (const operation of ['probeTcp', 'httpsPost'] as const) {
    it(`does not count as silent if no time was left for ${operation}`, async () => {
      const cluster = await clusterAfter('stop-daemon h3 confd');
      const [answer] = await cluster.on('h1', (env) =>
        askIfNodesAreUp(withNetError(env, operation, DEADLINE_PASSED_CODE), ['h3'], ssconfOf(env)),
      );
      assert.deepEqual([answer?.answers, answer?.what], [undefined, 'not asked: no time was left']);
    });
  }

  it('counts as rebooted only after a power cycle, and if its guests can be listed', async () => {
    const cluster = await clusterAfter();
    assert.deepEqual([await ask(cluster), cluster.effects('noded').length], [[true, true], 2]);
    await cluster.on('h1', (env) => setProperty(env, formatPowerCyclePropertyName('h3'), 'old-boot', 1_000));
    assert.deepEqual(await ask(cluster), ['rebooted', true]);
    cluster.host('h1').disk.remove(CONFIG_FILE);
    assert.deepEqual(await ask(cluster), [true, true]);
  });

  it('is left alone if it was up when it was shunned, even after a power cycle', async () => {
    const cluster = await clusterAfter();
    await cluster.on('h1', (env) => setProperty(env, formatPowerCyclePropertyName('h3'), 'old-boot', 1_000));
    await cluster.on('h1', (env) =>
      writeShunEntries(env, [{ node: 'h3', addresses: [], state: 'shunned-up', serial: 1 }]),
    );
    assert.deepEqual(await ask(cluster), ['shunned', false]);
  });
});

describe('a sign of life', () => {
  /** Looks for a sign of h3. Only this address and port gives the result `code`, and all others time out. */
  async function findSign(target: string, code: string, sshPorts = new Map<string, number>()) {
    const cluster = await clusterAfter('power-off h3');
    const probeTcp: Env['net']['probeTcp'] = async (address, port) => {
      if (`${address}:${port}` !== target) return { kind: 'failed', code: 'ETIMEDOUT', message: '' };
      return code === 'ok' ? { kind: 'ok', value: true } : { kind: 'failed', code, message: '' };
    };
    const ssconf = {
      primaryIps: new Map([['h3', '10.0.0.3']]),
      secondaryIps: new Map([['h3', '10.1.0.3']]),
      sshPorts,
    };
    return await cluster.on('h1', (env) =>
      findSignOfLife({ ...env, net: { ...env.net, probeTcp } }, 'h3', ssconf),
    );
  }

  it('is a connection to SSH on either network', async () => {
    assert.equal(await findSign('10.1.0.3:22', 'ok'), 'it answers at 10.1.0.3');
    assert.equal(await findSign('10.0.0.3:2222', 'ok', new Map([['h3', 2222]])), 'it answers at 10.0.0.3');
  });

  it('is a refused connection', async () => {
    assert.equal(await findSign('10.0.0.3:1811', 'ECONNREFUSED'), 'it answers at 10.0.0.3');
  });

  it('is an answer of ConfD while TCP is blocked', async () => {
    const cluster = await clusterAfter();
    const sign = await cluster.on('h1', (env) =>
      findSignOfLife(withNetError(env, 'probeTcp', 'ETIMEDOUT'), 'h3', ssconfOf(env)),
    );
    assert.match(sign ?? '', /^ConfD answers/);
  });

  it('is assumed if the node cannot be asked', async () => {
    assert.equal(await findSign('10.0.0.3:22', 'EMFILE'), '10.0.0.3 was not asked (EMFILE)');
    const cluster = await clusterAfter();
    assert.equal(
      await cluster.on('h1', (env) => findSignOfLife(env, 'h9', ssconfOf(env))),
      'its address is not known',
    );
  });

  it('is missing if the host cannot be reached', async () => {
    assert.equal(await findSign('10.0.0.3:22', 'EHOSTUNREACH'), undefined);
  });
});

it('a node knows that it is offline until its configuration has reached that serial', async () => {
  const cluster = await clusterAfter();
  const serial = cluster.ganeti.validConfig().serial_no;
  await cluster.on('h2', (env) => {
    assert.equal(readSerialMarkingSelfOffline(env), undefined);
    markConfigOutdated(env, serial);
    assert.equal(readSerialMarkingSelfOffline(env), undefined);
    markConfigOutdated(env, serial + 1);
    assert.equal(readSerialMarkingSelfOffline(env), serial + 1);
    env.files.remove(CONFIG_FILE);
    assert.equal(readSerialMarkingSelfOffline(env), serial + 1);
  });
});
