// How much a new master asks while it takes the role. Each question costs time in which no instance is started.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import { CONFD_REQUEST } from '../../../src/ganeti/confd.ts';
import { runScenario } from '../../../src/simulate/scenario.ts';
import { parseCluster, parseCommands } from '../../../src/simulate/scenario-cluster.ts';
import type { World } from '../../../src/simulate/world.ts';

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
  const count = (what: string): number => asked.filter((one) => one === what).length;
  assert.ok(count('crm_mon') >= 1 && count('crm_mon') <= 2, asked.join('\n'));
  assert.ok(count('ganeti-query') >= 1 && count('ganeti-query') <= 5, asked.join('\n'));
});

it('a new master asks the living node once a round who is master, and never the fenced node', async () => {
  const asked = await questionsOfStart('+10s power-off h1\n');
  assert.deepEqual(
    asked.filter((one) => /^(confd|noded|gnt-cluster)/.test(one)),
    [
      'confd 192.0.2.13', // the preconditions
      'gnt-cluster',
      'confd 192.0.2.13', // the pass during the failover
      'confd 192.0.2.13', // the pass after it
      'noded 192.0.2.13', // before leftover daemons there are stopped
    ],
  );
});
