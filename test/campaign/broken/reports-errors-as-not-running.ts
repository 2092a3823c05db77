// A deliberate mistake: the master monitor returns "not running" instead of an error.

import { NOT_RUNNING } from '../../../src/ocf/result.ts';
import type * as real from '../../../src/ocf-actions/master-monitor.ts';
import type { Broken } from './replace.ts';

export const monitor: Broken<typeof real.monitor> = (monitor) => async (context) => {
  const result = await monitor(context);
  return result.code === 1 ? NOT_RUNNING : result;
};
