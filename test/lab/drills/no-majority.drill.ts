// The documented procedure for a cluster that has lost most of its nodes.

import assert from 'node:assert/strict';
import { commandsOf, snippetText } from '../snippet.ts';
import { waitForNodeRoleStopped } from './drill-lab.ts';
import { assertNeverRestarted, guestDrillsOn } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true });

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
    for (const host of dead) {
      await lab.boot(host);
      await lab.exec(third, ['gnt-ha', 'readmit', host], { timeoutMs: 400_000 });
      assert.match((await lab.exec(third, 'corosync-quorumtool -s')).stdout, /^Expected votes: +3$/m);
    }
    return { offlined: dead, released: dead };
  },
);
