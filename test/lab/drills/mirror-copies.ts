// The end of each drill with a guest on real DRBD: its mirror is in sync, and both copies have all its records.

import { assertNothingLost } from '../guests/guests.ts';
import { listInstances } from '../instances.ts';
import { waitForDrbd } from '../storage/storage.ts';
import { type GuestDrillContext, waitUntilSettled } from './guest-drills.ts';

/** Waits until ganeti-ha and DRBD both call the mirror healthy. The guest must be the only one on DRBD. */
export async function assertTwoCopies(
  { lab, client }: Pick<GuestDrillContext, 'lab' | 'client'>,
  name: string,
): Promise<void> {
  await waitUntilSettled(lab, client, [name]);
  const { host = '', secondary = '' } = (await listInstances(lab)).get(name) ?? {};
  await waitForDrbd(lab, host, /cs:Connected ro:Primary\/Secondary ds:UpToDate\/UpToDate/, 5_000);
  for (const node of [host, secondary]) assertNothingLost(client.verdictOnCopy(node, name));
}
