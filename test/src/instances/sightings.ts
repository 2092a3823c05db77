// Builds what is known about one instance, for the tests of the rules.

import type { InstanceJob } from '../../../src/ganeti/instances.ts';
import type { Guest, GuestProcessState, NodeGuestsReport } from '../../../src/instances/facts.ts';
import type { InstanceStateFacts } from '../../../src/instances/rules/state.ts';

export const ACTIVITIES = [
  'running',
  'paused',
  'sending',
  'receiving',
  'sent',
  'postcopy',
  'listed',
  'unknown',
] as const satisfies readonly GuestProcessState[];

/** What one node says: the activity of its process, or why it names none. */
export type Said = GuestProcessState | 'nothing' | 'dead' | 'no-reply';

const NODES = ['a', 'b', 'c'] as const;

type NodeName = (typeof NODES)[number];

/** The primary node of the instance is `a`. A node that is not named has no process. */
export interface Described extends Partial<Record<NodeName, Said>> {
  readonly instance?: Partial<InstanceStateFacts['instance']>;
  /** Default: the dead nodes. */
  readonly offline?: readonly NodeName[];
  readonly job?: number | undefined;
  readonly failedMigration?: InstanceStateFacts['failedMigration'];
  readonly transferMs?: number;
  readonly hasTwoPrimaries?: boolean;
  /** What the primary node knows about a shutdown by the user. */
  readonly userDown?: 'yes' | 'cannot-tell';
}

export const ON_DRBD = { template: 'drbd', secondaries: ['b'] } as const;

export function sightingOf(described: Described): InstanceStateFacts {
  const answers = new Map(NODES.map((node) => [node, answerOf(node, described)]));
  const silent = NODES.filter((node) => answers.get(node)?.kind !== 'answered');
  const offline = new Set<string>(described.offline ?? NODES.filter((node) => described[node] === 'dead'));
  const defaults = { name: 'web', template: 'sharedfile', adminState: 'up', secondaries: [] } as const;
  return {
    instance: { ...defaults, primary: 'a', ...described.instance },
    guests: [...answers.values()].flatMap((answer) =>
      answer.kind === 'answered' ? [...answer.guests.values()] : [],
    ),
    answers,
    unanswered: NODES.filter((node) => described[node] === 'no-reply'),
    offline,
    missing: silent.filter((node) => !offline.has(node)),
    job: described.job,
    failedMigration: described.failedMigration,
  };
}

function answerOf(node: NodeName, described: Described): NodeGuestsReport {
  const { [node]: said = 'nothing', transferMs, hasTwoPrimaries, userDown } = described;
  if (said === 'dead') return { kind: 'dead' };
  if (said === 'no-reply') return { kind: 'no-reply', message: 'timed out' };
  const guests: readonly Guest[] =
    said === 'nothing' ? [] : [{ node, activity: said, detail: said, transferMs, hasTwoPrimaries }];
  return {
    kind: 'answered',
    guests: new Map(guests.map((guest) => ['web', guest])),
    userDown: userDown === 'cannot-tell' ? undefined : new Set(userDown === 'yes' ? ['web'] : []),
    drbd: new Map(),
  };
}

/** By default an unfinished job of an administrator on the instance. */
export function instanceJob(given: Partial<InstanceJob> = {}): InstanceJob {
  return {
    id: 7,
    status: 'unfinished',
    source: undefined,
    opcodes: [],
    instances: ['web'],
    others: [],
    tagsOnly: false,
    failedAtTags: false,
    reinstalls: false,
    untouched: false,
    endedMs: undefined,
    error: undefined,
    noResources: false,
    ...given,
  };
}
