// What `gnt-ha repair` prints.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as v from 'valibot';
import { describeIdleRound, formatDryRun } from '../../../src/cli/repair.ts';
import { formatRepairStatus, type RepairPlanView, toRepairPlanView } from '../../../src/cli/repair-view.ts';
import { formatRemedy } from '../../../src/problems/remedy.ts';
import type { RepairFacts, RepairInstance } from '../../../src/repair/facts.ts';
import { listRepairPassEvents } from '../../../src/repair/round.ts';
import { parseCluster, parseCommands } from '../../simulator/scenario/cluster.ts';
import { runScenario } from '../../simulator/scenario/scenario.ts';
import {
  clusterOf,
  instance,
  job,
  NOW,
  NOW_MS,
  P,
  passOf,
  planned,
  withNode,
} from '../repair/small-cluster.ts';
import { REPAIR_EVENT_SHAPE, REPAIR_STATUS_SHAPE } from './json-shapes.ts';

const FAILOVER = `${P}failover`;
const SINCE = NOW - 600;
const PENDING = `${P}pending:failover:id-1:${SINCE}:17`;

/** By default an instance has the name web1 and needs a failover. */
function facts(given: readonly Partial<RepairInstance>[], rest: Partial<RepairFacts> = {}): RepairFacts {
  const instances = given.map((changes) => instance('web1', changes));
  return clusterOf([], { instances, ...rest });
}

/** Returns the view of these facts, and checks it against the documented JSON shape. */
function view(...given: Parameters<typeof facts>): RepairPlanView {
  const repairFacts = facts(...given);
  const shown = toRepairPlanView(planned(repairFacts), repairFacts);
  v.parse(REPAIR_STATUS_SHAPE, JSON.parse(JSON.stringify(shown)));
  return shown;
}

function untilMsOf(listed: RepairPlanView['instances'][number] | undefined): number | undefined {
  return listed?.policy.kind === 'suspended' ? listed.policy.untilMs : assert.fail('not suspended');
}

function tagStepOf(listed: RepairPlanView['instances'][number] | undefined) {
  return listed?.next.kind === 'tag' ? listed.next : assert.fail('its next step writes no tags');
}

describe('a round that has started nothing', () => {
  it('says that the daemon has been faster', () => {
    const running = view([{ tags: [FAILOVER, PENDING] }], {
      jobs: [job(17, { status: 'unfinished', repair: 'id-1' })],
    });
    assert.equal(describeIdleRound(running), 'A repair is already running:');
  });

  it('says that no repair was started while the instance stays down', () => {
    assert.equal(describeIdleRound(view([{}])), 'No repair was started:');
  });
});

describe('the status of repairs', () => {
  it('shows whether the policy allows the repair of an instance', () => {
    const [refused] = view([{}]).instances;
    assert.deepEqual(
      [refused?.state, refused?.policy, refused?.because],
      [
        'not-allowed',
        { kind: 'none' },
        'its primary node h1.lab.test is offline, and no repair policy is set',
      ],
    );
    const [allowed] = view([{}], { clusterTags: [FAILOVER] }).instances;
    assert.deepEqual([allowed?.state, allowed?.next.kind], ['needs-repair', 'tag']);
    assert.deepEqual(tagStepOf(allowed).set, [`${P}pending:failover:id-1:${NOW}:`]);
    const [tooLittle] = view([{ tags: [`${P}fix-storage`] }]).instances;
    assert.deepEqual([tooLittle?.state, tagStepOf(tooLittle).outcome], ['not-allowed', 'not-allowed']);
    assert.match(
      formatRemedy(tooLittle?.remedy ?? []),
      /change the policy tag of instance web1 to \S+:failover$/,
    );
    const from = { object: 'cluster', name: 'cluster' };
    assert.deepEqual(allowed?.policy, { kind: 'allowed', type: 'failover', from });
  });

  it('shows since when a repair is pending, and its running jobs', () => {
    const [listed] = view([{ tags: [PENDING] }], { jobs: [job(17, { status: 'unfinished' })] }).instances;
    assert.deepEqual(
      [listed?.state, listed?.sinceMs, listed?.jobs, listed?.unfinished, listed?.next],
      ['pending', SINCE * 1_000, [17], [17], { kind: 'wait', wait: 'jobs-running' }],
    );
  });

  it('shows the job of another program that a repair waits for', () => {
    const tag = `${P}pending:failover:id-1:${SINCE}:`;
    const [listed] = view([{ tags: [tag] }], { jobs: [job(9, { status: 'unfinished' })] }).instances;
    assert.deepEqual(
      [listed?.jobs, listed?.unfinished, listed?.next],
      [[], [9], { kind: 'wait', wait: 'other-job' }],
    );
  });

  it('shows until when an instance is suspended, and on which object the tag is', () => {
    const until = NOW + 3_600;
    const shown = view([{}], { clusterTags: [FAILOVER, `${P}suspend:${until}`] });
    const [listed] = shown.instances;
    assert.deepEqual([listed?.state, untilMsOf(listed)], ['suspended', until * 1_000]);
    assert.match(formatRepairStatus(shown), /suspended until 2023-11-14 23:13:20 UTC \(cluster\)/);
    const [forEver] = view([{ tags: [`${P}suspend`] }]).instances;
    assert.deepEqual([forEver?.state, untilMsOf(forEver)], ['suspended', undefined]);
  });

  it('shows FAILED, the time and the jobs if a repair has failed and needs an administrator', () => {
    const tag = `${P}result:failover:id-1:${SINCE}:failure:17+18`;
    const shown = view([{ tags: [tag] }], { clusterTags: [FAILOVER] });
    const [listed] = shown.instances;
    assert.deepEqual(
      [listed?.state, listed?.sinceMs, listed?.jobs, listed?.remedy?.[0]?.command],
      ['failed', SINCE * 1_000, [17, 18], 'gnt-ha repair --retry web1'],
    );
    assert.match(
      formatRepairStatus(shown),
      /^ {2}web1: .*repair failed; policy failover \(cluster\); since 2023-11-14 22:03:20 UTC; jobs 17, 18$/m,
    );
  });

  it('shows the reason below each instance, and lists warnings and expired suspensions', () => {
    const old = `${P}suspend:1000`;
    const bad = { name: 'bad.lab.test', tags: [`${P}pending:nonsense`] };
    const shown = view([{}, bad], { clusterTags: [FAILOVER, old] });
    const text = formatRepairStatus(shown);
    for (const { instance, because } of shown.instances) {
      const [, below] = new RegExp(`^  ${instance}: .*\n    (.*)$`, 'm').exec(text) ?? [];
      assert.equal(below, because);
    }
    assert.match(text, /^warnings:\n {2}.*pending:nonsense/m);
    assert.match(text, new RegExp(`^expired suspensions, .*:\n  cluster: ${old}$`, 'm'));
    assert.match(text, /^repairs: 1 unclear, 1 not started yet$/m);
  });
});

describe('what the nodes say about an instance', () => {
  const online = { primary: 'h3.lab.test' };
  const twice = {
    state: { kind: 'twice', nodes: ['h1.lab.test', 'h3.lab.test'], because: 'it runs twice' },
    mirror: 'none',
  } as const;

  it('is not hidden by a suspension', () => {
    const text = formatRepairStatus(view([{ ...online, observed: twice, tags: [`${P}suspend`] }]));
    assert.match(text, /^ {4}it runs twice\n.*:\n {6}gnt-ha repair --stop-copy h1\.lab\.test web1$/m);
  });
});

it('a node that is fenced, but not yet offline, is not called unknown', () => {
  const { nodes } = withNode(facts([]), 'h1.lab.test', { state: 'unknown', isFenced: true });
  const [listed] = view([{}], { nodes }).instances;
  assert.match(listed?.because ?? '', /h1\.lab\.test is known to be off, but not marked offline yet/);
});

const WEB = { object: 'instance', name: 'web.lab.test' } as const;
const CLUSTER = { object: 'cluster', name: 'cluster' } as const;
const AT = { atMs: NOW_MS };
it('a round has one documented event for each step, failure, changed job and reconnection, and none for tags', () => {
  const old = job(2, { repair: 'x' });
  const jobs = [old, job(3, { repair: 'x', error: 'no disk' }), job(4, { repair: 'x', tagsOnly: true })];
  const pass = {
    ...passOf(clusterOf([], { jobs })),
    submitted: [
      { on: WEB, job: 5, step: 'migrate' },
      { on: WEB, job: 4 },
    ],
    failures: [
      { on: WEB, text: 'queue is full', known: true },
      { on: CLUSTER, text: 'timed out', known: false },
    ],
    reconciled: {
      isOpen: false,
      events: [{ event: 'instance', instance: 'web1', did: 'reconnect', job: 6, text: 'it is reconnected' }],
    },
  } as const;
  assert.deepEqual(
    listRepairPassEvents(pass, [old]).map((event) => v.parse(REPAIR_EVENT_SHAPE, { ...event, ...AT }).text),
    [
      'web1: job 3 ended: failed (no disk)',
      'web.lab.test: submitted job 5 for a migration',
      'web.lab.test: its job was not submitted (queue is full)',
      'cluster: luxid did not confirm its job in time',
      'web1: job 6: it is reconnected',
    ],
  );
});

it('a dry run names no reinstallation for a guest with local disks whose policy forbids one', () => {
  const text = formatDryRun(view([{ template: 'plain' }], { clusterTags: [FAILOVER] }));
  assert.match(text, /\+ the result tag for not-allowed/);
  assert.doesNotMatch(text, /reinstall|enoperm/);
});

it('--watch does not print a job that had ended before the command began', async () => {
  const web = { name: 'web1', template: 'sharedfile', primary: 'h3' };
  const cluster = { hosts: 3, tags: [FAILOVER, 'ocf:repair:off'], instances: [web] };
  const commands = '10s power-off h3\n1m gnt-ha h1 repair\n90s gnt-ha h1 repair --watch\n2m end';
  const { text } = await runScenario({
    cluster: parseCluster(JSON.stringify(cluster), 'cluster'),
    commands: parseCommands(commands, 'commands'),
  });
  const [before = '', after = ''] = text.split('> gnt-ha h1 repair --watch');
  const [, failover] = /submitted job (\d+) for a failover/.exec(before) ?? assert.fail(before);

  assert.match(after, /gnt-ha: exit 0/);
  assert.doesNotMatch(after, new RegExp(`job ${failover} ended`));
});
