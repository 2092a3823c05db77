// Pacemaker does not notify the agents of a fencing. The next monitor on the master must find the fenced node.

import assert from 'node:assert/strict';
import { fullName } from '../network.ts';
import { waitForOffline } from '../timeline.ts';
import { bringBack, drillsOn, type Scene } from './drill-lab.ts';
import { loggedSince } from './invariants.ts';

const { drill } = drillsOn({ hosts: 3 });

/**
 * From the confirmed fencing to the submitted job: the monitor interval of the snippet, plus the time of one monitor
 * on a busy machine.
 */
const NEXT_MONITOR_S = 20 + 10;

drill('without notify the next monitor marks a fenced node offline', async (scene) => {
  const { lab } = scene;
  await lab.exec(await lab.reachableHost(), ['pcs', 'resource', 'meta', 'ganeti-node-clone', 'notify=false']);
  const { victim } = await cast(scene);
  await lab.waitFor(
    'GNH204 in the state of the cluster',
    async () => /exitreason="GNH204 [^"]*notify=true/.test(await lab.crmMon()),
    60_000,
  );
  await killAndWait(scene, victim);
  await bringBack(lab, victim);
  await lab.exec(await lab.reachableHost(), ['pcs', 'resource', 'meta', 'ganeti-node-clone', 'notify=true']);
  return { fenced: [victim], offlined: [victim] };
});

drill('a fenced node in maintenance is marked offline by the next monitor', async (scene) => {
  const { lab } = scene;
  const { master, victim } = await cast(scene);
  await lab.exec(master, ['pcs', 'node', 'maintenance', victim]);
  await killAndWait(scene, victim);
  await lab.exec(master, ['pcs', 'node', 'unmaintenance', victim]);
  await bringBack(lab, victim);
  return { fenced: [victim], offlined: [victim] };
});

async function cast({ lab }: Scene): Promise<{ readonly master: string; readonly victim: string }> {
  const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
  const victim = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  return { master, victim };
}

async function killAndWait({ lab, mark, t, check }: Scene, victim: string): Promise<void> {
  const killed = Date.now() / 1000;
  await lab.kill(victim);
  const { fenced = 0 } = await waitForOffline(lab, victim, killed, 90_000);
  await check({ fenced: [victim], offlined: [victim], offlineNow: [victim] });
  const submitted =
    loggedSince(lab, mark).find(
      ({ event, node }) => event === 'offline-submitted' && node === fullName(victim),
    ) ?? assert.fail('no job');
  const delaySeconds = submitted.at / 1000 - fenced;
  t.diagnostic(`job submitted ${delaySeconds.toFixed(1)} s after the fencing`);
  assert.equal(submitted.trigger, 'monitor');
  assert.ok(delaySeconds < NEXT_MONITOR_S, `${delaySeconds} s`);
}
