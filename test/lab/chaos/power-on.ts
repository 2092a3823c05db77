// The automatic power-on in `npm run chaos`: the administrator leaves fenced nodes to it, and its uses are counted.

import { readStatusText } from '../drills/guest-drills.ts';
import { type HistoryMark, readEventLogsSince } from '../drills/invariants.ts';
import { masterOf } from '../instances.ts';
import type { Lab } from '../lab.ts';

/** Makes ganeti-ha switch on every fenced node. The default would rarely do so, since all guests can fail over. */
export async function enablePowerOnOfAllNodes(lab: Lab): Promise<void> {
  await lab.exec(await masterOf(lab), 'gnt-ha setup --yes --set nodes.on-return=readmit', {
    timeoutMs: 400_000,
  });
}

/** Whether the master announces that it is about to switch a node on, or to set one online. */
export async function isAutomaticReturnAnnounced(lab: Lab): Promise<boolean> {
  const master = await lab.ganetiMaster();
  if (master === undefined) return false;

  return /It is (being )?switched on|is set online: /.test(await readStatusText(lab, master));
}

/** Lifts the limit of power-ons in a day, so that each round can have one. All nodes must be members. */
export async function forgetPowerOns(lab: Lab): Promise<void> {
  await lab.exec(await masterOf(lab), "stonith_admin --cleanup --history '*'");
}

/** Returns the line of the final report that says how often nodes have returned without the administrator. */
export function describeAutomaticReturns(lab: Lab, mark: HistoryMark): string {
  const events = readEventLogsSince(lab, mark).filter(({ trigger }) => trigger !== 'readmit');
  const count = (kind: string): number => events.filter(({ event }) => event === kind).length;
  return `automatic power-ons: ${count('power-on-requested')}, automatic readmissions: ${count('readmit-submitted')}`;
}
