// For the drills about "healthy" and "protected". `db` runs on the master h1, and `web` on h3.

import { configureBySetup } from '../configure.ts';
import { addInstances } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { readStatus } from './ready.ts';

/** `wanted` is compared with one line: the health, each instance with its protection, and the problems. */
export async function waitForWords(lab: Lab, wanted: RegExp, timeoutMs: number): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { health, instances, problems } = await readStatus(lab);
    const protections = instances?.map(
      ({ instance, protection }) => `${instance.split('.')[0]}=${protection}`,
    );
    const line = [health, ...(protections ?? []), ...problems].join(' ');
    return wanted.test(line) || new NotYet(line);
  };
  await lab.waitFor(String(wanted), ask, timeoutMs, 1_000);
}

export const ALL_WELL = /^healthy db=protected web=protected$/;

/** The promise of the page on `gnt-ha status`. */
export const KNOWN_MS = 30_000;

/** By their titles. Each leaves the cluster as it was. */
export type Troubles = Readonly<Record<string, (lab: Lab) => Promise<void>>>;

/** Runs setup, and creates both instances. They must be protected after `timeoutMs`. */
export async function protectTwoInstances(lab: Lab, timeoutMs: number): Promise<void> {
  await configureBySetup(lab);
  await addInstances(lab, [
    { name: 'db', template: 'sharedfile', host: 'h1' },
    { name: 'web', template: 'sharedfile', host: 'h3' },
  ]);
  await waitForWords(lab, ALL_WELL, timeoutMs);
}
