// A deliberate mistake: one QEMU's invalid answer makes the answer of its whole node invalid.

import { failure } from '../../../src/env/attempt.ts';
import type * as real from '../../../src/ganeti/guests-hook.ts';
import type { Broken } from './replace.ts';

export const runGuestsHook: Broken<typeof real.runGuestsHook> = (run) => async (noded, request) => {
  const result = await run(noded, request);
  const { guests = [] }: { readonly guests?: readonly object[] } = Object(result.value);
  return guests.every((guest) => 'status' in guest) ? result : failure('the hook gave an unknown answer');
};
