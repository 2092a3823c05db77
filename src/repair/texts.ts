import type { LogEntry } from '../state/event-log.ts';
import type { BlockReason, HealthState, InstancePlan, StepKind, WaitReason } from './facts.ts';
import type { RepairOutcome } from './tags.ts';

/** Short texts for tables and pages. The full explanation is part of the repair plan. */
export const STATE_TEXTS: Readonly<Record<HealthState, string>> = {
  healthy: 'healthy',
  suspended: 'suspended',
  'needs-repair-disallowed': 'not allowed',
  'needs-repair-allowed': 'needs repair',
  pending: 'pending',
  failed: 'FAILED',
  unclear: 'UNCLEAR',
};

/** In the order of the output. */
export const HEALTH_STATES = [
  'failed',
  'unclear',
  'pending',
  'needs-repair-allowed',
  'needs-repair-disallowed',
  'suspended',
  'healthy',
] as const satisfies readonly HealthState[];

export const STEP_TEXTS: Readonly<Record<StepKind, string>> = {
  'replace-secondary': 'a new secondary',
  migrate: 'a migration',
  failover: 'a failover',
  move: 'a move with its data',
  reinstall: 'new disks and a reinstallation',
};

/** A newer version may have logged a step that this version does not know. Its name is then printed unchanged. */
function stepText(step: string): string {
  return Object.entries(STEP_TEXTS).find(([known]) => known === step)?.[1] ?? step;
}

export const OUTCOME_TEXTS: Readonly<Record<RepairOutcome, string>> = {
  success: 'repaired',
  failure: 'FAILED',
  enoperm: 'not allowed',
};

const WAIT_TEXTS: Readonly<Record<WaitReason, string>> = {
  'jobs-running': 'its own job',
  'other-job': 'another job',
  'retry-later': 'its next attempt',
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
};

/** If nothing is done about an instance. */
const STATE_WAITS: Readonly<Partial<Record<HealthState, string>>> = {
  failed: 'an administrator',
  suspended: 'the end of its suspension',
  unclear: 'a tag that can be read',
};

/** What the instance waits for, or what is done next. */
export function describeWait({ state, diagnosis, action }: InstancePlan): string {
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
    default:
      return action satisfies never;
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

/** Describes one entry of the event log, without its time. */
export function logEntryText(entry: LogEntry): string {
  switch (entry.event) {
    case 'decided':
      return `${entry.node}: to be marked ${entry.decision}: ${entry.text}`;
    case 'blocked':
      return `${entry.node}: blocked (${entry.rule}): ${entry.text}`;
    case 'offline-submitted':
      return `${entry.node}: job ${entry.job} to mark it offline: ${entry.because}`;
    case 'power-submitted':
      return `${entry.node}: job ${entry.job}, ${entry.power}`;
    case 'drain-submitted':
    case 'undrain-submitted':
    case 'readmit-submitted':
      return `${entry.node}: job ${entry.job}, ${entry.event.replace('-submitted', '')}: ${entry.because}`;
    case 'job-ended':
      return `${entry.node}: job ${entry.job} (${entry.what}) ended: ${withText(entry.outcome, entry.text)}`;
    case 'job-blocked':
      return `${entry.node}: job ${entry.job} waited for job ${entry.blockingJob}, ${entry.did}: ${entry.text}`;
    case 'connections-closed':
      return `${entry.nodes.join(', ')}: connections: ${entry.result}`;
    case 'traffic-blocked':
      return `${entry.nodes.join(', ')}: traffic blocked, so that Ganeti does not wait for answers`;
    case 'redist-submitted':
      return `${entry.nodes.join(', ')}: job ${entry.job}, redist-conf: ${entry.text}`;
    case 'master-ip-submitted':
      return `${entry.node}: job ${entry.job}, master IP: ${entry.text}`;
    case 'master-taken':
      return `master role from ${entry.from} to ${entry.to}: ${entry.text}`;
    case 'mass-failure':
      return entry.state === 'on'
        ? `more nodes failed than the offline limit allows, blocked: ${entry.blocked.join(', ')}`
        : 'the mass failure is over: the offline limit has enough free slots';
    case 'problem':
      return `${entry.code} ${entry.text}`;
    default:
      return maintenanceEventText(entry) ?? otherEventText(entry);
  }
}

/** Describes an entry about repairs, balancing or faults. Undefined for other entries. */
function maintenanceEventText(entry: LogEntry): string | undefined {
  switch (entry.event) {
    case 'repair-started':
      return `${instancesText(entry)}: to be repaired (${entry.type}): ${entry.text}`;
    case 'repair-submitted':
      return `${entry.instance}: job ${entry.job}: ${stepText(entry.step)}`;
    case 'repair-ended':
      return `${entry.instance}: ${OUTCOME_TEXTS[entry.outcome]}: ${entry.text}`;
    case 'repair-cancelled':
      return `${entry.instance}: job ${entry.job} ${entry.done ? 'cancelled' : 'could not be cancelled'}: ${entry.text}`;
    case 'repair-blocked':
      return `${instancesText(entry)}: not repaired (${entry.rule}): ${entry.text}`;
    case 'balanced':
      return `jobs ${entry.jobs.join(', ')}: instances move to nodes with less load`;
    case 'incident':
      return `${entry.node}: fault ${entry.outcome}, job ${entry.job}: ${entry.text}`;
    default:
      return undefined;
  }
}

/** If there are many instances, the event log contains only the first names and the total number. */
function instancesText({
  instances,
  count,
}: {
  readonly instances: readonly string[];
  readonly count: number;
}): string {
  const more = count - instances.length;
  return `${instances.join(', ')}${more > 0 ? ` and ${more} more` : ''}`;
}

function withText(word: string, text: string): string {
  return text === '' ? word : `${word} (${text})`;
}

/** Also formats events that another version wrote into the same file. */
function otherEventText({ at: _at, trigger: _trigger, event, ...facts }: LogEntry): string {
  const parts = Object.entries(facts).map(([key, value]) =>
    key === 'text' ? String(value) : `${key}=${JSON.stringify(value)}`,
  );
  return [event, ...parts].join(' ');
}
