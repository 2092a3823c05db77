// A deliberate mistake: the master monitor returns "not running" instead of an error.

import type * as real from '../../../src/agent/master-monitor.ts';
import { NOT_RUNNING } from '../../../src/ocf/result.ts';
import type { Broken } from './replace.ts';

export const monitor: Broken<typeof real.monitor> = (monitor) => async (context) => {
  const result = await monitor(context);
  return result.code === 1 ? NOT_RUNNING : result;
};
