// A deliberate mistake: a monitor waits until the job that it submitted has ended.

import { EVENT_LOG_FILE } from '../../../src/env/paths.ts';
import type * as real from '../../../src/ocf-actions/node-monitor.ts';
import type { Broken } from './replace.ts';

export const monitor: Broken<typeof real.monitor> = (monitor) => async (context) => {
  const result = await monitor(context);
  const { files, clock } = context.env;
  for (;;) {
    const eventLog = files.read(EVENT_LOG_FILE);
    const last = eventLog.kind === 'ok' ? eventLog.value.lastIndexOf('"offline-submitted"') : -1;
    if (eventLog.kind !== 'ok' || last < 0 || eventLog.value.includes('"job-ended"', last)) return result;
    await clock.sleep(1_000);
  }
};
