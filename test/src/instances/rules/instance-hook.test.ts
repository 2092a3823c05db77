// Tests which opcodes may skip the gate.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { startInstanceIfAdminUp } from '../../../../src/ganeti/job-preconditions.ts';
import {
  decideIfOpcodeNeedsSafetyCheck,
  type InstanceHookDecision,
  type InstanceHookFacts,
} from '../../../../src/instances/rules/instance-hook.ts';

const INSTANCE = { isUp: true, primary: 'h3', isPrimaryOffline: false, secondary: undefined };
const MIRRORED = { ...INSTANCE, secondary: 'h2' };
const OFFLINE = { ...INSTANCE, isPrimaryOffline: true };
const HEALTHY = { beganSeconds: 1_000, isInDoubt: false, isPrimaryDead: false };
const DEAD = { ...HEALTHY, isPrimaryDead: true };
const FAILOVER = { OP_ID: 'OP_INSTANCE_FAILOVER' };
const MODIFY = { OP_ID: 'OP_INSTANCE_SET_PARAMS' };

const FACTS: InstanceHookFacts = {
  op: startInstanceIfAdminUp('web', { source: 'gnt-ha', text: '', nowMs: 0 }),
  instance: INSTANCE,
  isTargetGoingDown: false,
  masterRole: 'held',
  assessment: HEALTHY,
  migratedSeconds: undefined,
  uptimeSeconds: 1_359,
};

const CASES: Record<InstanceHookDecision, Record<string, Partial<InstanceHookFacts>>> = {
  pass: {
    'a start of a mirrored instance': { instance: MIRRORED },
    'a failover without a mirror': { op: FAILOVER },
    'a failover from a dead node': { op: FAILOVER, instance: OFFLINE, assessment: DEAD },
    'a change that keeps the primary node': { op: MODIFY },
    'a migration before the assessment': { migratedSeconds: 999 },
    'a job on another node': { op: undefined, masterRole: 'not-held' },
    'a cluster without Pacemaker': { masterRole: 'unmanaged', assessment: undefined },
  },
  ask: {
    'a broken condition': { instance: { ...INSTANCE, isUp: false } },
    'a target that is shutting down': { op: undefined, isTargetGoingDown: true },
  },
  'ask-in-doubt': {
    'an unconfirmed master': { masterRole: 'not-held' },
    'a missing assessment': { assessment: undefined },
    'an expired assessment': { uptimeSeconds: 1_360 },
    'a damaged assessment': { assessment: { ...HEALTHY, beganSeconds: Number.NaN } },
    'a migration in the second of the assessment': { migratedSeconds: 1_000 },
    'a damaged record of a migration': { migratedSeconds: Number.NaN },
    'a doubtful instance, even on a dead node': { assessment: { ...DEAD, isInDoubt: true } },
    'a failover of a mirror': { op: FAILOVER, instance: MIRRORED },
    'a failover that ignores consistency': { op: { ...FAILOVER, ignore_consistency: true } },
    'an offline node that is not proven dead': { op: FAILOVER, instance: OFFLINE },
    'a new primary node': { op: { ...MODIFY, pnode: 'h2' } },
  },
};

describe('the instance hook', () => {
  for (const [decision, cases] of Object.entries(CASES)) {
    for (const [title, facts] of Object.entries(cases)) {
      it(`decides "${decision}" for ${title}`, () => {
        assert.equal(decideIfOpcodeNeedsSafetyCheck({ ...FACTS, ...facts }), decision);
      });
    }
  }
});
