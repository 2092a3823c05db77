// A cluster loses its quorum, and some nodes stay dead with their BMCs. Pacemaker then starts no agent by itself.

import assert from 'node:assert/strict';
import { startedOn } from '../configure.ts';
import { NotYet } from '../lab.ts';
import { commandsOf, snippetText } from '../snippet.ts';
import { bringBack, waitForNodeRoleStopped } from './drill-lab.ts';
import { assertNeverRestarted, guestDrillsOn, readStatusText } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true });

for (const victim of ['master', 'third'] as const) {
  drill(
    `gnt-ha recover works if the ${victim} node and its BMC stay dead after a cold start`,
    { shop: victim, db: [victim, 'second'] },
    async ({ lab, client, second, [victim]: dead }) => {
      await lab.bmc({ dead: [dead] });
      await Promise.all(lab.hosts.map((host) => lab.kill(host)));
      await Promise.all(lab.hosts.filter((host) => host !== dead).map((host) => lab.boot(host)));
      const hasFencingFailed = async () => {
        const status = await readStatusText(lab, second);
        return /its fencing has failed.*gnt-ha recover/.test(status) || new NotYet(status);
      };
      await lab.waitFor('the advice to run gnt-ha recover', hasFencingFailed, 400_000, 3_000);
      assert.deepEqual(startedOn(await lab.crmMon(second), 'ganeti-node'), []);
      await lab.exec(second, ['gnt-ha', 'recover', '--yes', dead], { timeoutMs: 400_000 });
      await Promise.all(['shop', 'db'].map((name) => client.waitUntilHeard(name)));
      await lab.bmc({ dead: [] });
      await bringBack(lab, dead);
      return { fenced: [dead], offlined: [dead] };
    },
  );
}

drill(
  'the last of three nodes runs all guests after an administrator has lowered the quorum',
  { shop: 'master', db: ['second', 'third'], wiki: ['third', 'master'] },
  async ({ lab, client, master, second, third }) => {
    const dead = [master, second];
    await lab.bmc({ dead });
    await Promise.all(dead.map((host) => lab.kill(host)));
    await waitForNodeRoleStopped(lab, third);
    const commands = commandsOf(snippetText('no-majority').replaceAll('node2 node3', dead.join(' ')));
    await lab.exec(third, `${commands.join(' && ')} --yes`, { timeoutMs: 400_000 });
    await Promise.all(['shop', 'db', 'wiki'].map((name) => client.waitUntilHeard(name, { on: third })));
    assertNeverRestarted(client, 'wiki');

    await lab.bmc({ dead: [] });
    for (const [index, host] of dead.entries()) {
      await lab.boot(host);
      await lab.exec(third, ['gnt-ha', 'readmit', host], { timeoutMs: 400_000 });
      const { stdout } = await lab.exec(third, 'corosync-quorumtool -s');
      assert.match(stdout, RegExp(`^Expected votes: +${index + 2}$`, 'm'));
    }
    return { fenced: dead, offlined: dead, released: dead };
  },
);
