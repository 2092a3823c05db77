// What the monitor of `ganeti-node` publishes about Ganeti's daemons in full mode.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Files } from '../../../src/env/env.ts';
import { LAST_IDLE_NODE_PASS_FILE, REPORTED_PROBLEMS_DIR } from '../../../src/env/paths.ts';
import { getRemedy, type Problem } from '../../../src/problems/problem.ts';
import { formatRemedy } from '../../../src/problems/remedy.ts';
import { NODE_AGENT_PROBLEM_FILE_NAME } from '../../../src/state/problems.ts';
import { parseCluster, parseCommands } from '../../simulator/scenario/cluster.ts';
import { runScenario } from '../../simulator/scenario/scenario.ts';
import type { World } from '../../simulator/world/world.ts';

/** Returns each list that a monitor publishes. `ofPass` replaces the problems that a pass leaves for later monitors. */
async function listPublished(commands: string, ofPass: readonly Problem[] = []) {
  const published: (readonly Problem[])[] = [];
  const watch = (files: Files): Files => ({
    ...files,
    write: (path, text, mode) => {
      if (path === `${REPORTED_PROBLEMS_DIR}/${NODE_AGENT_PROBLEM_FILE_NAME}.json`) {
        published.push(JSON.parse(text).problems);
      }
      if (path !== LAST_IDLE_NODE_PASS_FILE) return files.write(path, text, mode);
      return files.write(path, JSON.stringify({ ...JSON.parse(text), problems: ofPass }));
    },
  });
  const cluster = parseCluster('{"hosts": 3, "tags": ["ocf:ganeti-node:mode:full"]}', 'cluster');
  await runScenario({ cluster, commands: parseCommands(commands, 'commands') }, ({ world }) => {
    const original = world.start;
    const start: World['start'] = (host, spec) =>
      original(host, { ...spec, run: (env) => spec.run({ ...env, files: watch(env.files) }) });
    Object.assign(world, { start });
  });
  return published;
}

it('another node that is still offline does not hide a stale ConfD', async () => {
  const countReports = async (ofPass: readonly Problem[]) => {
    const commands = '10s disk-full h2\n15s add-tag some:tag\n20s disk-well h2\n4m end\n';
    return (await listPublished(commands, ofPass)).flat().filter(({ code }) => code === 'GNH366').length;
  };
  const alone = await countReports([]);
  assert.ok(alone > 0);
  assert.equal(await countReports([{ code: 'GNH330', node: 'h9', text: 'h9 is back' }]), alone);
});

it('during a pause, the remedy for a stopped daemon is to finish the work, not to restart it', async () => {
  const published = await listPublished('10s gnt-ha h1 pause\n15s stop-daemon h2 noded\n70s end\n');
  const problem = published.flat().find(({ code }) => code === 'GNH201');
  assert.equal(problem && formatRemedy(getRemedy(problem)), 'When the work is done, run: gnt-ha resume');
});
