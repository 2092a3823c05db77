// A deliberate mistake: a repair starts although a job for the same instance is running.

import type * as real from '../../../src/repair/rules/decide.ts';
import type { Broken } from './replace.ts';

export const findReasonToWaitForJob: Broken<typeof real.findReasonToWaitForJob> = () => () => undefined;
