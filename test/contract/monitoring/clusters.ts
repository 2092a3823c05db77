// Simulated clusters, as the status page and the metrics see them.

import assert from 'node:assert/strict';
import { observeStatus } from '../../../src/health/observe.ts';
import type { ClusterStatusWithFailures } from '../../../src/monitoring/metric.ts';
import { readLogbook } from '../../../src/report/logbook.ts';
import { parseCluster, parseCommands } from '../../simulator/scenario/cluster.ts';
import { runScenario } from '../../simulator/scenario/scenario.ts';

const POLICY = 'ganeti:watcher:autorepair:failover';
const WEB = { name: 'web', template: 'sharedfile', primary: 'h2' };
const DB = { name: 'db', template: 'sharedfile', primary: 'h3' };

/** Returns what h1 sees six minutes after the last of these commands. A paused guest can go unnoticed for five. */
async function simulate(changes: object, ...commands: readonly string[]): Promise<ClusterStatusWithFailures> {
  const cluster = { hosts: 3, tags: [POLICY], instances: [WEB, DB], ...changes };
  let shown: ClusterStatusWithFailures | undefined;
  await runScenario({
    cluster: parseCluster(JSON.stringify(cluster), 'cluster'),
    commands: parseCommands([...commands, '+6m gnt-ha h1 status', '+30s end'].join('\n'), 'commands'),
    gntHa: async (env) => {
      const view = await observeStatus(env);
      if (view.kind === 'ok') shown = { ...view.value, failures: readLogbook(env).failures };
      return { code: 0, output: '' };
    },
  });
  return shown ?? assert.fail('h1 does not see the cluster');
}

export const CLUSTERS = {
  healthy: () => simulate({}),
  'fencing-off': () => simulate({ stonith_enabled: false }),
  observing: () => simulate({ stonith_enabled: false, tags: [POLICY, 'ocf:observe-only'] }),
  'guest-paused': () => simulate({}, '10s pause-guest db'),
  'guest-runs-twice': () =>
    simulate(
      { stonith_enabled: false, tags: [POLICY, 'ocf:node-offline:evidence:lost'] },
      '10s cut h3',
      '60s heal h3',
    ),
  'guest-down': () => simulate({ instances: [WEB, { ...DB, template: 'plain' }] }, '10s power-off h3'),
  'healthy-without-the-master': () => simulate({ master: 'h2' }),
  'no-quorum': () => simulate({ master: 'h2' }, '10s power-off h2 h3'),
};
