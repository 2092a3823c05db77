// While ganeti-ha only observes, none of its processes changes anything in random scenarios. What is allowed is listed.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import { OBSERVE_ONLY } from '../../src/cluster/rules/observe-only.ts';
import type { Command, Env, HttpsPost } from '../../src/env/env.ts';
import { AUTOREPAIR_PREFIX } from '../../src/repair/tags.ts';
import { runScenario } from '../simulator/scenario/scenario.ts';
import { SUBJECTS } from './campaign.ts';
import { parseSchedule, type Schedule } from './schedule.ts';

/** They only ask, or change Pacemaker's own records, or start our own daemon. */
const PROGRAMS =
  /^(crm_(mon|node|simulate|attribute|resource)|crmadmin|cibadmin|attrd_updater|corosync-\w+|ganeti-maintd|hail|getent|pidof|hostname|fence_bmc)$/;

const NODED_CALLS =
  /^\/(version|master_node_name|node_verify|node_info|instance_list|bridges_exist|get_file_info|hooks_runner)$/;

/** The hooks and variables that change something on a node. */
const ACTING_HOOKS = /maintd-(repair|shun)|close-transfers|end-backup|accept-outdated/;

/** The state of repairs in the tags that harep uses for it. */
const RECORDS = [`${AUTOREPAIR_PREFIX}result:`, `${AUTOREPAIR_PREFIX}pending:`, 'ocf:repair:start:'];

function isQuestion({ program, args }: Command): boolean {
  return (
    PROGRAMS.test(program) ||
    /^(drbdsetup show all|drbdmeta .* dstate)$/.test([program, ...args].join(' ')) ||
    args[0] === '--version' ||
    (program === 'stonith_admin' && args[0] === '--list')
  );
}

function isNodedQuestion({ path, body }: HttpsPost): boolean {
  return NODED_CALLS.test(path) && !ACTING_HOOKS.test(body);
}

function isQueryOrRecord(request: string): boolean {
  const { method, args } = JSON.parse(request.slice(0, -1));
  if (!method.startsWith('Submit')) return method.startsWith('Query') || method === 'echo';
  const isRecord = (tag: string): boolean => RECORDS.some((prefix) => tag.startsWith(prefix));
  const ops: readonly { OP_ID: string; tags: readonly string[] }[] = args.flat(2);
  return ops.every(({ OP_ID, tags }) => OP_ID.startsWith('OP_TAGS_') && tags.every(isRecord));
}

/** Returns an `Env` that reports each call that is not allowed. */
function watchEnv(env: Env, report: (change: string) => void): Env {
  const { net, files, host } = env;
  const watchedNet: Env['net'] = {
    ...net,
    httpsPost: (post) => {
      if (!isNodedQuestion(post)) report(`noded ${post.path} ${post.body.slice(0, 80)}`);
      return net.httpsPost(post);
    },
    connectUnix: async (path, timeoutMs) => {
      const connected = await net.connectUnix(path, timeoutMs);
      if (connected.kind !== 'ok') return connected;
      const write = (text: string): void => {
        if (!isQueryOrRecord(text)) report(`luxid ${text.slice(0, 200)}`);
        connected.value.write(text);
      };
      return { kind: 'ok', value: { ...connected.value, write } };
    },
  };
  const write: Env['files']['write'] = (path, ...rest) => {
    if (!path.includes('ganeti-ha')) report(`write ${path}`);
    return files.write(path, ...rest);
  };
  const signal: Env['host']['signal'] = (pid, name) => {
    const daemon = files.read('/run/ganeti-ha/maintd.pid');
    if (daemon.kind !== 'text' || !daemon.text.startsWith(`${pid} `)) report(`${name} to ${pid}`);
    return host.signal(pid, name);
  };
  const run: Env['run'] = (command) => {
    if (!isQuestion(command)) report([command.program, ...command.args].join(' '));
    return env.run(command);
  };
  return { ...env, net: watchedNet, files: { ...files, write }, host: { ...host, signal }, run };
}

/** A person who fences a node, or tells ganeti-ha to repair, wants a change. */
const ORDERS = /^\S+ (fence |gnt-ha \S+ (repair|readmit)).*$/gm;

function toObserving({ cluster, commands }: Schedule, isArmed: boolean): Schedule {
  const { tags = [], ...rest } = JSON.parse(cluster);
  const observing = { ...rest, stonith_enabled: false, tags: isArmed ? tags : [...tags, OBSERVE_ONLY] };
  const kept = commands.replace(ORDERS, (line) => `${line.split(' ')[0]} instances`);
  return { cluster: JSON.stringify(observing), commands: `${kept}+200s end\n` };
}

async function listChanges(schedule: Schedule): Promise<readonly string[]> {
  const changes: string[] = [];
  const { text } = await runScenario(parseSchedule(schedule), ({ world }) => {
    const { start } = world;
    // The maintenance daemon was started before, so the next monitor has to start a watched one.
    for (const { disk } of world.hosts) disk.remove('/run/ganeti-ha/maintd.pid');
    world.start = (host, spec) =>
      start(host, {
        ...spec,
        run: (env) => spec.run(watchEnv(env, (change) => changes.push(`${host.name}: ${change}`))),
      });
  });
  return [...new Set(changes), ...(text.match(/.*GNH011.*/) ?? [])];
}

const RUNS = { hosts: 100, instances: 20, 'life-and-faults': 10 } as const;

for (const [subject, numRuns] of Object.entries(RUNS) as [keyof typeof RUNS, number][]) {
  it(`nothing but its own records is changed in ${numRuns} random scenarios of ${subject}`, async () => {
    const property = fc.asyncProperty(SUBJECTS[subject], async (schedule) => {
      assert.deepEqual(await listChanges(toObserving(schedule, false)), []);
    });
    await fc.assert(property, { numRuns, seed: 20_260_101, endOnFailure: true });
  });
}

it('without the tag the same watch sees the master role move, and a crashed guest start', async () => {
  const instances = [{ name: 'a1', template: 'sharedfile', primary: 'h2' }];
  const cluster = JSON.stringify({ hosts: 3, tags: [`${AUTOREPAIR_PREFIX}failover`], instances });
  const schedule = { cluster, commands: '40s kill-guest a1\n80s power-off h1\n' };
  const changes = (await listChanges(toObserving(schedule, true))).join('\n');
  assert.match(changes, /luxid .*OP_INSTANCE_STARTUP/);
  assert.match(changes, /gnt-cluster master-failover/);
  assert.deepEqual(await listChanges(toObserving(schedule, false)), []);
});
