// Where the instances of a lab really run. The hosts' watchers report this, whatever Ganeti's configuration
// says.

import type { Lab } from './cluster.ts';
import { domain } from './network.ts';
import { firstEvent, type LabEvent, readTimeline } from './timeline.ts';

/** Returns the hosts where the hypervisor runs the instance now. */
export function runsOn(lab: Lab, name: string): readonly string[] {
  const running = runningNow(readTimeline(lab));
  return lab.hosts.filter((host) => running.get(host)?.includes(`${name}.${domain}`));
}

/**
 * Returns instances that ran on two hosts at the same time after `sinceSeconds`. A live migration does this
 * for a moment.
 */
export function listDoubleRuns(lab: Lab, sinceSeconds: number): readonly string[] {
  const events = readTimeline(lab).filter(({ event }) => CHANGES.includes(event));

  const duplicates = new Set<string>();
  for (const [index, { t, host, value }] of events.entries()) {
    if (t < sinceSeconds || value === null) continue;

    const running = runningNow(events.slice(0, index + 1));
    const runningHere = running.get(host) ?? [];
    const others = [...running].filter(([otherHost]) => otherHost !== host);
    for (const [otherHost, names] of others) {
      const onBoth = names.filter((name) => runningHere.includes(name));
      for (const name of onBoth) duplicates.add(`${name} on ${host} and ${otherHost}`);
    }
  }
  return [...duplicates];
}

/**
 * The events that change a host's instances. After `power-off` or `boot`, it has none until its watcher
 * reports one.
 */
const CHANGES = ['instances', 'power-off', 'boot'];

/** Returns the running instances of each host after these events, by full name. */
function runningNow(events: readonly LabEvent[]): ReadonlyMap<string, readonly string[]> {
  const last = new Map(
    events.filter(({ event }) => CHANGES.includes(event)).map((event) => [event.host, event]),
  );
  return new Map(
    [...last].map(([host, { event, value }]) => [
      host,
      event === 'instances' ? (value ?? '').split(' ').filter((name) => name !== '') : [],
    ]),
  );
}

/**
 * Returns when and where the instance first ran on a host other than `old` after `sinceSeconds`, if it has.
 */
export function findFirstMove(
  lab: Lab,
  name: string,
  old: string,
  sinceSeconds: number,
): { readonly at: number; readonly host: string } | undefined {
  const event = firstEvent(
    readTimeline(lab),
    sinceSeconds,
    ({ host, event, value }) =>
      host !== old && event === 'instances' && (value ?? '').split(' ').includes(`${name}.${domain}`),
  );
  return event === undefined ? undefined : { at: event.t, host: event.host };
}
