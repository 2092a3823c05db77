// The texts that describe repairs to an administrator.

import { STEP_TEXTS } from '../state/event-texts.ts';
import type { BlockReason, HealthState, InstancePlan, WaitReason } from './facts.ts';

/** Short texts for tables and pages. The full explanation is part of the repair plan. */
export const STATE_TEXTS: Readonly<Record<HealthState, string>> = {
  healthy: 'healthy',
  suspended: 'suspended',
  'needs-repair-disallowed': 'not allowed',
  'needs-repair-allowed': 'needs repair',
  pending: 'pending',
  failed: 'FAILED',
  'not-healthy': 'not healthy',
  unclear: 'UNCLEAR',
};

const WAIT_TEXTS: Readonly<Record<WaitReason, string>> = {
  'jobs-running': 'its own job',
  'other-job': 'another job',
  'retry-later': 'its next attempt',
  'node-return': 'the return of its secondary node',
  'no-resources': 'free resources',
  'limit-cluster': 'other repairs to end',
  'limit-node': 'other repairs on its nodes to end',
  stopped: 'repairs to be allowed again',
};

const BLOCKER_TEXTS: Readonly<Record<BlockReason, string>> = {
  'node-unknown': 'the state of a node',
  'node-running': 'a node to be fenced or set online',
  'last-copy': 'the node with its last copy',
  'admin-offline': 'another admin state',
  rehearsal: 'the end of the rehearsal',
  'unknown-template': 'an administrator',
  'no-target': 'another online node',
  'old-copy': 'its primary node, or an administrator',
  'bad-copy': 'the node with its only whole copy',
  'runs-twice': 'an administrator',
  migration: 'the end of its migration',
  'not-observed': 'an answer of a node',
  busy: 'another job',
  'not-running': 'an administrator',
  'node-off': 'a node that is off',
  'user-down': 'ganeti-watcher',
  'mirror-behind': 'its mirror',
  resync: 'the end of its resync',
};

/** If nothing is done about an instance. */
const STATE_WAITS: Readonly<Partial<Record<HealthState, string>>> = {
  failed: 'an administrator',
  suspended: 'the end of its suspension',
  unclear: 'a tag that can be read',
};

/** What the instance waits for, or what is done next. */
export function describeWait({ state, diagnosis, action }: InstancePlan): string {
  const needsItsNode = diagnosis.kind === 'broken' && diagnosis.step === 'reinstall';
  if (needsItsNode && state === 'needs-repair-disallowed') return BLOCKER_TEXTS['last-copy'];
  switch (action.kind) {
    case 'wait':
      return WAIT_TEXTS[action.wait];
    case 'repair':
      return `the next pass: ${STEP_TEXTS[action.step]}`;
    case 'tag':
      if (state === 'needs-repair-disallowed') return 'permission';
      return state === 'needs-repair-allowed' && diagnosis.kind === 'broken'
        ? `the next pass: ${STEP_TEXTS[diagnosis.step]}`
        : 'the next pass: its tags';
    case 'none':
      if (STATE_WAITS[state] !== undefined) return STATE_WAITS[state];
      if (diagnosis.kind === 'blocked') return BLOCKER_TEXTS[diagnosis.rule];
      return state === 'needs-repair-disallowed' ? 'permission' : 'nothing';
  }
}

/**
 * The reason to show for an instance. A blocked repair stays blocked while a job writes tags, so that reason is
 * shown.
 */
export function selectReason({ diagnosis, because, state, ended }: InstancePlan): string {
  const isBlocked =
    diagnosis.kind === 'blocked' && state !== 'failed' && state !== 'unclear' && ended === undefined;
  return isBlocked ? diagnosis.because : because;
}

/** Whether a repair is pending or allowed by a tag. Other instances are not reported as problems. */
export function isRepairRequested({ state, policy }: InstancePlan): boolean {
  return state === 'pending' || policy.kind === 'allowed';
}

/** The usual attempts to start the instance have failed. The next one may be minutes away, so nobody waits for it. */
export function isWaitingForSlowRetry({ state, action }: InstancePlan): boolean {
  return state === 'failed' && action.kind === 'wait' && action.wait === 'retry-later';
}
