// The next step for a node that reports a fault, in rare cases.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  decideNextIncidentSteps,
  formatRepairCommandId,
  type IncidentDecision,
  type IncidentFacts,
  type RepairCommandState,
} from '../../../../src/incidents/rules/plan.ts';
import type { NodeGuestsReport } from '../../../../src/instances/facts.ts';
import type { RepairFacts, RepairInstance, RepairNodeState } from '../../../../src/repair/facts.ts';
import {
  type FaultReport,
  formatEndedIncidentTag,
  formatOpenIncidentTag,
  type IncidentAction,
} from '../../../../src/state/incident-tags.ts';
import { permissionContextWith } from '../../permissions/contexts.ts';
import { clusterOf, instance, NOW, passOf, withNode } from '../../repair/small-cluster.ts';

const ID = '0f9c6a52-1111-8222-8333-444455556666';
const OTHER_ID = ID.replace('0', '1');
const SINCE = NOW - 60;

const open = (action: IncidentAction, uuid = ID): string =>
  formatOpenIncidentTag({ uuid, action, since: SINCE });

const report = (action: IncidentAction, given: Partial<FaultReport> = {}): FaultReport => ({
  uuid: ID,
  script: 'disks',
  action,
  command: action === 'live-repair' ? 'mend' : undefined,
  original: { status: action },
  isConfirmed: true,
  ...given,
});

function listing(...names: readonly string[]): NodeGuestsReport {
  const guest = { node: 'h2.lab.test', activity: 'listed', detail: 'listed' } as const;
  return {
    kind: 'answered',
    guests: new Map(names.map((name) => [name, guest])),
    userDown: new Set(),
    drbd: new Map(),
  };
}

interface Given {
  readonly state?: RepairNodeState;
  readonly tags?: readonly string[];
  /** Undefined: the node has not answered yet. */
  readonly reports?: readonly FaultReport[] | undefined;
  readonly command?: RepairCommandState;
  readonly instances?: readonly RepairInstance[];
  readonly rest?: Partial<RepairFacts>;
  readonly tagging?: readonly string[];
  readonly problems?: readonly string[];
  /** What the node says about its guests. */
  readonly answer?: NodeGuestsReport;
}

/** Decides about h2, which is drained and empty by default. */
function decideFor(given: Given): IncidentDecision | undefined {
  const { state = 'drained', tags = [], instances = [], rest, tagging = [] } = given;
  const cluster = clusterOf([], { instances, ...rest }, { 'h2.lab.test': state, 'h3.lab.test': 'online' });
  const facts = withNode(cluster, 'h2.lab.test', { tags });
  const reports: IncidentFacts['reports'] = new Map(
    given.reports === undefined ? [] : [['h2.lab.test', given.reports]],
  );
  const commands = new Map(
    given.command === undefined ? [] : [[formatRepairCommandId({ uuid: ID, since: SINCE }), given.command]],
  );
  const problems = new Map([['h2.lab.test', given.problems ?? []]]);
  const { instancesSnapshot, ...others } = passOf(facts);
  const answers = new Map([['h2.lab.test', given.answer ?? listing()]]);
  const known = new Map(
    instances.map(({ name, observed }) => [name, { ...observed, guests: [], unseenOn: [] }]),
  );
  const pass = {
    ...others,
    instancesSnapshot: { ...instancesSnapshot, answers, instances: known },
    tagging: new Set(tagging),
  };
  return decideNextIncidentSteps(pass, {
    master: 'h3.lab.test',
    reports,
    commands,
    problems,
    starting: undefined,
  })[0];
}

/** Short form of the next step: what it does, the flag that it changes, and the tags. */
function stepOf(given: Given): unknown {
  const step = decideFor(given)?.step;
  if (step?.kind !== 'tag') return step?.kind;
  return [step.outcome, step.flag, step.set, step.remove].filter((part) => part !== undefined);
}

const READY = formatEndedIncidentTag('repairready', ID);
const FAILED = formatEndedIncidentTag('repairfailed', ID);
const CANCELED = formatEndedIncidentTag('repaircanceled', ID);
const STARTED = (action: IncidentAction): string => formatOpenIncidentTag({ uuid: ID, action, since: NOW });
const WEB = instance('web1', { primary: 'h2.lab.test' });

// Scenarios show the usual course of incidents. These are the rare cases.
describe('a node', () => {
  const cases: readonly (readonly [string, Given, unknown])[] = [
    [
      'that an administrator has drained is only tagged',
      { reports: [report('evacuate')] },
      ['started', [STARTED('evacuate')], []],
    ],
    ['that still has an instance stays as it is', { tags: [open('evacuate')], instances: [WEB] }, undefined],
    [
      'that lists no guest is marked offline',
      { tags: [open('evacuate')] },
      ['completed', 'offline', [READY], [open('evacuate')]],
    ],
    [
      'that still has a process of an instance that has left is not marked offline',
      {
        tags: [open('evacuate')],
        instances: [instance('web1', { primary: 'h3.lab.test' })],
        answer: listing('web1'),
      },
      undefined,
    ],
    [
      'with a guest that Ganeti does not know needs an administrator',
      { tags: [open('evacuate')], answer: listing('test') },
      'blocked',
    ],
    [
      'that does not list its guests is not marked offline',
      { tags: [open('evacuate')], answer: { kind: 'no-reply', message: 'timed out' } },
      undefined,
    ],
    [
      'whose last instance has an interrupted migration waits, and does not fail',
      {
        tags: [open('evacuate')],
        instances: [
          {
            ...WEB,
            observed: { state: { kind: 'interrupted', because: '', remedy: undefined }, mirror: 'none' },
          },
        ],
      },
      undefined,
    ],
    [
      'that died while it was emptied is not marked offline again',
      { state: 'dead', tags: [open('evacuate')] },
      ['completed', [READY], [open('evacuate')]],
    ],
    [
      'that reports a second fault of the same kind waits for the first one',
      { tags: [open('evacuate')], instances: [WEB], reports: [report('evacuate', { uuid: OTHER_ID })] },
      undefined,
    ],
    [
      'that still has the tag "repairready" is skipped',
      { tags: [READY], reports: [report('evacuate')] },
      undefined,
    ],
    [
      'waits while a job changes its tags',
      { reports: [report('evacuate')], tagging: ['node h2.lab.test'] },
      undefined,
    ],
    ['in an unknown state waits', { state: 'unknown', reports: [report('evacuate')] }, undefined],
    [
      'waits during a pause',
      {
        reports: [report('evacuate')],
        rest: { permissionContext: permissionContextWith({ pause: 'paused' }) },
      },
      undefined,
    ],
    [
      'that names no command gets the tag for a failure',
      { state: 'online', reports: [report('live-repair', { command: undefined })] },
      ['failed', [FAILED], []],
    ],
    [
      'that has not answered this master yet runs no command',
      { state: 'online', tags: [open('live-repair')] },
      undefined,
    ],
    [
      'whose command failed gets the tag "repairfailed"',
      { state: 'online', tags: [open('live-repair')], command: { kind: 'ended', success: false, text: '' } },
      ['failed', [FAILED], [open('live-repair')]],
    ],
    [
      'that is healthy again before its command started is forgotten',
      { state: 'online', tags: [open('live-repair')], reports: [], command: { kind: 'unknown' } },
      ['forgotten', [], [open('live-repair')]],
    ],
    [
      'with a cancelled fault is not forgotten while one of its scripts fails',
      { tags: [CANCELED], reports: [], problems: ['disks failed'] },
      undefined,
    ],
    [
      'with a cancelled incident loses the tag that opened the incident',
      { tags: [open('evacuate'), CANCELED], reports: [report('evacuate')], instances: [WEB] },
      ['forgotten', [], [open('evacuate')]],
    ],
    [
      'with a new fault is asked again first',
      { state: 'online', reports: [report('evacuate', { isConfirmed: false })] },
      undefined,
    ],
    ['that is offline is not asked any more', { state: 'dead', reports: [report('evacuate')] }, undefined],
  ];
  for (const [title, given, step] of cases) it(title, () => assert.deepEqual(stepOf(given), step));
});
