import type { LogEvent } from '../../state/event-log.ts';
import type { LogLine } from '../world/world.ts';

/** How an entry of the event log is shown to an administrator who wants to know what would happen. */
interface StepText {
  readonly what: string;
  /** The command with the same effect. Undefined if nothing is done, or if there is no such command. */
  readonly command?: string;
}

/** Returns undefined for entries that are no step of their own, or that other lines show already. */
export function describeEntry(entry: LogEvent): StepText | undefined {
  if (isAboutInstances(entry)) return undefined;
  switch (entry.event) {
    case 'queue-drained':
      return { what: `the job queue is drained: ${entry.text}`, command: 'gnt-cluster queue drain' };
    case 'queue-undrained':
      return { what: `the job queue is undrained: ${entry.text}`, command: 'gnt-cluster queue undrain' };
    case 'traffic-blocked':
      return {
        what: `traffic to ${entry.nodes.join(', ')} is blocked, so that Ganeti does not wait for answers`,
      };
    case 'connections-closed':
      return { what: `connections to ${entry.nodes.join(', ')}: ${entry.result}` };
    case 'job-blocked': {
      const what = `the job to mark ${entry.node} offline waits for job ${entry.blockingJob} (${entry.text})`;
      return entry.did === 'nothing' ? { what } : { what, command: `gnt-job cancel ${entry.blockingJob}` };
    }
    case 'blocked':
      return { what: `${entry.node} is blocked: ${entry.text}` };
    case 'job-ended':
      return entry.outcome === 'success'
        ? undefined
        : { what: `${entry.node}: its ${entry.what} job ${END_TEXTS[entry.outcome]}: ${entry.text}` };
    case 'master-stepped-down':
      return { what: `the master role is given up: ${entry.text}` };
    case 'mass-failure':
      return entry.state === 'on'
        ? { what: `more nodes failed than the offline limit allows, blocked: ${entry.blocked.join(', ')}` }
        : { what: 'the offline limit has enough free slots again' };
    // The next entry shows its job, or what blocks it.
    case 'decided':
    // The log line of the failover shows this already.
    case 'master-taken':
    // Reported problems only repeat what other lines show.
    case 'problem':
      return undefined;
    default:
      return describeSubmittedJob(entry);
  }
}

/** The copy of a live cluster has no instances, so these entries are no steps. */
function isAboutInstances(
  entry: LogEvent,
): entry is Extract<LogEvent, { event: `repair-${string}` | 'incident' | 'balanced' }> {
  return entry.event.startsWith('repair-') || entry.event === 'incident' || entry.event === 'balanced';
}

type SubmittedJob = Exclude<
  Extract<LogEvent, { event: `${string}-submitted` }>,
  { event: 'repair-submitted' }
>;

function describeSubmittedJob(entry: SubmittedJob): StepText | undefined {
  switch (entry.event) {
    case 'offline-submitted': {
      const promote = entry.autoPromote ? '--auto-promote ' : '';
      return {
        what: `${entry.node} is marked offline: ${entry.because}`,
        command: `gnt-node modify --offline=yes ${promote}${entry.node}`,
      };
    }
    case 'power-submitted':
      return describePowerJob(entry.power, entry.node);
    case 'drain-submitted':
      return {
        what: `${entry.node} is drained: ${entry.because}`,
        command: `gnt-node modify --drained=yes ${entry.node}`,
      };
    case 'undrain-submitted':
      return {
        what: `${entry.node} is undrained: ${entry.because}`,
        command: `gnt-node modify --drained=no ${entry.node}`,
      };
    case 'readmit-submitted':
      return {
        what: `${entry.node} is set online: ${entry.because}`,
        command: `gnt-ha readmit ${entry.node}`,
      };
    case 'redist-submitted':
      return {
        what: `Ganeti's configuration is sent out again: ${entry.text}`,
        command: 'gnt-cluster redist-conf',
      };
    case 'master-ip-submitted':
      return {
        what: `the master IP is activated: ${entry.text}`,
        command: 'gnt-cluster activate-master-ip',
      };
    default:
      entry satisfies never;
      return undefined;
  }
}

const END_TEXTS = { failed: 'failed', gone: 'no longer exists' } as const;

function describePowerJob(power: 'powercycle' | 'poweroff', node: string): StepText {
  return power === 'poweroff'
    ? { what: `Ganeti powers off ${node}`, command: `gnt-node power off ${node}` }
    : { what: `Ganeti power-cycles ${node}`, command: `gnt-node powercycle ${node}` };
}

/** One predicted step, for an administrator who wants to know what would happen. */
export interface PredictedStep {
  /** Milliseconds after the failure. */
  readonly afterMs: number;
  readonly host: string | undefined;
  readonly what: string;
  /** The command with the same effect. */
  readonly command: string | undefined;
}

/** Returns the name of the real Pacemaker node for a simulated host. The two names may differ. */
type ToPacemakerName = (host: string) => string;

interface Translation {
  readonly pattern: RegExp;
  readonly what: (found: RegExpExecArray) => string;
  readonly command?: (found: RegExpExecArray, pacemakerName: ToPacemakerName) => string;
}

/**
 * Log lines of the simulator that are shown to the administrator. The first pattern that matches counts. Lines from
 * an event log are not handled here, see `describeEntry`.
 */
const TRANSLATIONS: readonly Translation[] = [
  { pattern: /^corosync: ring \d+: (.*)$/, what: ([, hosts]) => `membership is now: ${hosts}` },
  {
    pattern: /^fencing: (\S+) (\S+) requested$/,
    what: ([, action, node]) => `Pacemaker fences ${node} (${action})`,
    command: ([, action, node = ''], pacemakerName) =>
      `stonith_admin --${action === 'off' ? 'fence' : 'reboot'} ${pacemakerName(node)}`,
  },
  { pattern: /^fencing: \S+ (\S+) (done|failed.*)$/, what: ([, node, how]) => `fencing of ${node} ${how}` },
  {
    pattern: /^master-failover started( without a vote)?$/,
    what: () => 'this node takes the master role',
    command: ([, noVote]) =>
      `gnt-cluster master-failover${noVote === undefined ? '' : ' --no-voting --yes-do-it'}`,
  },
  { pattern: /^luxid up$/, what: () => 'luxid answers: Ganeti has a master' },
  { pattern: /^luxid down$/, what: () => 'luxid stops' },
  { pattern: /^offline: (\S+)$/, what: ([, node]) => `${node} is offline in Ganeti` },
  { pattern: /^candidate: (\S+)$/, what: ([, node]) => `${node} becomes a master candidate` },
  {
    pattern: /^pacemaker: (\S+) (started|stopped|promoted|demoted)$/,
    what: ([, resource, how]) => `${resource} ${how}`,
  },
  { pattern: /^pacemaker: (\S+) (.* failed: .*)$/, what: ([, resource, how]) => `${resource}: ${how}` },
  { pattern: /^job \d+ error: (.*)$/, what: ([, why]) => `a job failed: ${why}` },
];

/** Returns the steps after the failure, oldest first. */
export function predictSteps(
  lines: readonly LogLine[],
  failedMs: number,
  pacemakerName: ToPacemakerName = (host) => host,
): readonly PredictedStep[] {
  return lines.flatMap((line): readonly PredictedStep[] => {
    const { ms, host, entry } = line;
    const stepText = entry === undefined ? translateLine(line, pacemakerName) : describeEntry(entry);
    if (ms < failedMs || stepText === undefined) return [];
    return [{ afterMs: ms - failedMs, host, what: stepText.what, command: stepText.command }];
  });
}

function translateLine({ text }: LogLine, pacemakerName: ToPacemakerName): StepText | undefined {
  for (const { pattern, what, command } of TRANSLATIONS) {
    const found = pattern.exec(text);
    if (found === null) continue;
    return {
      what: what(found),
      ...(command === undefined ? {} : { command: command(found, pacemakerName) }),
    };
  }
  return undefined;
}
