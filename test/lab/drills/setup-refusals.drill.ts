// `gnt-ha setup --dry-run` with fence options that would harm a node. The agent and the BMCs are real.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { forgetPacemaker, setupCommand } from '../configure.ts';
import { closeLab, openLab } from '../lab.ts';
import { readTimeline } from '../timeline.ts';
import { ownFolder } from './drill-lab.ts';

/** The agent of a machine that is off. */
const SPARE_AGENT = "printf '#!/bin/sh\\nexit 2\\n' >/usr/sbin/fence_spare; chmod +x /usr/sbin/fence_spare";

const REFUSED = [
  ['--fence-option action=off', /action could switch a healthy node off/],
  ["--fence-option 'cipher=3 chassis power off'", /cipher has a blank/],
  ['--bmc h2=192.0.2.1:9621', /h1 and h2 have the same fence device/],
  ['--fence-option community=Secret1', /community may be a secret/],
  ['--fence-option ssl_insecure=1', /fence_ipmilan does not know the option ssl_insecure/],
  ['--fence-option ipaddr=192.0.2.11', /ip and ipaddr differ/],
  ["--fence-option 'pcmk_host_list=h1 h2 h3'", /would be used for another/],
  ['--fence scsi', /does not cut the power/],
  ['--fence spare', /of h3 says "off", but that node runs/],
] as const;

test('a dry run refuses unsafe fence devices, shows no secret, and switches no node off', async () => {
  const lab = await openLab({ hosts: 3, dir: ownFolder(), tied: true });
  const dryRun = (options: string) =>
    lab.exec('h1', `${setupCommand(lab.hosts)} --dry-run ${options} 2>&1`, {
      check: false,
      timeoutMs: 120_000,
    });
  try {
    await forgetPacemaker(lab);
    await lab.exec('h1', SPARE_AGENT);
    for (const [options, reason] of REFUSED) {
      const { code, stdout } = await dryRun(options);
      assert.match(stdout, reason);
      assert.notEqual(code, 0, options);
    }
    await lab.exec('h1', 'echo verbose_level=0 >/root/options');
    const { code, stdout } = await dryRun('--fence-options-file /root/options --notify https://h2/Secret1');
    assert.equal(code, 4, stdout);
    assert.match(stdout, /name="verbose_level" value="\*\*\*"/);
    assert.doesNotMatch(stdout, /Secret1|verbose_level=0/);
    await lab.exec('h3', 'rm /etc/ssh/ssh_host_*; ssh-keygen -A; pkill -HUP -o sshd; sleep 1');
    assert.match((await dryRun('')).stdout, /ssh to h3.lab.test failed: Host key verification failed/);
    assert.deepEqual(
      readTimeline(lab).filter(({ event }) => /^(power-off|fenc)/.test(event)),
      [],
    );
  } finally {
    await closeLab(lab);
  }
});
