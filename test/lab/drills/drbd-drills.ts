// Helpers for the drills of DRBD's fence-peer handler. Each drill has the guest db, and must end with all
// records on both copies.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { qemuStates } from '../guests/guests.ts';
import { listInstances, masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { waitForAheadRecords, waitUntilListed } from '../storage/records.ts';
import { waitForDrbd } from '../storage/storage.ts';
import { bootAndReadmit, type DrillContext } from './drill-lab.ts';
import {
  type GuestDrillContext,
  guestDrillsOn,
  type HostRoles,
  readStatusText,
  waitForStatus,
} from './guest-drills.ts';
import type { ExpectedOutcome } from './invariants.ts';
import { assertTwoCopies } from './mirror-copies.ts';

/** The context of a DRBD drill, with the nodes that db has at its start. */
export type MirrorDrillContext = DrillContext &
  GuestDrillContext & { readonly primary: string; readonly secondary: string };

/** The part of that context which is needed to watch the I/O of db. */
export type MirrorScene = Pick<MirrorDrillContext, 'lab' | 'client' | 'primary'>;

type Steps = (scene: MirrorDrillContext) => Promise<ExpectedOutcome>;

/** Whether the primary node of db is the master. */
type Place = 'master' | 'other';

/** Returns the function that defines a drill. */
export function drbdDrillsOn(
  options: { readonly hosts?: number; readonly hasSlowMigrations?: boolean } = {},
): (title: string, steps: Steps, place?: Place) => void {
  const { drill } = guestDrillsOn({ hasSlowMigrations: false, ...options, blockStorage: true });
  return (title: string, steps: Steps, place: Place = 'other'): void =>
    drill(
      title,
      async (lab) => ({ db: await chooseNodes(lab, place) }),
      async (scene) => {
        await Promise.all([waitUntilListed(scene.lab), waitForAheadRecords(scene.lab, [])]);
        const { host: primary = '', secondary = '' } = (await listInstances(scene.lab)).get('db') ?? {};

        const expected = await steps({ ...scene, primary, secondary });
        await assertTwoCopies(scene, 'db');
        return expected;
      },
    );
}

/**
 * Chooses the primary and secondary node of db. It prefers the current ones, because a move takes half a
 * minute.
 */
async function chooseNodes(lab: Lab, place: Place): Promise<readonly [keyof HostRoles, keyof HostRoles]> {
  const master = await masterOf(lab);
  const [second, third] = lab.hosts.filter((host) => host !== master);
  const toRole = (name: string | undefined): keyof HostRoles => {
    if (name === master) return 'master';
    return name === second ? 'second' : 'third';
  };

  const current = (await listInstances(lab, master)).get('db');
  const host = current?.host ?? third ?? second;
  const secondary = current?.secondary ?? (third === undefined ? master : second);

  const isInPlace = (host === master) === (place === 'master');
  if (isInPlace) return [toRole(host), toRole(secondary)];
  return [place === 'master' ? 'master' : toRole(secondary), toRole(host)];
}

/** Matches a disconnected primary with suspended I/O in /proc/drbd. */
export const SUSPENDED_IO_PATTERN = /cs:\w+ ro:Primary\/Unknown ds:\S+ . s/;

/** The pattern of ganeti-ha's message about an outdated copy. */
export const OLD_COPY_PATTERN = 'its copy on \\S+ lacks the writes since \\d';

const WRITES_ALONE = /cs:\w+ ro:Primary\/Unknown ds:\S+ . r/;

/** Waits until DRBD has given up its peer, and the guest is heard after that. */
export async function waitUntilWritesAlone(
  { lab, client, primary }: MirrorScene,
  timeoutMs = 120_000,
): Promise<void> {
  await waitForDrbd(lab, primary, WRITES_ALONE, timeoutMs);
  await client.waitUntilHeard('db', { on: primary });
}

/** Waits until the I/O of db is suspended, and checks that its client then hears nothing new. */
export async function assertSuspended({ lab, client, primary }: MirrorScene): Promise<void> {
  await waitForDrbd(lab, primary, SUSPENDED_IO_PATTERN);

  const count = (): number | undefined => client.verdict().guests.get('db')?.acknowledged;
  const before = count();
  await sleep(3_000);
  assert.equal(count(), before, 'acknowledged records');
  await waitForDrbd(lab, primary, SUSPENDED_IO_PATTERN, 5_000);
}

/** Checks that db stays down after its primary node wrote alone and died, then brings that node back. */
export async function assertWaitsForPrimary(scene: MirrorDrillContext, reason: RegExp): Promise<void> {
  const { lab, client, primary, secondary } = scene;
  await lab.waitFor('a master', () => lab.ganetiMaster(), 90_000);
  assert.match(await waitForStatus(lab, /GNH434 .*--accept-old-copy/, 180_000), reason);
  assert.deepEqual(await qemuStates(lab, 'db'), {});

  const { lost = 0 } = client.verdictOnCopy(secondary, 'db').guests.get('db') ?? {};
  assert.ok(lost > 0, 'a failover would have lost records');

  await bootAndReadmit(lab, primary);
  await client.waitUntilHeard('db', { on: primary });
}

export async function runOnMaster(lab: Lab, ...words: readonly string[]): Promise<string> {
  return (await lab.exec(await masterOf(lab), words, { timeoutMs: 180_000 })).stdout;
}

/** Waits until `gnt-ha status` on this host shows the pattern. It needs no master. */
export async function waitForLocalStatus(
  lab: Lab,
  host: string,
  wanted: RegExp,
  timeoutMs = 90_000,
): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const stdout = await readStatusText(lab, host);
    return wanted.test(stdout) || new NotYet(stdout);
  };
  await lab.waitFor(`${wanted} in gnt-ha status on ${host}`, ask, timeoutMs, 1_000);
}
