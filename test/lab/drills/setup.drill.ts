// `gnt-ha setup` refuses fence devices that would harm a node. With fence_ganeti, which uses the out-of-band program of
// `gnt-node power`, it needs no options for a node that is added.

import assert from 'node:assert/strict';
import { removePacemakerCluster, setupCommand } from '../configure.ts';
import { type Lab, NotYet } from '../lab.ts';
import { readTimeline, waitForOffline } from '../timeline.ts';
import { openOwnLab } from './open-lab.ts';
import { testInLab } from './own-lab.ts';
import { acceptWeaknesses, waitUntilReady } from './setup-assertions.ts';

/** The agent of a machine that is off. */
const SPARE_AGENT = "printf '#!/bin/sh\\nexit 2\\n' >/usr/sbin/fence_spare; chmod +x /usr/sbin/fence_spare";

const REFUSED = [
  ['--set fencing.devices.0.options.action=off', /action could switch a healthy node off/],
  ["--set 'fencing.devices.0.options.cipher=3 chassis power off'", /cipher has a blank/],
  ['--bmc h2=192.0.2.1:9621', /h1 and h2 have the same fence device/],
  ['--set fencing.devices.0.options.community=Secret1', /community may be a secret/],
  ['--set fencing.devices.0.options.ssl_insecure=1', /fence_ipmilan does not know the option ssl_insecure/],
  ['--set fencing.devices.0.options.ipaddr=192.0.2.11', /ip and ipaddr differ/],
  ["--set 'fencing.devices.0.options.pcmk_host_list=h1 h2 h3'", /would be used for another/],
  ['--fence scsi', /does not cut the power/],
  ['--fence spare', /of h3 says "off", but that node runs/],
] as const;

testInLab(
  'a dry run refuses unsafe fence devices, shows no secret, and switches no node off',
  () => openOwnLab(3),
  async (lab) => {
    const dryRun = (options: string) =>
      lab.exec('h1', `${setupCommand(lab.hosts)} --dry-run ${options} 2>&1`, {
        check: false,
        timeoutMs: 120_000,
      });
    await removePacemakerCluster(lab);
    await lab.exec('h1', SPARE_AGENT);
    for (const [options, reason] of REFUSED) {
      const { code, stdout } = await dryRun(options);
      assert.match(stdout, reason);
      assert.notEqual(code, 0, options);
    }
    await lab.exec('h1', 'echo verbose_level=0 >/root/options');
    const { code, stdout } = await dryRun(
      '--set fencing.devices.0.options-file=/root/options --notify https://h2/Secret1',
    );
    assert.equal(code, 0, stdout);
    assert.match(stdout, /name="verbose_level" value="\*\*\*"/);
    assert.doesNotMatch(stdout, /Secret1|verbose_level=0/);
    await lab.exec('h3', 'rm /etc/ssh/ssh_host_*; ssh-keygen -A; pkill -HUP -o sshd; sleep 1');
    assert.match((await dryRun('')).stdout, /ssh to h3.lab.test failed: Host key verification failed/);
    assert.deepEqual(
      readTimeline(lab).filter(({ event }) => /^(power-off|fenc)/.test(event)),
      [],
    );
  },
);

const LOG = '/var/log/ganeti-ha/setup.log';

/** Runs a command of Ganeti, and waits for the setup that its hook starts. Returns the nodes and fence devices then. */
async function changeNodes(lab: Lab, command: string): Promise<string> {
  const { stdout } = await lab.exec('h1', `rm -f ${LOG}; ${command} 2>&1`, { timeoutMs: 120_000 });
  assert.match(stdout, /Pacemaker is being updated/);
  const isDone = async (): Promise<true | NotYet> => {
    const log = (await lab.exec('h1', ['cat', LOG])).stdout;
    return /^Done/m.test(log) || new NotYet(log);
  };
  await lab.waitFor('the setup of the hook', isDone, 150_000, 1_000);
  const configuration = (await lab.exec('h1', 'cibadmin --query --scope configuration')).stdout;
  return (configuration.match(/(?<=uname=")h\d|(?<=id=")fence-h\d(?=")/g) ?? []).toSorted().join(' ');
}

testInLab(
  'Pacemaker follows gnt-node remove and gnt-node add by itself, and fences no healthy node',
  () => openOwnLab(3),
  async (lab) => {
    const run = async (host: string, line: string) =>
      (await lab.exec(host, line, { timeoutMs: 400_000 })).stdout;
    await removePacemakerCluster(lab);
    await run('h1', 'gnt-cluster modify --node-parameters oob_program=/etc/ganeti/oob-lab');
    await run('h1', 'gnt-ha setup --yes --fence ganeti-oob');
    await acceptWeaknesses(lab);
    await run('h1', 'crm_resource -r ganeti-master --meta -p migration-threshold -v 7');

    assert.equal(await changeNodes(lab, 'gnt-node remove h3'), 'fence-h1 fence-h2 h1 h2');
    assert.equal(await run('h3', 'pidof corosync pacemakerd || true'), '');
    assert.match(await run('h2', 'corosync-quorumtool'), /Flags: +2Node Quorate/);

    await lab.exec('h3', 'cat >>/root/.ssh/authorized_keys', {
      input: await run('h1', 'cat /root/.ssh/id_rsa.pub'),
    });
    const all = await changeNodes(lab, 'gnt-node add --no-ssh-key-check h3.lab.test');
    assert.equal(all, 'fence-h1 fence-h2 fence-h3 h1 h2 h3');
    assert.match(await run('h2', 'corosync-quorumtool'), /Quorum: +2\b/);
    assert.equal(await run('h1', 'crm_resource -r ganeti-master --meta -g migration-threshold'), '7\n');
    assert.deepEqual(
      readTimeline(lab).filter(({ event }) => /^(power-off|fenc)/.test(event)),
      [],
    );

    // `gnt-node add` starts no ConfD, and this lab has no watcher. So our hook has started it.
    await run('h3', '/usr/lib/ganeti/daemon-util check ganeti-confd');
    await waitUntilReady(lab);
    const killed = Date.now() / 1000;
    await lab.kill('h3');
    await waitForOffline(lab, 'h3', killed, 90_000);
    assert.equal(await changeNodes(lab, 'gnt-node remove h3'), 'fence-h1 fence-h2 h1 h2');
  },
);
