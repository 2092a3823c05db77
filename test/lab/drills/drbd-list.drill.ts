// The list of DRBD copies follows Ganeti's everyday commands, and the gate does not guess without it.

import assert from 'node:assert/strict';
import { before } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { configureBySetup } from '../configure.ts';
import { readFromDisk, writeToDisk } from '../disks.ts';
import { addInstances, listInstances } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { listHostsAhead, listMirrors, readList } from '../storage/records.ts';
import { waitForDrbd } from '../storage/storage.ts';
import { waitUntilHealthy } from './drill-lab.ts';
import { waitForStatus } from './guest-drills.ts';
import { openOwnLab } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';
import { createSteps, runStep, waitUntilSucceeds } from './steps.ts';

let lab: Lab;

before(async () => {
  lab = await openOwnLab(3, { blockStorage: true });
  await configureBySetup(lab);
});

closeAfterTests(() => lab);

const step = createSteps();

const run = (line: string): Promise<string> => runStep(lab, 'h1', line);

/** Waits until the list has exactly these mirrors, and no copy is ahead. */
async function waitForList(...mirrors: readonly string[]): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const found = [await listMirrors(lab), await listHostsAhead(lab)];
    return isDeepStrictEqual(found, [mirrors, []]) || new NotYet(JSON.stringify(found));
  };
  await lab.waitFor(`the list [${mirrors.join(', ')}]`, ask, 90_000, 500);
}

step('a new instance is listed, and so is its second disk', async () => {
  await addInstances(lab, [{ name: 'db', template: 'drbd', host: 'h3', secondary: 'h2' }]);
  await waitForList('current h3 h2');

  await run('gnt-instance modify --disk add:size=32M db');
  await waitForList('current h3 h2', 'current h3 h2');
  await waitForStatus(lab, /^db\S* .* protected$/m);
});

step('a disk that grows stays listed, and a removed one leaves the list', async () => {
  await run('gnt-instance grow-disk db 0 16M');
  await waitForList('current h3 h2', 'current h3 h2');

  await run('gnt-instance shutdown db && gnt-instance modify --disk 1:remove db');
  await waitForList('current h3 h2');
  await run('gnt-instance startup db');
  await waitForList('current h3 h2');
});

step('a migration and a new secondary node change the entries', async () => {
  await run('gnt-instance migrate -f db');
  await waitForList('current h2 h3');

  await run('gnt-instance replace-disks -n h1 db');
  await waitForList('current h2 h1');
  await run('gnt-instance replace-disks -s db');
  await waitForList('current h2 h1');
});

step('a stopped instance with a new secondary node can be moved there', async () => {
  await writeToDisk(lab, 'h2', 'db', 'before the move');
  await run('gnt-instance shutdown db && gnt-instance replace-disks -n h3 db');
  await run('gnt-instance failover -f db && gnt-instance startup db');

  await waitForList('current h3 h2');
  assert.equal(readFromDisk(lab, 'h3', 'db'), 'before the move');
});

step('a pause frees the guest before its command ends, and its end protects the guest at once', async () => {
  assert.doesNotMatch(await run('gnt-ha pause 2>&1'), /did not confirm/);
  assert.deepEqual(await listMirrors(lab), ['free h3 h2']);

  await run('gnt-ha resume --yes');
  assert.deepEqual(await listMirrors(lab), ['current h3 h2']);
});

step('a copy that the list does not name starts once DRBD has connected it', async () => {
  // Without the policy, the stop marks neither copy as outdated, so DRBD has to ask.
  await run('gnt-ha setup --yes --mode observe && gnt-instance shutdown db');
  assert.equal((await readList(lab)).mirrors.size, 0);

  // The handshake takes 5 s instead of 0.5 s, so Ganeti is sure to promote the copy before it.
  await run('gnt-cluster modify -D drbd:net-custom=--socket-check-timeout=50');
  await run('gnt-ha setup --yes --mode armed && gnt-instance startup db');
  await run('gnt-cluster modify -D drbd:net-custom=');
  await waitForList('current h3 h2');
  await runStep(
    lab,
    'h3',
    "journalctl -t ganeti-drbd | grep 'is not promoted: its peer may have newer writes'",
  );
});

step('a converted disk leaves the list, and returns as a new mirror', async () => {
  await run('gnt-instance shutdown db && gnt-instance modify -t plain db');
  await waitForList();

  await run('gnt-instance modify -t drbd -n h2 db && gnt-instance startup db');
  await waitForList('current h3 h2');
  assert.equal(readFromDisk(lab, 'h2', 'db'), 'before the move');
});

step('without Pacemaker the gate passes a safe job, and refuses a copy that it cannot judge', async () => {
  await run('gnt-ha pause --maintenance-mode');
  await Promise.all(lab.hosts.map((host) => runStep(lab, host, 'systemctl stop pacemaker')));
  await run('gnt-instance shutdown db && gnt-instance startup db && gnt-instance shutdown db');

  await run('gnt-node modify -f --offline=yes --reason=ha-force h3');
  assert.match(
    await run('! gnt-instance failover -f db 2>&1'),
    /Pacemaker does not answer.*--reason=ha-force/,
  );

  await run('gnt-node modify -f --offline=no h3 && gnt-instance failover -f --reason=ha-force db');
  await run('gnt-instance failover -f db && gnt-instance startup db');
  await run("journalctl -t ganeti-hook | grep 'db.* passes the gate unchecked, because it has the reason'");

  await Promise.all(lab.hosts.map((host) => runStep(lab, host, 'systemctl start pacemaker')));
  await waitUntilSucceeds(lab, 'h1', "crm_mon -1 | grep 'Online: . h1 h2 h3' && gnt-ha resume --yes");
  await waitUntilHealthy(lab, 180_000);
  await waitForList('current h3 h2');
});

step('disks that are recreated on other nodes start there', async () => {
  // h3 is then ahead, so neither of the next two nodes has a copy that the list calls good.
  await run('gnt-instance shutdown db && gnt-node modify -f --offline=yes --reason=ha-force h2');
  await run(
    'gnt-instance startup db && gnt-instance shutdown db && gnt-ha pause && gnt-node modify -f --offline=no h2',
  );
  assert.deepEqual(await listHostsAhead(lab), ['h3']);

  // Until the new mirror is listed, a monitor on h3 would list its old copy again: see docs/explanation/limits.md.
  await runStep(lab, 'h3', 'systemctl stop pacemaker');
  await runStep(lab, 'h2', 'lvremove -f xenvg');
  await run('gnt-instance recreate-disks -n h1:h2 db && gnt-instance startup db && gnt-ha resume --yes');
  await waitForDrbd(lab, 'h1', /ro:Primary\/Secondary ds:UpToDate\/UpToDate/);
  await waitUntilSucceeds(lab, 'h1', 'crm_attribute --query --name ganeti-ha-drbd-list-h1.lab.test');

  await runStep(lab, 'h3', 'systemctl start pacemaker');
  await waitUntilHealthy(lab, 180_000);
  await waitForList('current h1 h2');
  assert.equal((await listInstances(lab)).get('db')?.host, 'h1');
});

step('a removed instance leaves the list', async () => {
  await run('gnt-instance remove -f db');
  await waitForList();
  assert.equal((await readList(lab)).mirrors.size, 0);
});
