// A deliberate mistake: a newer-data record is deleted without an absence record.

import type * as real from '../../../src/drbd/rules/absence-records.ts';
import type { Broken } from '../../campaign/broken/replace.ts';

export const listAbsenceRecordsToStore: Broken<typeof real.listAbsenceRecordsToStore> = () => () => [];
