// The faults of `npm run chaos` that only a diagnose script notices.

import { setTimeout as sleep } from 'node:timers/promises';
import { listIncidentTags, loseStorage, regainStorage } from '../drills/node-faults.ts';
import type { Lab } from '../lab.ts';

/** A fault is seen within a minute, and must last for another one. */
const REACTION_MS = 150_000;

/**
 * Causes the fault, and returns when the daemon begins to react, so that the next faults hit that reaction. Other
 * faults may forbid a reaction. The result says what was seen.
 */
export async function causeReportedFault(
  lab: Lab,
  host: string,
  kind: 'lost uplink' | 'lost storage',
): Promise<string> {
  const master = await lab.ganetiMaster();
  if (kind === 'lost storage') {
    await loseStorage(lab, host);
  } else {
    await lab.exec(host, 'ip link set guest0 down');
  }
  const untilMs = performance.now() + REACTION_MS;
  while (master !== undefined && performance.now() < untilMs) {
    if ((await lab.ganetiMaster()) !== master) return `${host}, and the master role moves`;
    const tags = await listIncidentTags(lab, master, host).catch(() => []);
    if (tags.length > 0) return `${host}, and its incident has begun`;
    await sleep(2_000);
  }
  return `${host}, without a reaction`;
}

/** A host may be fenced at any moment. It then boots without these faults. */
export async function endReportedFaults(lab: Lab): Promise<void> {
  const mend = async (host: string): Promise<void> => {
    await regainStorage(lab, host);
    await lab.exec(host, 'ip link set guest0 up');
  };
  await Promise.allSettled((await lab.hostsOn()).map(mend));
}

/** Removes the tags of the incidents that have ended, as an administrator does. Returns whether none is left. */
export async function acknowledgeIncidents(lab: Lab, master: string): Promise<boolean> {
  const { code, stdout } = await lab.exec(master, ['gnt-ha', 'incidents', '-o', 'json'], { check: false });
  if (code !== 0) return false;
  const incidents: { node: string; status: string; tag: string }[] = JSON.parse(stdout);
  for (const { node, status, tag } of incidents) {
    if (status !== 'noted' && status !== 'pending') {
      await lab.exec(master, ['gnt-node', 'remove-tags', node, tag], { check: false, timeoutMs: 240_000 });
    }
  }
  return incidents.length === 0;
}
