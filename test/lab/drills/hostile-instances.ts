// Guests with hostile names are moved and failed over, beside a huge job and an instance that must be refused.

import assert from 'node:assert/strict';
import { listenToGuests } from '../guests/guests.ts';
import { addInstances } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { fullName } from '../network.ts';
import { bootAndReadmit } from './drill-lab.ts';
import { assertNeverRestarted, type GuestDrillContext, waitForStatus } from './guest-drills.ts';
import type { ExpectedOutcome } from './invariants.ts';

/** The names that the guests get. Their records keep the old names, which are among their kernel arguments. */
const HOSTILE_NAMES = { shop: '-x.example.org', web: 'Web;$x&*' } as const;

const REFUSED_NAME = 'a/b';

const SLOW = { timeoutMs: 240_000 } as const;

/** The options of `gnt-instance rename` differ between versions of Ganeti, so the opcodes are submitted directly. */
const SUBMIT = `import json, sys
sys.path.insert(0, "/usr/share/ganeti/default")
from ganeti import luxi, opcodes
print(luxi.Client().SubmitJob([opcodes.OpCode.LoadOpCode({**op, "reason": []}) for op in json.load(sys.stdin)]))`;

/** Submits a job, and returns its ID. */
async function submit(lab: Lab, master: string, ops: readonly object[]): Promise<string> {
  const { stdout } = await lab.exec(master, ['python3', '-c', SUBMIT], {
    ...SLOW,
    input: JSON.stringify(ops),
  });
  return stdout.trim();
}

/** Renames an instance. One that runs is stopped first, and started again. */
export async function rename(
  lab: Lab,
  master: string,
  from: string,
  to: string,
  isRunning = true,
): Promise<void> {
  const job = await submit(lab, master, [
    ...(isRunning ? [{ OP_ID: 'OP_INSTANCE_SHUTDOWN', instance_name: from, timeout: 0 }] : []),
    { OP_ID: 'OP_INSTANCE_RENAME', instance_name: from, new_name: to, name_check: false, ip_check: false },
    ...(isRunning ? [{ OP_ID: 'OP_INSTANCE_STARTUP', instance_name: to }] : []),
  ]);
  await lab.exec(master, ['gnt-job', 'watch', job], SLOW);
}

/** A job that fails. */
const HUGE_JOB = [{ OP_ID: 'OP_INSTANCE_MIGRATE', instance_name: 'none', comment: 'x'.repeat(1_000_000) }];

/** Runs the steps of a drill whose guests `shop` and `web` are on the third host. */
export async function moveHostileInstances(scene: GuestDrillContext): Promise<ExpectedOutcome> {
  const { lab, client, master, third } = scene;
  const guests = Object.entries(HOSTILE_NAMES);
  const listWriters = (on?: string): Promise<string[]> =>
    Promise.all(guests.map(([name]) => client.waitUntilHeard(name, on === undefined ? {} : { on })));

  await addInstances(lab, [{ name: 'idle', template: 'diskless', host: third, up: false }]);
  await rename(lab, master, fullName('idle'), REFUSED_NAME, false);
  await Promise.all(guests.map(([name, hostile]) => rename(lab, master, fullName(name), hostile)));
  await listWriters(third);
  const hugeJob = await submit(lab, master, HUGE_JOB);

  await waitForStatus(lab, /GNH418 a\/b is not protected/);
  const check = await lab.exec(master, ['gnt-ha', 'check', '--all'], { ...SLOW, check: false });
  assert.equal(check.stdout.split('a/b').length - 1, 1, check.stdout);
  assert.match(check.stdout, /2 instances would start on another node/);

  const duringMaintenance = listenToGuests(lab);
  try {
    await lab.exec(master, ['gnt-ha', 'maintenance', third], SLOW);
    assert.ok(!(await listWriters()).includes(third));
    await lab.exec(master, ['gnt-ha', 'readmit', third], SLOW);
    await listWriters(third);
    for (const [name] of guests) assertNeverRestarted(duringMaintenance, name);
  } finally {
    duringMaintenance.close();
  }

  await lab.kill(third);
  assert.ok(!(await listWriters()).includes(third));

  await lab.exec(master, ['gnt-job', 'archive', hugeJob], SLOW);
  await lab.exec(master, ['gnt-instance', 'remove', '--force', '--ignore-failures', REFUSED_NAME], SLOW);
  await bootAndReadmit(lab, third);
  await Promise.all(guests.map(([name, hostile]) => rename(lab, master, hostile, fullName(name))));
  return { fenced: [third], offlined: [third] };
}
