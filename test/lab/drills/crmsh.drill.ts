// The resources are configured with the documented crmsh snippet.

import assert from 'node:assert/strict';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { waitForOffline } from '../timeline.ts';
import { bootAndWait, bringBack, drillsOn, waitUntilHealthy } from './drill-lab.ts';
import { loggedSince } from './invariants.ts';

const { drill } = drillsOn({ hosts: 3, snippet: 'crmsh' });

drill('configured with crmsh, a failed node is fenced and marked offline', async (scene) => {
  const { lab, mark, check } = scene;
  const master = await lab.ganetiMaster();
  const victim = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  await lab.kill(victim);
  await waitForOffline(lab, victim, mark.since, 90_000);
  await check({ fenced: [victim], offlined: [victim], offlineNow: [victim] });

  // The next drill needs all nodes.
  await bringBack(lab, victim);
  return { fenced: [victim], offlined: [victim] };
});

drill('with on-return:readmit a healthy node is set online automatically', async ({ lab, mark }) => {
  const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
  // Not the victim of the previous drill. A node that fails again within a day is not set online automatically.
  const victim = lab.hosts.find((host) => host !== master) ?? assert.fail('no other host');
  // 60 s is the shortest allowed time.
  const tags = ['ocf:node-offline:on-return:readmit', 'ocf:node-offline:readmit-after:60'];
  await lab.exec(master, ['gnt-cluster', 'add-tags', ...tags]);
  await lab.kill(victim);
  await waitForOffline(lab, victim, mark.since, 90_000);
  await bootAndWait(lab, victim);
  await lab.waitFor(`${victim} set online`, () => isOnline(lab, master, victim), 180_000);
  await lab.waitFor(
    'its end in the event log',
    () => loggedSince(lab, mark).some(({ event, what }) => event === 'job-ended' && what === 'readmit'),
    60_000,
  );
  const lines = loggedSince(lab, mark).filter(({ node }) => node === fullName(victim));
  const [submitted, ...others] = lines.filter(({ event }) => event === 'readmit-submitted');
  assert.equal(others.length, 0, 'one job takes it back');
  assert.match(submitted?.because ?? '', / is set online: in Pacemaker it has been healthy since /);
  await lab.exec(master, ['gnt-cluster', 'remove-tags', ...tags]);
  await waitUntilHealthy(lab);
  return { fenced: [victim], offlined: [victim] };
});

async function isOnline(lab: Lab, master: string, host: string): Promise<true | NotYet> {
  const role = (await lab.gntNodeFlags(master)).get(host)?.role;
  return role === 'candidate' || new NotYet(`${host} is ${role}`);
}
