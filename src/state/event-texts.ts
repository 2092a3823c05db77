// The entries of the event log as text, for commands and for the status page.

import type { InstanceEvent, LogEntry } from './event-log.ts';

/** The steps of a repair. */
export const STEP_TEXTS = {
  'replace-secondary': 'a new secondary',
  start: 'a start',
  migrate: 'a migration',
  failover: 'a failover',
  move: 'a move with its data',
  reinstall: 'new disks and a reinstallation',
} as const;

/** How a repair has ended. */
export const OUTCOME_TEXTS = {
  success: 'repaired',
  failure: 'FAILED',
  enoperm: 'not allowed',
} as const;

/** Describes one entry of the event log, without its time. */
export function logEntryText(entry: LogEntry): string {
  switch (entry.event) {
    case 'decided':
      return `${entry.node}: to be marked ${entry.decision}: ${entry.text}`;
    case 'blocked':
      return `${entry.node}: blocked (${entry.rule}): ${entry.text}`;
    case 'offline-submitted':
      return `${entry.node}: job ${entry.job} to mark it offline: ${entry.because}`;
    case 'fencing-requested':
      return `${entry.node}: fencing requested: ${entry.because}`;
    case 'powercycle-requested':
      return `${entry.node}: power cycle requested: ${entry.because}`;
    case 'powercycle-proven':
      return `${entry.node}: counts as fenced: ${entry.because}`;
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
    case 'mass-failure':
      return entry.state === 'on'
        ? `more nodes failed than the offline limit allows, blocked: ${entry.blocked.join(', ')}`
        : 'the mass failure is over: the offline limit has enough free slots';
    case 'problem':
      return `${entry.code} ${entry.text}`;
    default:
      return masterEventText(entry) ?? maintenanceEventText(entry) ?? otherEventText(entry);
  }
}

/** Describes an entry with names, codes and numbers only. Its texts may quote a script or a person. */
export function outlineEntry(entry: LogEntry): string {
  const names = [
    'node' in entry ? entry.node : [],
    'nodes' in entry ? entry.nodes : [],
    'instance' in entry ? entry.instance : [],
    'instances' in entry ? instancesText(entry) : [],
    'blocked' in entry ? entry.blocked : [],
  ].flat();
  const facts = [
    entry.event.replaceAll('-', ' '),
    'code' in entry ? entry.code : [],
    'rule' in entry ? entry.rule : [],
    'step' in entry ? stepText(entry.step) : [],
    'from' in entry ? `from ${entry.from}` : [],
    'to' in entry && entry.to !== undefined ? `to ${entry.to}` : [],
    'did' in entry ? entry.did : [],
    'outcome' in entry ? entry.outcome : [],
    'job' in entry && entry.job !== undefined ? `job ${entry.job}` : [],
  ].flat();
  return `${names.length === 0 ? '' : `${names.join(', ')}: `}${facts.join(', ')}`;
}

/** Describes an entry about the master role. Undefined for other entries. */
function masterEventText(entry: LogEntry): string | undefined {
  switch (entry.event) {
    case 'master-taken':
      return `master role from ${entry.from} to ${entry.to}: ${entry.text}`;
    case 'master-handed-over':
      return entry.text;
    case 'master-stepped-down':
      return `this node gives up the master role: ${entry.text}`;
    case 'queue-drained':
      return `Ganeti's job queue is drained, and takes no new jobs: ${entry.text}`;
    case 'queue-undrained':
      return `Ganeti's job queue takes jobs again: ${entry.text}`;
    default:
      return undefined;
  }
}

/** Describes an entry about repairs, balancing or faults. Undefined for other entries. */
function maintenanceEventText(entry: LogEntry): string | undefined {
  switch (entry.event) {
    case 'repair-started':
      return `${instancesText(entry)}: to be repaired (${entry.type}): ${entry.text}`;
    case 'repair-submitted':
      return `${entry.instance}: job ${entry.job}: ${stepText(entry.step)}${entry.broken === undefined ? '' : `; GNH460 nothing fits better, although ${entry.broken}`}`;
    case 'repair-ended':
      return `${entry.instance}: ${OUTCOME_TEXTS[entry.outcome]}: ${entry.text}`;
    case 'repair-cancelled':
      return `${entry.instance}: job ${entry.job} ${entry.done ? 'cancelled' : 'could not be cancelled'}: ${entry.text}`;
    case 'repair-blocked':
      return `${instancesText(entry)}: not repaired (${entry.rule}): ${entry.text}`;
    case 'instance':
      return instanceEventText(entry);
    case 'crashed':
      return `${entry.instance}: ${entry.text}`;
    case 'balanced':
      return entry.instance === undefined ? undefined : balancedText(entry);
    case 'request':
      return `${'node' in entry ? entry.node : entry.instance}: "${entry.did}" by ${entry.by}`;
    case 'incident':
      return `${entry.node}: fault ${entry.outcome}, job ${entry.job}: ${entry.text}`;
    default:
      return undefined;
  }
}

function balancedText({
  instance,
  job,
  from,
  to,
  step,
  hasFailed,
}: LogEntry & { event: 'balanced' }): string {
  const verb = step === 'migrate' ? 'migrates' : 'fails over';
  const move =
    to === undefined ? `on ${from} gets its disks copied to other nodes` : `${verb} from ${from} to ${to}`;
  return `${instance} ${move} (balancing): job ${job}${hasFailed === true ? ' has FAILED' : ''}`;
}

/** A newer version may have logged a step that this version does not know. Its name is then printed unchanged. */
function stepText(step: string): string {
  return Object.entries(STEP_TEXTS).find(([known]) => known === step)?.[1] ?? step;
}

/** If there are many instances, the event log contains only the first names and the total number. */
function instancesText({ instances, count }: Extract<LogEntry, { count: number }>): string {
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

export function instanceEventText({ instance, job, text }: InstanceEvent): string {
  return job === undefined ? `${instance}: ${text}` : `${instance}: job ${job}: ${text}`;
}
