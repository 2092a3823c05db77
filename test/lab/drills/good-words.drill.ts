// "Healthy" and "protected" end when something is wrong on any node, and return by themselves. Nobody runs `gnt-ha check`.

import { test } from 'node:test';
import { NOTIFY_DIR } from '../../../src/env/paths.ts';
import { closeLab, type Lab, NotYet } from '../lab.ts';
import { openOwnLab } from './drill-lab.ts';
import { ALL_WELL, KNOWN_MS, protectTwoInstances, type Troubles, waitForWords } from './good-words.ts';
import { holdJobs } from './held-jobs.ts';

const DAEMON_UTIL = '/usr/lib/ganeti/daemon-util';

const MESSAGES = '/var/log/messages-of-the-drill';

async function waitForMessage(lab: Lab, wanted: RegExp): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec('h1', ['cat', MESSAGES], { check: false });
    return wanted.test(stdout) || new NotYet(stdout);
  };
  await lab.waitFor(String(wanted), ask, 120_000, 2_000);
}

const TROUBLES: Troubles = {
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
    await lab.exec(
      'h1',
      `mkdir -p ${NOTIFY_DIR}; printf '#!/bin/sh\\ncat >>${MESSAGES}\\n' >${NOTIFY_DIR}/drill; chmod 755 ${NOTIFY_DIR}/drill`,
    );
    await protectTwoInstances(lab, 120_000);
    for (const [title, trouble] of Object.entries(TROUBLES)) await t.test(title, () => trouble(lab));
  } finally {
    await closeLab(lab);
  }
});
