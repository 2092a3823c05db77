// A deliberate mistake: every instance of the promotable clone reports that it is promoted.

import { ExitCode } from '../../../src/ocf/result.ts';
import type * as real from '../../../src/ocf-actions/promotable-monitor.ts';
import type { Broken } from './replace.ts';

export const monitor: Broken<typeof real.monitor> = (monitor) => async (context) => {
  const result = await monitor(context);
  return result.code === ExitCode.success ? { code: ExitCode.runningPromoted } : result;
};
