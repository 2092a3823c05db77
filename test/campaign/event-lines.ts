// Reports each entry that a host writes to its event log. The time is the scenario's: a host's clock may be wrong.

import { EVENT_LOG_FILE } from '../../src/env/paths.ts';
import type { LogEntry } from '../../src/state/event-log.ts';
import type { SimCluster } from '../simulator/scenario/cluster.ts';
import type { SimHost } from '../simulator/world/world.ts';

export interface EventLine {
  readonly ms: number;
  readonly by: string;
  readonly entry: LogEntry;
}

export function watchEventLogs(
  { world }: SimCluster,
  onLine: (host: SimHost, line: EventLine) => void,
): void {
  for (const host of world.hosts) {
    const { appended } = host.disk;
    host.disk.appended = (path, text) => {
      appended?.(path, text);
      if (path !== EVENT_LOG_FILE) return;
      for (const line of text.split('\n')) {
        if (line.startsWith('{')) {
          onLine(host, { ms: world.clock.now(), by: host.name, entry: JSON.parse(line) as LogEntry });
        }
      }
    };
  }
}
