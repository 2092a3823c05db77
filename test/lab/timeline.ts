// What happened in a lab, reported by the watchers of all hosts and by the lab itself. All use the same
// clock.

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from './cluster.ts';
import { fullName } from './network.ts';
import { readJobs, toSeconds } from './queue.ts';
import { NotYet } from './wait.ts';

export interface LabEvent {
  /** The time of the event, in seconds since the epoch. */
  readonly t: number;
  /** The host that saw the event, or the host that the lab changed. */
  readonly host: string;
  readonly by: 'watch' | 'lab';
  /**
   * The kind of event.
   *
   * From watchers: up, master_node, offline_nodes, master_candidates (ssconf), luxid (answers, silent), instances
   * (running on the host), membership ("h3 lost"), quorum (acquired, lost), fenced and fencing-failed ("off h3" and
   * the result).
   * From the lab: boot, power-off, network-cut, network-healed, bmc-asked, bmc-refused, bmc-done.
   */
  readonly event: string;
  /** The event's detail, or null if the watched file could not be read. */
  readonly value: string | null;
}

/** Returns all events so far, in order. The events of a host survive its power cuts. */
export function readTimeline(lab: Lab): readonly LabEvent[] {
  const files = [
    join(lab.paths.run, 'timeline'),
    ...lab.hosts.map((host) => join(lab.paths.shared, host, 'timeline')),
  ];
  const lines = files
    .filter((file) => existsSync(file))
    .flatMap((file) => readFileSync(file, 'utf8').split('\n'));

  // A power cut may leave an incomplete line.
  const complete = lines.filter((line) => line.endsWith('}'));
  return complete.map((line) => JSON.parse(line) as LabEvent).sort((a, b) => a.t - b.t);
}

/** Returns the first event at or after `sinceSeconds` that `wanted` accepts. */
export function firstEvent(
  events: readonly LabEvent[],
  sinceSeconds: number,
  wanted: (event: LabEvent) => boolean,
): LabEvent | undefined {
  return events.find((event) => event.t >= sinceSeconds && wanted(event));
}

/** The steps of a failover, in seconds since the epoch. A step that has not happened yet is undefined. */
export interface FailoverTimes {
  /** When the first host noticed the loss of the victim. */
  readonly detected: number | undefined;
  /** When Pacemaker's fencer reported success. */
  readonly fenced: number | undefined;
  /** When luxid answered on the new master, if the victim was the master. */
  readonly masterUp: number | undefined;
  readonly masterHost: string | undefined;
  /** When another host's ssconf first listed the victim as offline. The job may still have been running. */
  readonly marked: number | undefined;
  /** The first host whose ssconf listed the victim as offline. Offline hosts get no ssconf updates. */
  readonly markedHost: string | undefined;
}

export interface OfflineTimes extends FailoverTimes {
  /** When the job that marked the victim offline ended. */
  readonly offline: number;
}

/** Returns when each step of the failover happened. `sinceSeconds`: when `victim` died. */
export function failoverTimes(lab: Lab, victim: string, sinceSeconds: number): FailoverTimes {
  const events = readTimeline(lab);
  const timeOf = (wanted: (event: LabEvent) => boolean) => firstEvent(events, sinceSeconds, wanted)?.t;
  const isFromSurvivor = (event: LabEvent) => event.by === 'watch' && event.host !== victim;

  // A busy luxid also falls silent and answers again. Before the victim's death, that is no new master.
  const diedSeconds = timeOf(
    ({ host, event }) => host === victim && ['power-off', 'network-cut'].includes(event),
  );
  const luxidUp = firstEvent(
    events,
    diedSeconds ?? sinceSeconds,
    (event) => isFromSurvivor(event) && event.event === 'luxid' && event.value === 'answers',
  );

  const names = (event: LabEvent) => event.value?.split(' ') ?? [];
  const marked = firstEvent(
    events,
    sinceSeconds,
    (event) =>
      isFromSurvivor(event) && event.event === 'offline_nodes' && names(event).includes(fullName(victim)),
  );

  return {
    detected: timeOf(
      (event) => isFromSurvivor(event) && event.event === 'membership' && event.value === `${victim} lost`,
    ),
    fenced: timeOf(
      (event) => event.event === 'fenced' && names(event)[1] === victim && names(event)[0] !== 'on',
    ),
    masterUp: luxidUp?.t,
    masterHost: luxidUp?.host,
    marked: marked?.t,
    markedHost: marked?.host,
  };
}

/** Waits until the job that marks `victim` offline in Ganeti is done. Returns all times. */
export async function waitForOffline(
  lab: Lab,
  victim: string,
  sinceSeconds: number,
  timeoutMs: number,
): Promise<OfflineTimes> {
  return await lab.waitFor(
    `${victim} marked offline in Ganeti`,
    async () => {
      const times = failoverTimes(lab, victim, sinceSeconds);
      const { markedHost, masterHost = markedHost } = times;
      if (masterHost === undefined || markedHost === undefined) return new NotYet(JSON.stringify(times));

      const endTimes = await readNodeJobEndTimes(lab, masterHost, victim);
      const offline = endTimes.find((ended) => ended >= sinceSeconds);
      return offline === undefined ? new NotYet(JSON.stringify(times)) : { ...times, offline };
    },
    timeoutMs,
  );
}

/** Returns when each successful job that changed the node's flags ended, in seconds since the epoch. */
async function readNodeJobEndTimes(lab: Lab, askedHost: string, node: string): Promise<readonly number[]> {
  const jobs = await readJobs(lab, askedHost, 'OP_NODE_SET_PARAMS');

  const endTimes: number[] = [];
  for (const { ops, end_timestamp: end } of jobs) {
    const hasSucceeded = ops.every(({ status }) => status === 'success') && end !== null;
    const isForNode = ops.some(({ input }) => input.node_name === fullName(node));
    if (hasSucceeded && isForNode) endTimes.push(toSeconds(end));
  }
  return endTimes;
}
