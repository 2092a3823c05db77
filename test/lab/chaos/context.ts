// What each part of `npm run chaos` is given.

import type { GuestClient } from '../guests/guests.ts';
import type { Lab } from '../lab.ts';
import type { ChoreKind, FaultKind } from './schedule.ts';

export interface Chaos {
  readonly lab: Lab;
  readonly client: GuestClient;
  readonly guests: readonly string[];
  report(line: string): void;
  /** Called for each fault that hit something, and for each chore that began. */
  count(kind: FaultKind | `life: ${ChoreKind | 'watcher'}`): void;
}
