// While ganeti-ha only observes, none of its processes changes anything in random scenarios. What is allowed is listed.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { GANETI_DEFAULTS_FILE } from '../../src/master/defaults.ts';
import { OBSERVE_ONLY_TAG } from '../../src/permissions/rules/observe-only.ts';
import { AUTOREPAIR_PREFIX } from '../../src/repair/tags.ts';
import { runScenario } from '../simulator/scenario/scenario.ts';
import type { Effect } from '../simulator/world/world.ts';
import { SUBJECTS } from './campaign.ts';
import { parseSchedule, type Schedule } from './schedule.ts';

/** They only ask, or change Pacemaker's own records, or start our own daemon. */
const PROGRAMS =
  /^(crm_(mon|node|simulate|attribute|resource)|crmadmin|cibadmin|attrd_updater|corosync-\w+|ganeti-maintd|hail|getent|hostname|fence_bmc)$/;

const NODED_CALLS =
  /^\/(version|master_node_name|node_verify|node_info|instance_list|extstorage_diagnose|get_file_info|hooks_runner)$/;

/** The hooks and variables that change something on a node. */
const ACTING_HOOKS = /maintd-(repair|shun)|close-transfers|end-backup|accept-outdated/;

/** The state of repairs in the tags that harep uses for it. */
const RECORDS = [`${AUTOREPAIR_PREFIX}result:`, `${AUTOREPAIR_PREFIX}pending:`, 'ocf:repair:start:'];

function isQuestion(line: string): boolean {
  return (
    PROGRAMS.test(line.replace(/ .*/s, '')) ||
    /^(drbdsetup show all$|drbdmeta .* dstate$|daemon-util list-start-daemons$|\S+ --version|stonith_admin --list)/.test(
      line,
    )
  );
}

function isQueryOrRecord(request: string): boolean {
  const { method, args } = JSON.parse(request);
  if (!method.startsWith('Submit')) return method.startsWith('Query') || method === 'echo';
  const isRecord = (tag: string): boolean => RECORDS.some((prefix) => tag.startsWith(prefix));
  const ops: readonly { OP_ID: string; tags: readonly string[] }[] = args.flat(2);
  return ops.every(({ OP_ID, tags }) => OP_ID.startsWith('OP_TAGS_') && tags.every(isRecord));
}

function isAllowed({ host, kind, text }: Effect): boolean {
  switch (kind) {
    case 'run':
      return isQuestion(text);
    case 'noded':
      return NODED_CALLS.test(text.replace(/ .*/s, '')) && !ACTING_HOOKS.test(text);
    case 'luxid':
      return isQueryOrRecord(text);
    case 'write':
      // Each new master gets our lines in Ganeti's defaults file, in either mode (docs/how-to/install.md).
      return text.includes('ganeti-ha') || text === GANETI_DEFAULTS_FILE;
    case 'signal': {
      const daemon = host.disk.read('/run/ganeti-ha/maintd.pid');
      return daemon.kind === 'ok' && daemon.value.startsWith(`${text.split(' ')[1]} `);
    }
  }
}

/** A person who fences a node, or tells ganeti-ha to repair, wants a change. */
const ORDERS = /^\S+ (fence |gnt-ha \S+ (repair|readmit)).*$/gm;

function toObserving({ cluster, commands }: Schedule, isArmed: boolean): Schedule {
  const { tags = [], ...rest } = JSON.parse(cluster);
  const observing = { ...rest, stonith_enabled: false, tags: isArmed ? tags : [...tags, OBSERVE_ONLY_TAG] };
  const kept = commands.replace(ORDERS, (line) => `${line.split(' ')[0]} instances`);
  return { cluster: JSON.stringify(observing), commands: `${kept}+200s end\n` };
}

async function listChanges(schedule: Schedule): Promise<readonly string[]> {
  const changes: string[] = [];
  const { text } = await runScenario(parseSchedule(schedule), ({ world }) => {
    world.onEffect = (effect) => {
      if (!isAllowed(effect)) {
        changes.push(`${effect.host.name}: ${effect.kind} ${effect.text.slice(0, 200)}`);
      }
    };
  });
  return [...new Set(changes), ...(text.match(/.*GNH011.*/) ?? [])];
}

const RUNS = { hosts: 100, instances: 20, 'life-and-faults': 10 } as const;

for (const [subject, numRuns] of Object.entries(RUNS) as [keyof typeof RUNS, number][]) {
  it(`nothing but its own records is changed in ${numRuns} random scenarios of ${subject}`, async () => {
    const property = fc.property(SUBJECTS[subject], async (schedule) => {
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
