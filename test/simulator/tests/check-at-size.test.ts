// `gnt-ha check` in a simulated cluster of 32 nodes: how long it takes, and that it still looks at each node.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { runCommandLine } from '../../../src/cli/main.ts';
import type { Env } from '../../../src/env/env.ts';
import { parseCluster, parseCommands } from '../scenario/cluster.ts';
import { runScenario } from '../scenario/scenario.ts';

const NODES = 32;
const MEMBERS = 16;

/**
 * What these programs need on a real master of this size, in milliseconds of one core. Measured with Pacemaker 2.1.5, on
 * a configuration with 16 members and 48 resources.
 */
const CPU_MS: Readonly<Record<string, number>> = { crm_simulate: 2_000, crm_mon: 120, crm_resource: 120 };

/** A master with two cores: a program waits for the core that is free first. */
function withTwoCores(env: Env): Env {
  const freeMs = [0, 0];
  const run: Env['run'] = async (command) => {
    const nowMs = env.clock.monotonic();
    const cpuMs = CPU_MS[command.program];
    if (cpuMs !== undefined) {
      const endMs = Math.max(nowMs, freeMs.sort((left, right) => left - right).shift() ?? 0) + cpuMs;
      freeMs.push(endMs);
      await env.clock.sleep(endMs - nowMs);
    }
    return await env.run(command);
  };
  return { ...env, run };
}

/** Runs the check 30 s after these commands of a scenario. */
async function check(instanceCount: number, commands = '') {
  const remote = Array.from({ length: NODES - MEMBERS }, (_, index) => `h${MEMBERS + index + 1}`);
  const instances = Array.from({ length: instanceCount }, (_, index) => ({
    name: `vm${index}`,
    template: 'sharedfile',
    primary: `h${1 + (index % NODES)}`,
    memory: 128,
  }));
  const tags = ['ganeti:watcher:autorepair:failover'];
  const cluster = { hosts: NODES, remote, not_master_capable: remote, instances, tags };
  const result = { seconds: Number.NaN, output: '' };
  await runScenario({
    cluster: parseCluster(JSON.stringify(cluster), 'cluster.json'),
    commands: parseCommands(`${commands}\n30s gnt-ha master check --all\n90s end`, 'commands'),
    gntHa: async (env, args) => {
      const beganMs = env.clock.monotonic();
      const { code, stdout: output } = await runCommandLine(withTwoCores(env), args);
      Object.assign(result, { seconds: (env.clock.monotonic() - beganMs) / 1_000, output });
      return { code, output };
    },
  });
  return result;
}

describe('gnt-ha check with 32 nodes', () => {
  it('takes at most 10 s with 1,280 instances', async (t) => {
    const { seconds, output } = await check(1_280);
    t.diagnostic(`${seconds} s`);
    assert.match(output, /^OK +failover /m);
    assert.match(output, /^OK +instances +1280 instances would start on another node/m);
    assert.ok(seconds <= 10, `${seconds} s`);
  });

  it('finds the one member that Pacemaker would not fence', async () => {
    const { output } = await check(NODES, '0s maintenance h12');
    assert.match(output, /^CRITICAL +failover.* Pacemaker would not fence h12\.lab\.test$/m);
  });

  it('finds that no node would take the role of the master', async () => {
    const bans = Array.from({ length: 9 }, (_, index) => `0s ban ganeti-master h${index + 2}`);
    const { output } = await check(NODES, bans.join('\n'));
    assert.match(output, /^CRITICAL +failover.* without h1\.lab\.test there would be no master/m);
  });
});
