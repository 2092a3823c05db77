// What happened in a lab, reported by the watchers of all hosts and by the lab itself. All use the same clock.

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from './cluster.ts';
import { fullName } from './network.ts';
import { readJobs, toSeconds } from './queue.ts';
import { NotYet } from './wait.ts';

export interface LabEvent {
  /** Seconds since the epoch. */
  readonly t: number;
  /** The host that saw the event, or the host that the lab changed. */
  readonly host: string;
  readonly by: 'watch' | 'lab';
  /**
   * From watchers: up, master_node, offline_nodes, master_candidates (ssconf), luxid (answers, silent), instances
   * (running on the host), membership ("h3 lost"), quorum (acquired, lost), fenced and fencing-failed ("off h3" and
   * the result).
   * From the lab: boot, power-off, network-cut, network-healed, bmc-asked, bmc-refused, bmc-done.
   */
  readonly event: string;
  /** null: the file could not be read. */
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

/** Times in seconds since the epoch. Undefined if it has not happened yet. */
export interface FailoverTimes {
  /** The first host noticed that the victim is lost. */
  readonly detected: number | undefined;
  /** Pacemaker's fencer reported success. */
  readonly fenced: number | undefined;
  /** luxid answered on the new master. Only if the victim was the master. */
  readonly masterUp: number | undefined;
  readonly masterHost: string | undefined;
  /** The ssconf of another host lists the victim as offline. The job may still be running. */
  readonly marked: number | undefined;
  /** The first host with that ssconf. A host that is offline in Ganeti itself gets no updates. */
  readonly markedHost: string | undefined;
}

export interface OfflineTimes extends FailoverTimes {
  /** The job that marked the victim offline is done. */
  readonly offline: number;
}

/** Returns when each step of the failover happened. `sinceSeconds`: when `victim` died. */
export function failoverTimes(lab: Lab, victim: string, sinceSeconds: number): FailoverTimes {
  const events = readTimeline(lab);
  const timeOf = (wanted: (event: LabEvent) => boolean) => firstEvent(events, sinceSeconds, wanted)?.t;
  const others = (event: LabEvent) => event.by === 'watch' && event.host !== victim;
  // A busy luxid also falls silent and answers again. Before the victim's death, that is no new master.
  const diedSeconds = timeOf(
    ({ host, event }) => host === victim && ['power-off', 'network-cut'].includes(event),
  );
  const luxidUp = firstEvent(
    events,
    diedSeconds ?? sinceSeconds,
    (event) => others(event) && event.event === 'luxid' && event.value === 'answers',
  );
  const names = (event: LabEvent) => event.value?.split(' ') ?? [];
  const marked = firstEvent(
    events,
    sinceSeconds,
    (event) => others(event) && event.event === 'offline_nodes' && names(event).includes(fullName(victim)),
  );
  return {
    detected: timeOf(
      (event) => others(event) && event.event === 'membership' && event.value === `${victim} lost`,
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
      const moments = failoverTimes(lab, victim, sinceSeconds);
      const { markedHost, masterHost = markedHost } = moments;
      if (masterHost === undefined || markedHost === undefined) return new NotYet(JSON.stringify(moments));
      const offline = (await nodeJobs(lab, masterHost, victim)).find(
        ({ ended }) => ended >= sinceSeconds,
      )?.ended;
      return offline === undefined ? new NotYet(JSON.stringify(moments)) : { ...moments, offline };
    },
    timeoutMs,
  );
}

/** Returns the successful jobs that changed the flags of this node. */
async function nodeJobs(
  lab: Lab,
  askedHost: string,
  node: string,
): Promise<readonly { readonly ended: number }[]> {
  return (await readJobs(lab, askedHost, 'OP_NODE_SET_PARAMS')).flatMap(({ ops, end_timestamp: end }) => {
    const isDone = ops.every(({ status }) => status === 'success') && end !== null;
    return isDone && ops.some(({ input }) => input.node_name === fullName(node))
      ? [{ ended: toSeconds(end) }]
      : [];
  });
}
