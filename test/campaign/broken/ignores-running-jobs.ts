import type * as real from '../../../src/repair/rules/decide.ts';
import type { Broken } from '../../broken/replace.ts';

export const findRunningWork: Broken<typeof real.findRunningWork> = () => () => undefined;
