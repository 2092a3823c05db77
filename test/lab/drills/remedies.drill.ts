// The commands that our messages name work on hosts without pcs, and an upgrade of Ganeti needs none of them.

import assert from 'node:assert/strict';
import { before } from 'node:test';
import { runSetup } from '../configure.ts';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { waitForOffline } from '../timeline.ts';
import { closeAfterTests } from './own-lab.ts';
import { readStatus } from './setup-assertions.ts';
import { changeNodes, openLabWithoutPcs, runScript, stepsOn, waitForHealth } from './without-pcs.ts';

let lab: Lab;

const step = stepsOn(() => lab);

before(async () => {
  lab = await openLabWithoutPcs(3);
  await runSetup(lab);
});

closeAfterTests(() => lab);

const onMaster = (script: string, expected = 0) => runScript(lab, 'h1', script, expected);

step(
  'gnt-cluster upgrade fails no monitor in full mode, although it stops all daemons for long',
  async () => {
    await onMaster('gnt-cluster add-tags ocf:ganeti-master:mode:full ocf:ganeti-node:mode:full');
    // Ganeti makes its backup while all daemons are stopped.
    await onMaster(`printf '#!/bin/sh\\nsleep 30; gnt-ha resume --dry-run >/root/pauses\\nexec /bin/tar "$@"\\n' >/usr/local/bin/tar
    chmod +x /usr/local/bin/tar`);
    const upgrade =
      'PATH=/usr/local/bin:$PATH gnt-cluster upgrade --to "$(basename "$(readlink /etc/ganeti/lib)")"';
    // The lab's nodes do not pass the final `gnt-cluster verify`.
    const output = await onMaster(`${upgrade} 2>&1; rm /usr/local/bin/tar`);
    assert.match(output, /^Verifying cluster/m);
    assert.match(await onMaster('cat /root/pauses'), /^Found: pause upgrade by ganeti-maintd/);
    await waitForHealth(lab, lab.hosts);
  },
);

step('gnt-ha resume ends a ban, a standby and the maintenance mode, but only with consent', async () => {
  await onMaster(
    'crm_resource --ban --resource ganeti-master --node h2 && crm_standby --node h3 --update on',
  );
  assert.match(await onMaster('gnt-ha switchover', 1), /no node can take the role.*Run:\s+gnt-ha resume/);
  await onMaster('crm_resource --wait && gnt-ha pause --maintenance-mode');
  assert.equal((await onMaster('gnt-ha resume </dev/null', 1)).match(/^Kept/gm)?.length, 3);
  assert.equal((await runScript(lab, 'h2', 'gnt-ha resume --yes')).match(/^Ended/gm)?.length, 3);
  await waitForHealth(lab, lab.hosts);
});

step('a switchover that fails says so, and gnt-ha resume lets that node try again', async (t) => {
  const simulation = '/etc/ganeti-ha/simulate.d/ganeti-master.start-fails';
  await runScript(lab, 'h2', `touch ${simulation}`);
  assert.match(await onMaster('gnt-ha switchover h2', 1), /has not moved to h2\.lab\.test \(failed there/);
  await runScript(lab, 'h2', `rm ${simulation}`);
  t.diagnostic(await runScript(lab, 'h3', 'gnt-ha resume'));
  // Pacemaker deletes the failed start, and probes that node, after the command has ended.
  const hasSuccessors = async (): Promise<true | NotYet> => {
    const { successors } = await readStatus(lab, await masterOf(lab));
    return successors?.able.length === 2 || new NotYet(JSON.stringify(successors));
  };
  await lab.waitFor('two nodes that can take the role', hasSuccessors, 30_000, 1_000);
  return { failures: [{ resource: 'ganeti-master', action: 'start', reason: 'GNH009' }] };
});

step('gnt-ha fence cuts the power of one node, and keeps the one that the quorum needs', async () => {
  const master = await masterOf(lab);
  const [first = '', second = ''] = lab.hosts.filter((host) => host !== master);
  const sinceSeconds = Date.now() / 1000;
  await runScript(lab, master, `gnt-ha fence --yes ${first}`);
  await waitForOffline(lab, first, sinceSeconds, 90_000);
  assert.match(await runScript(lab, master, `gnt-ha fence --yes ${second}`, 1), /may have no quorum/);
  const hasReport = async () =>
    /manually, with gnt-ha fence/.test(await runScript(lab, master, 'gnt-ha report; true'));
  await lab.waitFor('the report', hasReport, 30_000, 1_000);
  return { fenced: [first], offlined: [first] };
});

step('of two nodes that were both off, one goes on alone after gnt-ha fence', async () => {
  const master = await masterOf(lab);
  const on = await lab.hostsOn();
  const survivor = on.find((host) => host !== master) ?? assert.fail('no second node');
  await changeNodes(lab, master, `gnt-node remove ${lab.hosts.find((host) => !on.includes(host))}`);
  await Promise.all(on.map((host) => lab.kill(host)));
  await lab.boot(survivor);
  const hasDc = async () =>
    /partition WITHOUT quorum/.test(await runScript(lab, survivor, 'crm_mon -1; true'));
  await lab.waitFor('Pacemaker without quorum', hasDc, 90_000, 1_000);
  await runScript(lab, survivor, `gnt-ha fence --yes ${master}`);
  await lab.waitFor('a master', async () => (await lab.ganetiMaster()) === survivor, 120_000, 2_000);
  await lab.waitFor(
    'the old master offline',
    async () => (await lab.gntNodeFlags(survivor)).get(master)?.role === 'offline',
    60_000,
    1_000,
  );
  return { fenced: [master], offlined: [master] };
});
