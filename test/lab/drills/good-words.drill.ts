// "Healthy" and "protected" end when something is wrong on any node, and return by themselves. Nobody runs `gnt-ha check`.

import { test } from 'node:test';
import { NOTIFY_DIR } from '../../../src/env/paths.ts';
import { configureBySetup } from '../configure.ts';
import { addInstances } from '../instances.ts';
import { closeLab, type Lab, NotYet } from '../lab.ts';
import { openOwnLab } from './drill-lab.ts';
import { holdJobs } from './held-jobs.ts';
import { MAY_FAIL_OVER, readStatus } from './ready.ts';

const DAEMON_UTIL = '/usr/lib/ganeti/daemon-util';

const MESSAGES = '/var/log/messages-of-the-drill';

/** `wanted` is compared with one line: the health, each instance with its protection, and the problems. */
async function waitForWords(lab: Lab, wanted: RegExp, timeoutMs: number): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { health, instances, problems } = await readStatus(lab);
    const protections = instances?.map(
      ({ instance, protection }) => `${instance.split('.')[0]}=${protection}`,
    );
    const line = [health, ...(protections ?? []), ...problems].join(' ');
    return wanted.test(line) || new NotYet(line);
  };
  await lab.waitFor(String(wanted), ask, timeoutMs, 1_000);
}

async function waitForMessage(lab: Lab, wanted: RegExp): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec('h1', ['cat', MESSAGES], { check: false });
    return wanted.test(stdout) || new NotYet(stdout);
  };
  await lab.waitFor(String(wanted), ask, 120_000, 2_000);
}

const ALL_WELL = /^healthy db=protected web=protected$/;

/** The promise of the page on `gnt-ha status`. */
const KNOWN_MS = 30_000;

/** `db` runs on the master h1, and `web` on h3. */
const TROUBLES: Readonly<Record<string, (lab: Lab) => Promise<void>>> = {
  'the protection is known within 30 s of each change': async (lab) => {
    await lab.exec('h1', 'gnt-instance add-tags web ganeti:watcher:autorepair:suspend');
    await waitForWords(lab, /^healthy db=protected web=suspended$/, KNOWN_MS);
    await lab.exec(
      'h1',
      'gnt-instance remove-tags web ganeti:watcher:autorepair:suspend; gnt-cluster queue drain',
    );
    await waitForWords(lab, /^degraded db=repairs-stopped web=repairs-stopped GNH115 /, KNOWN_MS);
    await lab.exec('h1', 'gnt-cluster queue undrain');
    await waitForWords(lab, ALL_WELL, KNOWN_MS);
  },
  'no instance is protected while Pacemaker manages no resource': async (lab) => {
    await lab.exec('h1', 'crm_attribute --type rsc_defaults --name is-managed --update false');
    await waitForWords(lab, /^degraded db=no-fencing web=no-fencing /, KNOWN_MS);
    await lab.exec('h1', 'crm_attribute --type rsc_defaults --name is-managed --delete');
    await waitForWords(lab, ALL_WELL, 120_000);
  },
  'a dead confd on both other candidates is told': async (lab) => {
    for (const host of ['h2', 'h3']) await lab.exec(host, [DAEMON_UTIL, 'stop', 'ganeti-confd']);
    await waitForWords(lab, /^degraded db=no-master web=protected GNH202 h2.* GNH202 h3/, 150_000);
    await waitForMessage(lab, /GNH202 h[23]|ConfD on h[23]/);
    for (const host of ['h2', 'h3']) await lab.exec(host, [DAEMON_UTIL, 'start', 'ganeti-confd']);
    await waitForWords(lab, ALL_WELL, 120_000);
  },
  'a node that says nothing is not well': async (lab) => {
    await lab.exec('h2', [DAEMON_UTIL, 'stop', 'ganeti-noded']);
    await waitForWords(lab, /^degraded .*GNH201 ganeti-noded on h2/, 90_000);
    await lab.exec('h2', [DAEMON_UTIL, 'start', 'ganeti-noded']);
    await waitForWords(lab, ALL_WELL, 120_000);
  },
  'a crashed instance whose reboot waits in the queue is told with that job': async (lab) => {
    await holdJobs(lab, 'h1', 'OP_INSTANCE_REBOOT');
    const { stdout } = await lab.exec('h1', 'gnt-instance reboot --submit --print-jobid web');
    const job = Number.parseInt(stdout, 10);
    await lab.exec('h3', 'rm /run/ganeti/fake-hypervisor/web*');
    await waitForWords(lab, /^acting /, KNOWN_MS);
    const problem = `GNH433 web\\S* has not been seen running since .*job ${job} \\(OP_INSTANCE_REBOOT`;
    await waitForWords(lab, new RegExp(`^degraded .*${problem}`), 150_000);
    await waitForMessage(lab, new RegExp(problem));
    await lab.exec('h1', `gnt-job cancel ${job}`);
    await waitForWords(lab, ALL_WELL, 240_000);
  },
};

test('the good words are earned', async (t) => {
  const lab = await openOwnLab(3);
  try {
    await configureBySetup(lab);
    await lab.exec('h1', ['gnt-cluster', 'add-tags', MAY_FAIL_OVER]);
    await lab.exec(
      'h1',
      `mkdir -p ${NOTIFY_DIR}; printf '#!/bin/sh\\ncat >>${MESSAGES}\\n' >${NOTIFY_DIR}/drill; chmod 755 ${NOTIFY_DIR}/drill`,
    );
    await addInstances(lab, [
      { name: 'db', template: 'sharedfile', host: 'h1' },
      { name: 'web', template: 'sharedfile', host: 'h3' },
    ]);
    await waitForWords(lab, ALL_WELL, KNOWN_MS);
    for (const [title, trouble] of Object.entries(TROUBLES)) await t.test(title, () => trouble(lab));
  } finally {
    await closeLab(lab);
  }
});
