// The pass of `ganeti-node`: its errors, what it reports, and how much a new master asks.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import { createRealEnv } from '../../../src/env/real.ts';
import { CONFD_REQUEST } from '../../../src/ganeti/confd.ts';
import { reportNodesNotMarkedOffline } from '../../../src/nodes/report.ts';
import { isOffliningTemporarilyBlocked } from '../../../src/nodes/rules/offline.ts';
import { readOcfCall } from '../../../src/ocf/call.ts';
import { runNodePass } from '../../../src/ocf-actions/node-pass.ts';
import { openEventLog } from '../../../src/state/event-log.ts';
import { parseCluster, parseCommands } from '../../simulator/scenario/cluster.ts';
import { runScenario } from '../../simulator/scenario/scenario.ts';
import type { World } from '../../simulator/world/world.ts';
import { onMachine } from '../ganeti/on-machine.ts';

it('an internal error in a pass is returned as a reason and logged, not thrown', async () => {
  const logged: string[] = [];
  const real = createRealEnv({}, (_level, message) => logged.push(message));
  const files = {
    ...real.files,
    list: () => {
      throw new RangeError('Invalid time value');
    },
    remove: () => ({ kind: 'done' }) as const,
  };
  const env: Env = { ...real, files };
  const reasons = await runNodePass(
    {
      env,
      call: readOcfCall('ganeti-node', ['monitor'], {}),
      simulations: { active: () => undefined, refused: [] },
    },
    { trigger: 'monitor', notifiedFenced: [], passWaitMs: 0 },
  );
  assert.deepEqual(
    reasons.map(({ code }) => code),
    ['GNH011'],
  );
  assert.match(reasons[0]?.text ?? '', /Invalid time value/);
  assert.match(logged.join('\n'), /GNH011.*monitor.*Invalid time value/);
});

const BLOCKED = {
  about: 'offline',
  node: 'h3',
  kind: 'blocked',
  rule: 'fencing',
  text: 'the fencing of h3 runs',
} as const;

onMachine('a running fencing is logged at once and reported after a minute', ({ env }) => {
  assert.equal(isOffliningTemporarilyBlocked(BLOCKED), true);
  const nowMs = env.clock.now();
  const reportedAfter = (ageMs: number): readonly string[] => {
    const laterEnv: Env = { ...env, clock: { ...env.clock, now: () => nowMs + ageMs } };
    const eventLog = openEventLog(laterEnv, 'monitor');
    reportNodesNotMarkedOffline(
      [BLOCKED],
      { states: [], evidence: new Map(), answer: { kind: 'unavailable', message: '' } },
      eventLog,
      nowMs + ageMs,
    );
    assert.equal(eventLog.entries().filter(({ event }) => event === 'blocked').length, 1);
    return eventLog.reasons().map(({ code }) => code);
  };
  assert.deepEqual(reportedAfter(0), []);
  assert.deepEqual(reportedAfter(59_999), []);
  assert.deepEqual(reportedAfter(60_000), ['GNH303']);
});

onMachine('each rule that blocks has its code, and only a wrong name is permanent', (machine) => {
  const codes = {
    evidence: 'GNH303',
    limit: 'GNH304',
    'no-quorum': 'GNH102',
    name: 'GNH306',
    master: 'GNH309',
    unknown: 'GNH309',
  } as const;
  for (const [rule, code] of Object.entries(codes) as [keyof typeof codes, string][]) {
    const decision = { about: 'offline', kind: 'blocked', node: 'h3', rule, text: 'so it is' } as const;
    const eventLog = openEventLog(machine.env, 'monitor');
    reportNodesNotMarkedOffline(
      [decision],
      { states: [], evidence: new Map(), answer: { kind: 'unavailable', message: '' } },
      eventLog,
      machine.env.clock.now(),
    );
    const [reason, ...more] = eventLog.reasons();
    assert.deepEqual([reason?.code, more], [code, []]);
    assert.match(reason?.text ?? '', /^so it is\b/);
    assert.equal(isOffliningTemporarilyBlocked(decision), rule !== 'name');
  }
});

// How much a new master asks while it takes the role. Each question costs time in which no instance is started.

/** What one call of an agent asks, in order: a program, a socket of a daemon, or a node about the master. */
function counting(env: Env, asked: string[]): Env {
  const { run, net } = env;
  return {
    ...env,
    run: (command) => {
      asked.push(command.program);
      return run(command);
    },
    net: {
      ...net,
      connectUnix: async (path, timeoutMs) => {
        const result = await net.connectUnix(path, timeoutMs);
        if (result.kind === 'ok') asked.push(path.split('/').at(-1) ?? '');
        return result;
      },
      askUdp: (question) => {
        for (const { address, payload } of question.to) {
          const { type } = JSON.parse(JSON.parse(payload.slice(4)).msg);
          if (type === CONFD_REQUEST.clusterMaster) asked.push(`confd ${address}`);
        }
        return net.askUdp(question);
      },
      httpsPost: (post) => {
        if (post.path === '/master_node_name') asked.push(`noded ${post.host}`);
        return net.httpsPost(post);
      },
    },
  };
}

/** Returns the questions of the first start of the master role after `commands`. */
async function questionsOfStart(commands: string): Promise<readonly string[]> {
  const starts: string[][] = [];
  const scenario = {
    cluster: parseCluster('{ "hosts": 3 }', 'cluster'),
    commands: parseCommands(commands, 'commands'),
  };
  await runScenario(scenario, ({ world, pacemaker }) => {
    let isStart = false;
    // The simulator calls this just before it starts the process of the agent.
    pacemaker.faults.began = ({ resource, action }) => {
      isStart = resource === 'ganeti-master' && action === 'start';
    };
    const start: World['start'] = (host, spec) => {
      if (!isStart) return original(host, spec);
      isStart = false;
      const asked: string[] = [];
      starts.push(asked);
      return original(host, { ...spec, run: (env) => spec.run(counting(env, asked)) });
    };
    const original = world.start;
    Object.assign(world, { start });
  });
  return starts[0] ?? assert.fail('the role was not started');
}

it('a new master asks Pacemaker at most twice and opens at most five connections to luxid', async () => {
  const asked = await questionsOfStart('+10s power-off h1\n');
  const count = (wanted: string): number => asked.filter((question) => question === wanted).length;
  assert.ok(count('crm_mon') >= 1 && count('crm_mon') <= 2, asked.join('\n'));
  assert.ok(count('ganeti-query') >= 1 && count('ganeti-query') <= 5, asked.join('\n'));
});

it('a new master asks the living node once a round who is master, and never the fenced node', async () => {
  const asked = await questionsOfStart('+10s power-off h1\n');
  assert.deepEqual(
    asked.filter((question) => /^(confd|noded|gnt-cluster)/.test(question)),
    [
      'confd 192.0.2.13', // the preconditions
      'gnt-cluster',
      'confd 192.0.2.13', // the pass during the failover
      'confd 192.0.2.13', // which candidates have yet to follow
      'confd 192.0.2.13', // the pass after it
      'noded 192.0.2.13', // before leftover daemons there are stopped
    ],
  );
});
