// A deliberate mistake: a stop takes three seconds.

import type * as real from '../../../src/ocf-actions/node.ts';
import type { Broken } from './replace.ts';

export const stop: Broken<typeof real.stop> = (stop) => async (context) => {
  await context.env.clock.sleep(3_000);
  return await stop(context);
};
