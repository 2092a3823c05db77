// A rolling reboot of hosts that also run Ceph's daemons.

import assert from 'node:assert/strict';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { runCeph } from '../storage/ceph/ceph.ts';
import { readTimeline } from '../timeline.ts';
import { bothCephGuestsOn, cephDrills } from './ceph-drills.ts';
import { waitUntilHealthy } from './drill-lab.ts';
import { assertNeverRestarted } from './guest-drills.ts';
import { runStep } from './steps.ts';

const { drill } = cephDrills();

/** The output of the rolling reboot on the first master. The next master continues in its own log. */
const FIRST_ROLLING_LOG = '/lab-pool/rolling.log';

async function waitForRollingLog(lab: Lab, wanted: RegExp): Promise<string> {
  const ask = async (): Promise<string | NotYet> => {
    const read = ['cat', FIRST_ROLLING_LOG, '/var/log/ganeti-ha/rolling.log'];
    const { stdout } = await lab.exec(await masterOf(lab), read, { check: false });
    return wanted.test(stdout) ? stdout : new NotYet(stdout);
  };
  return await lab.waitFor(`${wanted} in the log of the rolling reboot`, ask, 900_000, 3_000);
}

drill(
  'a rolling reboot waits until Ceph has recovered from the last node',
  bothCephGuestsOn('third'),
  async ({ lab, t, client, master, mark }) => {
    const listBoots = () =>
      readTimeline(lab)
        .filter((event) => event.t > mark.since && event.event === 'boot')
        .map(({ host }) => host);

    // The OSD of the first node cannot return while this flag is set, as in a long recovery.
    await runCeph(lab, ['osd', 'set', 'noup']);
    const rolling = 'gnt-ha maintenance --rolling -- systemctl reboot';
    await runStep(lab, master, `setsid -f ${rolling} >${FIRST_ROLLING_LOG} 2>&1 </dev/null`);
    await waitForRollingLog(lab, /Ceph can spare.*waiting: Ceph cannot spare/s);

    await client.waitUntilHeard('kernel');
    await client.waitUntilHeard('user');
    assert.equal(listBoots().length, 1, 'reboots while an OSD is down');

    await runCeph(lab, ['osd', 'unset', 'noup']);
    t.diagnostic(await waitForRollingLog(lab, /All nodes are done/));
    await waitUntilHealthy(lab);

    assert.deepEqual(listBoots().toSorted(), lab.hosts);
    assertNeverRestarted(client, 'kernel');
    assertNeverRestarted(client, 'user');
    return {};
  },
);
