// How a node claims votes, takes the master role and runs its first pass.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { observeClusterForCli } from '../../../src/cluster/observe.ts';
import type { ClusterSnapshot } from '../../../src/cluster/rules/snapshot.ts';
import type { Env } from '../../../src/env/env.ts';
import {
  LAST_MASTER_FAILOVER_FILE,
  NO_VOTING_SHELL_FRAGMENT_FILE,
  OWN_NODE_MARKED_OFFLINE_FILE,
} from '../../../src/env/paths.ts';
import { readFileOrEmpty } from '../../../src/env/process.ts';
import {
  handleFailedNodesAsNewMaster,
  makeOutdatedNodesVoteForThisNode,
  takeMasterRole,
} from '../../../src/master/failover.ts';
import { startDeadline } from '../../../src/ocf/deadline.ts';
import { SUCCESS } from '../../../src/ocf/result.ts';
import { SHUTTING_DOWN_ATTRIBUTE } from '../../../src/pacemaker/attributes.ts';
import { setLocalNodeAttribute } from '../../../src/permissions/records.ts';
import { Reason } from '../../../src/problems/codes.ts';
import { openEventLog } from '../../../src/state/event-log.ts';
import { isVotingDisabled, markConfigOutdated } from '../../../src/state/run-state.ts';
import { contextOf, ssconfOf, withLog, withNetError, withoutDns } from '../cluster/envs.ts';
import { type IdleCluster, idleCluster } from '../idle-cluster.ts';
import { printed } from '../pacemaker/fixtures.ts';
import { permissionContextWith } from '../permissions/contexts.ts';

const FORBIDDEN = permissionContextWith({ 'no-quorum': 'there is no quorum' });

const observe = (env: Env) => observeClusterForCli(env, ssconfOf(env).nodeList);

async function clusterAfter(...commands: readonly string[]): Promise<IdleCluster> {
  const cluster = await idleCluster({ domain: '' });
  cluster.command(...commands);
  await cluster.pass(3);
  return cluster;
}

/** Returns an `Env` whose calls of one procedure of noded time out. */
function withoutProcedure(env: Env, path: string): Env {
  const { net } = withNetError(env, 'httpsPost', 'ETIMEDOUT');
  return {
    ...env,
    net: { ...net, httpsPost: (post) => (post.path === path ? net : env.net).httpsPost(post) },
  };
}

describe('a claim of votes', () => {
  /** Lets h2 claim the votes of h3 and of the running master h1. */
  async function claim(
    cluster: IdleCluster,
    failingProcedure = '',
    permissionContext = permissionContextWith(),
  ) {
    const log: string[] = [];
    const ssconf = await cluster.on('h2', ssconfOf);
    const request = { do: 'claim-votes', nodes: ['h3', 'h1'], me: 'h2', ssconf, permissionContext } as const;
    assert.ok(cluster.host('h1').addresses.has(ssconf.masterIp));
    const result = await cluster.on('h2', (env) =>
      makeOutdatedNodesVoteForThisNode(
        withoutProcedure(withoutDns(withLog(env, log)), failingProcedure),
        request,
      ),
    );

    await cluster.pass(1);
    const hasIp = cluster.host('h1').addresses.has(ssconf.masterIp);
    return { result, log: log.join('\n'), hasIp, luxid: cluster.ganeti.daemonState('h1', 'luxid') };
  }

  it('makes the nodes name this node, and stops the daemons and the master IP of a predecessor', async () => {
    const cluster = await clusterAfter();
    assert.deepEqual(await claim(cluster), {
      result: SUCCESS,
      log: 'these nodes now name this node as master: h3, h1',
      hasIp: false,
      luxid: 'stopped',
    });
    for (const host of ['h1', 'h3']) assert.equal((await cluster.on(host, ssconfOf)).masterNode, 'h2');
  });

  it('removes the leftover master IP of a predecessor whose daemons have stopped', async () => {
    const { result, hasIp } = await claim(
      await clusterAfter('kill-daemon h1 luxid', 'kill-daemon h1 wconfd', 'kill-daemon h1 rapi'),
    );
    assert.deepEqual([result, hasIp], [SUCCESS, false]);
  });

  it('goes on with a warning if the master IP stays', async () => {
    const { result, hasIp, log } = await claim(await clusterAfter(), '/node_deactivate_master_ip');
    assert.deepEqual([result, hasIp], [SUCCESS, true]);
    assert.match(log, /^h1 still has the master IP [\d.]+; remove it there/);
  });

  it('fails if the daemons of the predecessor cannot be stopped', async () => {
    const { result } = await claim(await clusterAfter(), '/node_stop_master');
    assert.match(JSON.stringify(result), /h1 may still run or vote/);
  });

  it('fails, and stops nothing, if the name cannot be written', async () => {
    const { result, luxid } = await claim(await clusterAfter(), '/write_ssconf_files');
    assert.match(JSON.stringify(result), /h3 may still run or vote/);
    assert.equal(luxid, 'running');
  });
});

interface Takeover {
  readonly noVoting?: boolean;
  readonly permissionContext?: typeof FORBIDDEN;
  readonly timeoutMs?: number;
  /** Programs that replace the simulated ones. */
  readonly programs?: Record<string, (env: Env) => ReturnType<Env['run']>>;
}

/** Lets h2 take the role from h1. Before that, h2 knows that it is offline and may skip the vote. */
function take(
  cluster: IdleCluster,
  {
    noVoting = false,
    permissionContext = permissionContextWith(),
    timeoutMs = 120_000,
    programs,
  }: Takeover = {},
) {
  cluster.world.programs.delete('ganeti-maintd');
  return cluster.on('h2', async (env) => {
    markConfigOutdated(env, 999);
    env.files.write(NO_VOTING_SHELL_FRAGMENT_FILE, '');
    const request = {
      do: 'take-master-role',
      me: 'h2',
      ssconf: ssconfOf(env),
      cluster: await observe(env),
      noVoting,
      permissionContext,
    } as const;

    const log: string[] = [];
    const failover = { timeoutMs: 0, endMs: 0 };
    const run: Env['run'] = async (command) => {
      const outcome = await (programs?.[command.program]?.(env) ?? env.run(command));
      if (command.args[0] === 'master-failover') {
        Object.assign(failover, { timeoutMs: command.timeoutMs, endMs: env.clock.now() });
      }
      return outcome;
    };
    const result = await takeMasterRole(
      contextOf(withLog({ ...env, run }, log)),
      request,
      startDeadline(env.clock, timeoutMs, 0),
    );

    return {
      result,
      log: log.join('\n'),
      timeoutMs: failover.timeoutMs,
      waitedMs: env.clock.now() - failover.endMs,
      isKnownOffline: readFileOrEmpty(env, OWN_NODE_MARKED_OFFLINE_FILE) !== '',
      isVotingDisabled: isVotingDisabled(env),
      record: readFileOrEmpty(env, LAST_MASTER_FAILOVER_FILE),
      events: openEventLog(env, 'test')
        .recent('master-taken', 60_000)
        .map(({ from, to, text }) => [from, to, text]),
    };
  });
}

const REFUSED: Takeover = { programs: { 'gnt-cluster': async () => printed('Not now', 1) } };

describe('a takeover', () => {
  it("moves the role with Ganeti's vote, and is recorded", async () => {
    const cluster = await clusterAfter();
    const { result, events, record, isKnownOffline, log, waitedMs } = await take(cluster);
    assert.deepEqual([result, events, isKnownOffline], [SUCCESS, [['h1', 'h2', 'exit 0']], false]);
    assert.deepEqual(
      cluster.ganeti.hostsWithLuxid().map(({ name }) => name),
      ['h2'],
    );
    assert.ok(cluster.effects('run').includes('gnt-cluster master-failover'));
    assert.match(record, / 0 h1\n$/);
    assert.match(log, /^taking the master role from h1 \(member\)$/m);
    assert.ok(waitedMs < 1_000);
  });

  it('skips the vote on request, and succeeds whatever the exit code is', async () => {
    const cluster = await clusterAfter('failovers exit-1-after');
    const { result, events } = await take(cluster, { noVoting: true });
    assert.deepEqual([result, events], [SUCCESS, [['h1', 'h2', "exit 1, without Ganeti's vote"]]]);
    assert.ok(cluster.effects('run').includes('gnt-cluster master-failover --no-voting --yes-do-it'));
  });

  it('that Ganeti refuses leaves an idle master running, and restores the vote', async () => {
    const cluster = await clusterAfter();
    const taken = await take(cluster, REFUSED);
    assert.match(JSON.stringify(taken.result), /h1 is still master/);
    assert.match(taken.log, /master-failover, exit 1: "Not now"/);
    assert.deepEqual([taken.isVotingDisabled, taken.isKnownOffline, taken.record], [false, true, '']);
    assert.deepEqual(cluster.effects('noded', 'luxid'), []);
    assert.ok(taken.waitedMs < 1_000);
  });

  it('does not begin without quorum', async () => {
    const cluster = await clusterAfter();
    assert.match((await take(cluster, { permissionContext: FORBIDDEN })).log, /failed: there is no quorum/);
    assert.equal(cluster.ganeti.masterByConfig(), 'h1');
  });

  it('fails and is not recorded if the master daemons do not start', async () => {
    const { result, events, isKnownOffline } = await take(await clusterAfter('failovers dies'), {
      timeoutMs: 10_000,
    });
    assert.ok(JSON.stringify(result).includes(Reason.masterDaemonsNotStarted));
    assert.deepEqual([events, isKnownOffline], [[], true]);
  });

  it('keeps 20 s for the daemons, but at most half of its time', async () => {
    const cluster = await clusterAfter();
    assert.equal((await take(cluster, REFUSED)).timeoutMs, 100_000);
    assert.equal((await take(cluster, { ...REFUSED, timeoutMs: 30_000 })).timeoutMs, 15_000);
  });
});

describe('before the failover, the old master', () => {
  it('is stopped if it has unfinished jobs', async () => {
    const cluster = await clusterAfter('delay-job h3 5m');
    assert.match(
      (await take(cluster, REFUSED)).log,
      /h1 has unfinished jobs, and its master daemons were stopped first/,
    );
    assert.match(cluster.effects('noded').join(), /node_stop_master/);
  });

  it('is asked to stop if it goes down, and a failure is logged', async () => {
    const cluster = await clusterAfter('stop-daemon h1 noded');
    await cluster.on('h1', (env) => setLocalNodeAttribute(env, SHUTTING_DOWN_ATTRIBUTE, '1'));
    assert.match(
      (await take(cluster, REFUSED)).log,
      /h1 goes down, and its master daemons did not stop in time/,
    );
  });

  it('is not asked if it is dead', async () => {
    const cluster = await clusterAfter('delay-job h3 5m');
    cluster.command('power-off h1');
    await cluster.pass(15);
    await take(cluster, REFUSED);
    assert.deepEqual(cluster.effects('noded'), []);
  });

  it('is not asked if its address is unknown', async () => {
    const cluster = await clusterAfter('delay-job h3 5m');
    cluster.ganeti.corruptSsconf('h2', 'node_primary_ips', `h2 ${cluster.host('h2').address}\n`);
    await take(cluster, REFUSED);
    assert.deepEqual(cluster.effects('noded'), []);
  });
});

describe('the pass during the failover', () => {
  it('runs once luxid answers, and then starts the maintenance daemon', async () => {
    const cluster = await clusterAfter();
    const seen: string[] = [];
    const start = async (env: Env) => {
      seen.push(readFileOrEmpty(env, LAST_MASTER_FAILOVER_FILE) + cluster.effects('luxid').join());
      return printed('');
    };
    await take(cluster, { programs: { 'ganeti-maintd': start } });
    assert.equal(seen.length, 1);
    assert.match(seen.join(), /^\d+ 1 h1\n.*"Query"/s);
  });

  it('cannot make the takeover fail', async () => {
    const { result, log } = await take(await clusterAfter(), {
      programs: { 'ganeti-maintd': () => assert.fail('a bug') },
    });
    assert.equal(result, SUCCESS);
    assert.match(log, /the pass during the failover failed: a bug/);
  });

  it('delays the takeover by at most 10 s', async () => {
    const { result, waitedMs } = await take(await clusterAfter(), {
      programs: { 'ganeti-maintd': () => new Promise(() => {}) },
    });
    assert.deepEqual([result, Math.round(waitedMs / 1_000)], [SUCCESS, 10]);
  });

  for (const [when, me, commands] of [
    ['ssconf names another master', 'h1', ['name-master h2 h1']],
    ['luxid names another master', 'h2', ['name-master h2 h1']],
    ['luxid has not won its vote', 'h1', ['remove-pid-file h1 luxid']],
    ['luxid answers with errors', 'h1', ['spoil-daemon h1 luxid']],
  ] as const) {
    it(`does not run while ${when}`, async () => {
      const cluster = await clusterAfter(...commands);
      const log: string[] = [];
      await cluster.on('h1', async (env) => {
        const request = {
          do: 'take-master-role',
          me,
          ssconf: ssconfOf(env),
          cluster: await observe(env),
          noVoting: false,
          permissionContext: FORBIDDEN,
        } as const;
        await takeMasterRole(contextOf(withLog(env, log)), request, startDeadline(env.clock, 5_000));
      });
      assert.doesNotMatch([...cluster.effects('run'), ...log].join(), /ganeti-maintd|GNH011/);
    });
  }
});

describe('the first pass of a master', () => {
  function pass(cluster: IdleCluster, known?: ClusterSnapshot) {
    return cluster.on('h1', (env) => handleFailedNodesAsNewMaster(contextOf(env), 0, known));
  }

  it('reuses a snapshot only while it is valid', async () => {
    const cluster = await clusterAfter();
    const known = (await pass(cluster)) ?? assert.fail('nothing was observed');
    assert.equal((await pass(cluster, known))?.observedMs, known.observedMs);
    await cluster.pass(8);
    assert.ok(Number((await pass(cluster, known))?.observedMs) > known.observedMs);
  });

  it('logs an error instead of throwing it, and does nothing without ssconf', async () => {
    const cluster = await clusterAfter('remove-ssconf h2 master_node');
    const log: string[] = [];
    const passWithBug = (env: Env) =>
      handleFailedNodesAsNewMaster(contextOf(withLog({ ...env, run: () => assert.fail('a bug') }, log)), 0);
    for (const host of ['h1', 'h2']) assert.equal(await cluster.on(host, passWithBug), undefined);
    assert.deepEqual(log, ['GNH011 the pass after the start failed: a bug']);
  });
});
