// A deliberate mistake: the monitor reports a started ganeti-node with a problem as not running.

import { NOT_RUNNING } from '../../../src/ocf/result.ts';
import type * as real from '../../../src/ocf-actions/node-monitor.ts';
import type { Broken } from './replace.ts';

export const monitor: Broken<typeof real.monitor> = (monitor) => async (context) => {
  const result = await monitor(context);
  return result.reason === undefined ? result : NOT_RUNNING;
};
