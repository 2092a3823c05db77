// Wrong versions of the repair code. The properties of plans must catch each of them. This module may import only
// types, because it is loaded before the code that it changes.

import type { InstanceState } from '../../../src/instances/facts.ts';
import type { RepairFacts } from '../../../src/repair/facts.ts';
import type * as decide from '../../../src/repair/rules/decide.ts';
import type * as table from '../../../src/repair/rules/decision-table.ts';
import type * as diagnose from '../../../src/repair/rules/diagnose.ts';
import type * as observed from '../../../src/repair/rules/guest-diagnosis.ts';
import type * as policy from '../../../src/repair/rules/policy.ts';
import type * as retry from '../../../src/repair/rules/retry.ts';
import type * as tags from '../../../src/repair/tags.ts';
import type { Broken } from '../../campaign/broken/replace.ts';
import type { PROPERTIES } from './plan-properties.ts';

type Code = typeof decide &
  typeof diagnose &
  typeof observed &
  typeof policy &
  typeof retry &
  typeof table &
  typeof tags;

interface Variant {
  /** A path below src/repair. */
  readonly file: string;
  readonly replace: { readonly [Name in keyof Code]?: Broken<Code[Name]> };
  readonly caughtBy: readonly [property: keyof typeof PROPERTIES, message: RegExp];
}

const SAFE = 'no step destroys the last good copy of an instance or runs it twice';
const LIMITS = 'the number of repairs at the same time stays within the limits';
const ORDER = 'the plan does not depend on the order of nodes, instances and jobs';
const ALONE = 'a problem with one instance does not change the plan for other instances';
const REST = 'repeated passes end in a stable state without duplicate or unfinished repairs';

const GONE = { name: 'gone', group: 'east', state: 'dead', because: 'it is not listed' } as const;

/** A variant that takes one state of an instance for another. */
function mistake(kind: InstanceState['kind'], state: InstanceState, message: RegExp): Variant {
  return {
    file: 'rules/guest-diagnosis.ts',
    replace: {
      refineDiagnosisByGuestState: (real) => (expected, instance, primary) => {
        const isMistaken = instance.observed.state.kind === kind;
        const seen = isMistaken ? { ...instance, observed: { ...instance.observed, state } } : instance;
        return real(expected, seen, primary);
      },
    },
    caughtBy: [SAFE, message],
  };
}

const DOWN = { kind: 'down' } as const;

export const VARIANTS: Readonly<Record<string, Variant>> = {
  'an instance counts as down if a node does not answer': mistake('unknown', DOWN, /its state is unknown/),
  'an instance that runs twice is repaired': mistake('twice', DOWN, /its state is twice/),
  'an interrupted migration is tried again': mistake('interrupted', DOWN, /its state is interrupted/),
  'an instance is started although its user shut it down': mistake(
    'user-down',
    DOWN,
    /its user shut it down/,
  ),
  'a repair succeeds although the instance does not run': mistake(
    'down',
    { kind: 'stopped' },
    /counts as repaired although it is down/,
  ),
  'an instance fails over although it still runs on its offline node': {
    file: 'rules/guest-diagnosis.ts',
    replace: {
      refineDiagnosisByGuestState: (real) => (expected, instance, primary) => {
        const isRunning = instance.observed.state.kind === 'running';
        return real(expected, instance, isRunning ? { ...primary, state: 'online' } : primary);
      },
    },
    caughtBy: [SAFE, /it is running on its offline primary/],
  },
  'an instance fails over to an old copy without consent': {
    file: 'rules/guest-diagnosis.ts',
    replace: {
      refineDiagnosisByGuestState: (real) => (expected, instance, primary) =>
        real(expected, { ...instance, mayUseOldCopy: true }, primary),
    },
    caughtBy: [SAFE, /failover to an old copy without consent/],
  },
  'a stopped instance moves from its good copy to an old one': {
    file: 'rules/guest-diagnosis.ts',
    replace: {
      refineDiagnosisByGuestState: (real) => (expected, instance, primary) =>
        real(
          expected,
          primary.state === 'dead'
            ? instance
            : { ...instance, observed: { ...instance.observed, badCopies: [] } },
          primary,
        ),
    },
    caughtBy: [SAFE, /to an old copy beside a good one/],
  },
  'a drained secondary counts as lost, as in harep': {
    file: 'rules/decision-table.ts',
    replace: {
      DRBD_REPAIR_DECISIONS: ({ dead, ...others }) => ({ ...others, dead: { ...dead, drained: dead.dead } }),
    },
    caughtBy: [SAFE, /reinstall destroys the last good copy, on (drained|not-vm-capable)/],
  },
  'a plain instance is reinstalled because its node is drained, as in harep': {
    file: 'rules/decision-table.ts',
    replace: {
      NON_DRBD_REPAIR_DECISIONS: ({ local, ...others }) => ({
        ...others,
        local: { ...local, drained: local.dead },
      }),
    },
    caughtBy: [SAFE, /reinstall destroys the last good copy, on (drained|not-vm-capable)/],
  },
  'the secondary is replaced although the primary has failed': {
    file: 'rules/decision-table.ts',
    replace: {
      DRBD_REPAIR_DECISIONS: ({ dead, online, ...others }) => ({
        ...others,
        online,
        dead: { ...dead, drained: online.drained },
      }),
    },
    caughtBy: [SAFE, /replace-secondary destroys the last good copy|may start nothing: dead/],
  },
  'a node that is marked offline counts as failed although it answers': {
    file: 'rules/decision-table.ts',
    replace: {
      toDecisionTableNodeState: (real) => (state) => (state === 'offline-running' ? 'dead' : real(state)),
    },
    caughtBy: [SAFE, /starts it elsewhere although it may run on its primary, offline-running/],
  },
  'a node whose state is unknown counts as failed': {
    file: 'rules/decision-table.ts',
    replace: { toDecisionTableNodeState: (real) => (state) => (state === 'unknown' ? 'dead' : real(state)) },
    caughtBy: [SAFE, /starts it elsewhere although it may run on its primary, unknown/],
  },
  'a node that Ganeti does not list counts as failed': {
    file: 'rules/diagnose.ts',
    replace: {
      diagnoseInstance: (real) => (instance, nodes) =>
        real(instance, { ...nodes, primary: nodes.primary ?? GONE }),
    },
    caughtBy: [SAFE, /may run on its primary, not listed/],
  },
  'an instance is repaired although its administrator has set it offline': {
    file: 'rules/diagnose.ts',
    replace: {
      diagnoseInstance: (real) => (instance, nodes) => real({ ...instance, adminState: 'down' }, nodes),
    },
    caughtBy: [SAFE, /its administrator has set offline/],
  },
  'a step starts while another job is running': {
    file: 'rules/decide.ts',
    replace: { findReasonToWaitForJob: () => () => undefined },
    caughtBy: [SAFE, /a step starts while job \d+ has not ended/],
  },
  'a repair does more than is allowed': {
    file: 'rules/policy.ts',
    replace: {
      permitsRepairType: () => () => true,
      mayStartRepair: () => (policy) => policy.kind === 'allowed',
    },
    caughtBy: [SAFE, /although only \S+ is allowed|which policy does not allow/],
  },
  'repairs start while the cluster is paused': {
    file: 'rules/decide.ts',
    replace: {
      decideInstanceRepair: (real) => (instanceCase, newId) =>
        real({ ...instanceCase, stopped: undefined }, newId),
    },
    caughtBy: [SAFE, /although repairs are stopped/],
  },
  'a policy of the cluster overrides the suspension of an instance': {
    file: 'rules/policy.ts',
    replace: {
      createPolicyLookup: (real) => (facts) => {
        const policyOf = real(facts);
        return (instance) => {
          const own = policyOf(instance);
          return own.kind === 'suspended' ? policyOf({ ...instance, tags: [] }) : own;
        };
      },
    },
    caughtBy: [SAFE, /although it is suspended/],
  },
  'an instance is repaired again although it has a failure tag': {
    file: 'tags.ts',
    replace: { readRepairTagState: (real) => (tags) => ({ ...real(tags), failures: [] }) },
    caughtBy: [SAFE, /although it has a failure tag/],
  },
  'a pending tag is ignored': {
    file: 'tags.ts',
    replace: { readRepairTagState: (real) => (tags) => ({ ...real(tags), active: undefined, later: [] }) },
    caughtBy: [SAFE, /a second repair is wanted while one is pending/],
  },
  'a job removes a tag that does not exist, and fails completely': {
    file: 'rules/decide.ts',
    replace: {
      planRepairResultTags: (real) => (instanceCase, pendings, outcome) => {
        const { set, remove } = real(instanceCase, pendings, outcome);
        return { set, remove: [...remove, ...pendings.map(({ id }) => `ocf:repair:start:${id}`)] };
      },
    },
    caughtBy: [SAFE, /is removed but does not exist/],
  },
  'an instance moves to a node that is not online or is in another group': {
    file: 'rules/diagnose.ts',
    replace: {
      indexOnlineNodesByNodeGroup: () => (nodes) => {
        const names = [...nodes.keys()].sort();
        return new Map([...nodes.values()].map(({ group }) => [group, names]));
      },
      hasOtherOnlineNode: () => () => true,
    },
    caughtBy: [SAFE, /it moves to .*, which is (?!online)|it moves to another group/],
  },
  'all repairs start at once': {
    file: 'tags.ts',
    replace: {
      RunningRepairCounter: (real) =>
        class extends real {
          override findExceededLimit(): undefined {}
        },
    },
    caughtBy: [LIMITS, /\d+ may run|repairs start on/],
  },
  'repairs that are already running are not counted': {
    file: 'tags.ts',
    replace: {
      RunningRepairCounter: (real) =>
        class extends real {
          #asked = false;

          override add(nodes: readonly string[]): void {
            if (this.#asked) super.add(nodes);
          }

          override findExceededLimit(
            nodes: readonly string[],
          ): ReturnType<tags.RunningRepairCounter['findExceededLimit']> {
            this.#asked = true;
            return super.findExceededLimit(nodes);
          }
        },
    },
    caughtBy: [LIMITS, /repairs start/],
  },
  'the order of repairs depends on the order in which Ganeti lists the instances': {
    file: 'rules/policy.ts',
    replace: { compareByRepairPriority: () => (left, right) => right.priority - left.priority },
    caughtBy: [ORDER, /deep-equal/],
  },
  'an unreadable tag of one instance blocks all repairs, as in harep': {
    file: 'rules/policy.ts',
    replace: {
      createPolicyLookup: (real) => (facts) => {
        const policyOf = real(facts);
        const unclear = (facts as RepairFacts).instances.map(policyOf).find(({ kind }) => kind === 'unclear');
        return (instance) => unclear ?? policyOf(instance);
      },
    },
    caughtBy: [ALONE, /deep-equal/],
  },
  'a job that fails is repeated forever': {
    file: 'rules/retry.ts',
    replace: { decideNextRepairAttempt: () => () => ({ kind: 'go' }) },
    caughtBy: [REST, /the passes never end/],
  },
  'a job whose id is not in a tag is not found': {
    file: 'rules/decide.ts',
    replace: {
      findRepairJobs: (real) => (pending, instanceCase) =>
        real(pending, { ...instanceCase, jobs: { ...instanceCase.jobs, byRepair: new Map() } }),
    },
    caughtBy: [REST, /the passes never end|a step starts/],
  },
  'the pending tag stays when the instance is healthy again': {
    file: 'rules/decide.ts',
    replace: {
      decideForHealthyInstance:
        (real) =>
        (...given) => ({ ...real(...given), state: 'healthy', action: { kind: 'none' } }),
    },
    caughtBy: [REST, /is healthy, and a repair of it is pending/],
  },
};
