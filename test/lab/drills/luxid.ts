// Queries and restarts luxid without Pacemaker, as an administrator would.

import assert from 'node:assert/strict';
import { type Lab, NotYet } from '../lab.ts';
import { cleanUpFailures, WAIT_UNTIL_IDLE } from './drill-lab.ts';

async function luxidAnswers(lab: Lab, host: string): Promise<boolean | NotYet> {
  const { code, stderr } = await lab.exec(host, 'timeout 5 gnt-cluster info >/dev/null', { check: false });
  return code === 0 || new NotYet(stderr);
}

/**
 * Runs `work` in maintenance mode, where Pacemaker runs no monitors. A monitor would fail while luxid is
 * restarting. Also, only the command in `work` can then have started the daemons again.
 */
export async function inMaintenance(lab: Lab, host: string, work: () => Promise<void>): Promise<void> {
  await lab.exec(host, ['pcs', 'property', 'set', 'maintenance-mode=true']);
  // Pacemaker must have cancelled the monitors. A degraded one can take 90 s: see docs/explanation/limits.md.
  await lab.exec(host, WAIT_UNTIL_IDLE, { timeoutMs: 150_000 });

  await work();

  await lab.exec(host, ['pcs', 'property', 'set', 'maintenance-mode=false']);
  // Without a cleanup, a monitor that was degraded never runs again.
  await cleanUpFailures(lab, host);
}

/**
 * Runs a command that restarts luxid, and waits until a new luxid answers. `description` is for the messages.
 */
export async function restartLuxidBy(
  lab: Lab,
  host: string,
  command: string,
  description: string,
): Promise<void> {
  const pid = async (): Promise<string> =>
    (await lab.exec(host, ['cat', '/var/run/ganeti/ganeti-luxid.pid'])).stdout;

  const before = await pid();
  await lab.exec(host, command, { timeoutMs: 60_000, check: false });

  await lab.waitFor(`luxid answers after a restart ${description}`, () => luxidAnswers(lab, host), 30_000);
  assert.notEqual(await pid(), before, `luxid was restarted ${description}`);
}

export const RESTART_LUXID =
  "for step in 'stop ganeti-luxid' 'start ganeti-luxid'; do /usr/lib/ganeti/daemon-util $step; done";

/** Restarts luxid in maintenance mode. `occasion` appears in the failure messages. */
export async function restartLuxid(lab: Lab, host: string, occasion: string): Promise<void> {
  await inMaintenance(lab, host, () => restartLuxidBy(lab, host, RESTART_LUXID, occasion));
}
