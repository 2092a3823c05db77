// The master is a member but cannot work: it has lost its primary network, or its luxid hangs.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { PROTECTED_INSTANCES_FILE } from '../../../src/env/paths.ts';
import { runSetup } from '../configure.ts';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { addSecondNetwork, cutPrimaryNetwork, healPrimaryNetwork } from '../links.ts';
import { bootAndReadmit, DAEMON_UTIL } from './drill-lab.ts';
import { assertNeverRestarted, guestDrillsOn, readStatusText } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, watcher: false });

const TIMEOUT_MS = 420_000;

drill(
  'a master without its primary network is named, fenced and replaced',
  { shop: 'master', wiki: 'third' },
  async ({ lab, client, master, second, t }) => {
    await ensureTwoLinks(lab);
    await waitForOutput(
      lab,
      master,
      `gnt-ha check --all; cat ${PROTECTED_INSTANCES_FILE}`,
      /over 2 links.*^shop\S*$/ms,
    );

    await cutPrimaryNetwork(lab, master);
    await waitForOutput(lab, second, 'crm_mon -1A', /ganeti-sick.*network/);
    const status = await readStatusText(lab, master);
    t.diagnostic(status);
    assert.match(status, new RegExp(`GNH372 ${master}\\S* has lost its link to the primary network`));
    assert.doesNotMatch(status, /daemon-util start|could move to/);

    await waitForOutput(lab, second, 'crm_mon -1A; gnt-ha status', new RegExp(`GNH376 ${master}`));
    await client.waitUntilHeard('shop', { timeoutMs: TIMEOUT_MS });
    assertNeverRestarted(client, 'wiki');

    await bootAndReadmit(lab, master);
    return { fenced: [master], offlined: [master] };
  },
);

drill(
  'a cut-off master with an unprotected guest keeps its role, and status says so',
  { shop: 'master' },
  async ({ lab, client, master }) => {
    const suspension = 'shop ganeti:watcher:autorepair:suspend';
    await ensureTwoLinks(lab);
    await lab.exec(master, `gnt-instance add-tags ${suspension}`);
    const countProtected = `gnt-ha check --all; echo protected=$(grep -c ^shop ${PROTECTED_INSTANCES_FILE})`;
    await waitForOutput(lab, master, countProtected, /over 2 links.*protected=0/s);

    await cutPrimaryNetwork(lab, master);
    await waitForOutput(
      lab,
      master,
      'gnt-ha status',
      /^CRITICAL.*keeps the role: it is not fenced, because shop/s,
    );

    await healPrimaryNetwork(lab, master);
    assert.equal(await masterOf(lab), master);
    await lab.exec(master, `gnt-instance remove-tags ${suspension}`);
    await client.waitUntilHeard('shop', { timeoutMs: TIMEOUT_MS });
    assertNeverRestarted(client, 'shop');
    return { isLabSpent: true };
  },
);

drill(
  'a dead master is replaced only when a cut-off candidate answers again',
  { shop: 'master', wiki: 'third' },
  async ({ lab, client, master, second, third }) => {
    await ensureTwoLinks(lab);
    await cutPrimaryNetwork(lab, third);
    await waitForOutput(lab, second, 'crm_mon -1A', /ganeti-sick.*network/);

    // The survivors tell whose link is down by the time between their reports.
    await sleep(40_000);
    await lab.kill(master);
    await waitForOutput(lab, second, 'crm_mon -1f', /GNH104/);
    await lab.exec(second, '! pidof ganeti-luxid');

    await healPrimaryNetwork(lab, third);
    await client.waitUntilHeard('shop', { timeoutMs: TIMEOUT_MS });
    await client.waitUntilHeard('wiki', { timeoutMs: TIMEOUT_MS });
    assertNeverRestarted(client, 'wiki');

    await bootAndReadmit(lab, master);
    const refusal = { resource: 'ganeti-master', action: 'start', reason: 'GNH104' } as const;
    return { fenced: [master], offlined: [master], failures: [refusal], isLabSpent: true };
  },
);

drill(
  'a master restarts its hung luxid, and the guest of a dead node runs',
  { shop: 'third' },
  async ({ lab, client, master, third }) => {
    await lab.exec(master, 'pkill -STOP -F /run/ganeti/ganeti-luxid.pid');
    await lab.kill(third);

    await client.waitUntilHeard('shop', { timeoutMs: TIMEOUT_MS });
    assert.equal(await masterOf(lab), master);

    await bootAndReadmit(lab, third);
    return { fenced: [third], offlined: [third] };
  },
);

drill(
  'a refused start is retried when ConfD answers again',
  { shop: 'master' },
  async ({ lab, master, second, third }) => {
    for (const host of [second, third]) await lab.exec(host, `${DAEMON_UTIL} stop ganeti-confd`);
    await lab.kill(master);
    await waitForOutput(lab, second, 'crm_mon -1f', /(ganeti-master:.*fail-count=(1000000|INFINITY).*){2}/s);

    await lab.exec(third, `${DAEMON_UTIL} start ganeti-confd`);
    await waitForOutput(lab, second, 'crm_mon -1f', new RegExp(`ganeti-master\\s.*Started ${second}`));
    await lab.exec(second, `${DAEMON_UTIL} start ganeti-confd`);
    await waitForOutput(lab, second, 'gnt-ha status', new RegExp(`GNH376 ${master}`));

    const refusal = { resource: 'ganeti-master', action: 'start', reason: 'GNH104' } as const;
    return { fenced: [master], offlined: [master], offlineNow: [master], failures: [refusal] };
  },
);

async function ensureTwoLinks(lab: Lab): Promise<void> {
  const { stdout } = await lab.exec('h1', 'cat /etc/corosync/corosync.conf');
  if (stdout.includes('ring1_addr')) return;

  await addSecondNetwork(lab);
  await runSetup(lab);
}

async function waitForOutput(lab: Lab, host: string, command: string, wanted: RegExp): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec(host, command, { check: false, timeoutMs: 120_000 });
    return wanted.test(stdout) || new NotYet(stdout);
  };
  await lab.waitFor(`${wanted} from ${command} on ${host}`, ask, TIMEOUT_MS, 5_000);
}
