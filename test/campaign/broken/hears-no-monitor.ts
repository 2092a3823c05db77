// A deliberate mistake: the health does not read what the monitors publish.

import type * as real from '../../../src/health/rules/published-problems.ts';
import type { Broken } from './replace.ts';

export const listProblemsReportedByAgents: Broken<typeof real.listProblemsReportedByAgents> = () => () => [];
