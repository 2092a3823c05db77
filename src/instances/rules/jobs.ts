// What the jobs of an instance say about its guest.

import type { InstanceJob } from '../../ganeti/instances.ts';
import { RESYNC_OPCODES } from '../../ganeti/resync-jobs.ts';
import type { Sighting } from './state.ts';

const MOVE_OPCODES = ['OP_INSTANCE_MIGRATE', 'OP_INSTANCE_FAILOVER', 'OP_INSTANCE_MOVE'];

/**
 * Only a move that succeeded says where the guest is. A job that Ganeti refused must not hide the migration before it.
 * Scenario: `a-refused-migration-does-not-hide-the-target-of-the-one-before`.
 */
export function findFailedMigration(oldestFirst: readonly InstanceJob[]): Sighting['failedMigration'] {
  const lastMove = oldestFirst.findLastIndex(
    ({ status, opcodes }) => status === 'success' && opcodes.some((id) => MOVE_OPCODES.includes(id)),
  );
  const [first, ...later] = oldestFirst.slice(lastMove + 1).filter(isFailedMigration);
  if (first === undefined) return undefined;
  return {
    job: first.id,
    target: later.every(({ target }) => target === first.target) ? first.target : undefined,
  };
}

function isFailedMigration({ status, opcodes, untouched }: InstanceJob): boolean {
  return status === 'failed' && !untouched && opcodes.includes('OP_INSTANCE_MIGRATE');
}

/** With these a person decides whether the guest runs. */
const POWER_OPCODES = [
  'OP_INSTANCE_STARTUP',
  'OP_INSTANCE_REBOOT',
  'OP_INSTANCE_SHUTDOWN',
  'OP_INSTANCE_REMOVE',
];

/**
 * Whether somebody else's job has not begun, and will neither start nor stop the guest for good. Such a job does not
 * explain why a guest is down.
 * Scenarios: `a-backup-that-waits-keeps-no-crashed-guest-down`, `a-failover-by-hand-that-waits-keeps-no-crashed-guest-down`.
 */
export function isStandingBy({ isWaiting, source = '', opcodes, tagsOnly }: InstanceJob): boolean {
  const decides = opcodes.some((id) => POWER_OPCODES.includes(id));
  return isWaiting === true && !tagsOnly && !decides && !source.startsWith('gnt-ha');
}

/**
 * Returns the job with which a person has stopped the guest, although its admin state is `up`, as `gnt-cluster epo` does.
 * Each master candidate has a copy of the jobs. Scenario: `a-shutdown-without-remembering-is-kept-by-the-next-master`.
 */
export function findForgottenStop(oldestFirst: readonly InstanceJob[]): number | undefined {
  const last = oldestFirst.findLast(mayHaveSwitched);
  if (last?.isForgottenStop !== true) return undefined;
  return last.status === 'success' || wasInterrupted(last) ? last.id : undefined;
}

/**
 * Such a job may have done its work. Only with one of these errors it has not begun.
 * Scenario: `a-shutdown-whose-job-is-interrupted-is-kept`.
 */
function wasInterrupted({ status, error = '' }: InstanceJob): boolean {
  return status === 'failed' && !/^(OpPrereqError|HooksAbort)/.test(error);
}

/**
 * Whether the job may have started or stopped the guest. Ganeti also starts an instance that is `up` after a move, after
 * an export that shuts it down, and after a migration that became a failover.
 * Scenario: `a-stopped-guest-that-a-backup-has-started-is-started-after-a-crash`.
 */
function mayHaveSwitched({ opcodes, status, isWaiting, restartsForExport }: InstanceJob): boolean {
  if (status === 'canceled') return false;
  if (opcodes.some((id) => POWER_OPCODES.includes(id) || id === 'OP_INSTANCE_FAILOVER')) return true;
  // An export that has failed may never have begun. Then the earlier stop still counts.
  if (restartsForExport === true) return isWaiting !== true && status !== 'failed';
  return status === 'success' && opcodes.some((id) => MOVE_OPCODES.includes(id));
}

/** These also wait for the resync of a new mirror. But they have work left after it, so they are never ended. */
const MIRRORING_OPCODES = ['OP_INSTANCE_CREATE', 'OP_INSTANCE_SET_PARAMS'];

/** Whether the job has begun, and may keep the lock of its instance until a resync has ended. */
export function isCopying({ opcodes, isWaiting }: InstanceJob): boolean {
  return isWaiting !== true && opcodes.some((id) => [...RESYNC_OPCODES, ...MIRRORING_OPCODES].includes(id));
}
