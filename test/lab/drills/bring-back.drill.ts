// `gnt-ha readmit --bring-back --remove-old-volumes`, with mirrors. The data on the disks is checked.

import assert from 'node:assert/strict';
import { MIRROR_WAIT } from '../../../src/repair/tags.ts';
import { readFromDisk, writeToDisk } from '../disks.ts';
import { addInstances, instances, masterOf } from '../instances.ts';
import { NotYet } from '../lab.ts';
import { runsOn } from '../running.ts';
import { waitForAhead } from '../storage/records.ts';
import { bootAndWait, drillsOn } from './drill-lab.ts';

const { drill } = drillsOn({ hosts: 3, blockStorage: true, snippet: 'setup', hasScenarios: false });

drill(
  'a mirrored instance returns to its node with its newest data, and its old volumes are removed',
  async ({ lab }) => {
    const master = await masterOf(lab);
    const [secondary = '', home = ''] = lab.hosts.filter((host) => host !== master);
    await lab.exec(master, ['gnt-cluster', 'add-tags', `${MIRROR_WAIT}0`]);
    await addInstances(lab, [{ name: 'db', template: 'drbd', host: home, secondary }]);
    await writeToDisk(lab, home, 'db', 'first write');
    await lab.kill(home);
    const isRepaired = async (): Promise<true | NotYet> => {
      const { tags = [] } = (await instances(lab, master)).get('db') ?? {};
      return tags.some((tag) => /:result:.*:success:/.test(tag)) || new NotYet(tags.join(' '));
    };
    await lab.waitFor('db with a new mirror', isRepaired, 240_000, 2_000);
    await writeToDisk(lab, secondary, 'db', 'later write');
    await bootAndWait(lab, home);
    const readmit = (...flags: readonly string[]) =>
      lab.exec(master, ['gnt-ha', 'readmit', '--bring-back', ...flags, home], {
        check: false,
        timeoutMs: 300_000,
      });
    const listVolumes = async (): Promise<string> => (await lab.exec(home, 'lvs -o lv_name')).stdout;
    const old = await listVolumes();
    assert.match(
      (await readmit('--dry-run', '--remove-old-volumes')).stdout,
      /^db\S* loses its old volumes on /m,
    );
    const refused = await readmit();
    assert.match(refused.stderr, /^db\S* stays on .* Add: --remove-old-volumes$/m);
    assert.deepEqual([refused.code, await listVolumes()], [1, old]);
    const done = await readmit('--remove-old-volumes');
    assert.equal(done.code, 0, done.stdout + done.stderr);
    const db = (await instances(lab, master)).get('db');
    assert.deepEqual([db?.host, db?.secondary, runsOn(lab, 'db')], [home, secondary, [home]]);
    assert.deepEqual(
      db?.tags.filter((tag) => tag.startsWith('ocf:')),
      [],
    );
    await waitForAhead(lab, []);
    for (const host of [home, secondary]) assert.equal(readFromDisk(lab, host, 'db'), 'later write');
    return { fenced: [home], offlined: [home] };
  },
);
