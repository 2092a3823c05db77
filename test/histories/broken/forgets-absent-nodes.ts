// A deliberate mistake: no absence record is ever stored.

import type * as real from '../../../src/drbd/rules/absence-records.ts';
import type { Broken } from '../../campaign/broken/replace.ts';

export const listAbsenceRecordsToStore: Broken<typeof real.listAbsenceRecordsToStore> = () => () => [];

export const listDepartures: Broken<typeof real.listDepartures> = () => () => [];
