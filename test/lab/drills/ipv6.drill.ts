// A cluster whose primary addresses and master IP are IPv6, from `gnt-ha setup` to a failover. Ganeti wants IPv4 for the
// secondary addresses, so Corosync has a link of each family.

import assert from 'node:assert/strict';
import { configureBySetup } from '../configure.ts';
import { diskMiB, waitForGaneti } from '../form.ts';
import { addGuests, assertNothingLost, listenToGuests } from '../guests/guests.ts';
import { switchToKvm } from '../guests/hypervisor.ts';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { clusterName, fullName, hostAddress } from '../network.ts';
import { openOwnLab } from './open-lab.ts';
import { testInLab } from './own-lab.ts';
import { waitUntilReady } from './setup-assertions.ts';

/** 2001:db8::/32 is reserved for documentation (RFC 3849). Each name keeps the last number of its IPv4 address. */
const OLD_PREFIX = '192.0.2.';
const PREFIX = '2001:db8::';

const MASTER_IP = `${PREFIX}100`;

const INIT = `gnt-cluster init --primary-ip-version=6 --secondary-ip=${hostAddress('h1')} --master-netdev=eth0 \\
  --no-etc-hosts --enabled-hypervisors=fake --specs-disk-size=min=${diskMiB} --nic-parameters=mode=bridged,link=gnt-br0 \\
  --enabled-disk-templates=sharedfile --ipolicy-disk-templates=sharedfile --ssh-key-type=rsa --ssh-key-bits=2048`;

/** Ganeti cannot change the family of a cluster. So the lab's cluster is deleted, and formed again. */
async function formWithIpv6(lab: Lab): Promise<void> {
  const run = (host: string, script: string, input = '') =>
    lab.exec(host, `set -e; ${script}`, { timeoutMs: 120_000, input });
  const renumber = (host: string): string => `systemctl stop cron ganeti
    find /var/lib/ganeti -type f -delete; ip address flush dev eth0 to ${OLD_PREFIX}100
    sed -i s/^${OLD_PREFIX}/${PREFIX}/ /etc/hosts
    ip address add ${hostAddress(host).replace(OLD_PREFIX, PREFIX)}/64 dev eth0 nodad`;
  await Promise.all(lab.hosts.map((host) => run(host, renumber(host))));
  await run('h1', `${INIT} ${clusterName}`);
  const { stdout: key } = await run('h1', 'cat /root/.ssh/id_rsa.pub');
  for (const host of lab.hosts.slice(1)) {
    await run(host, 'cat >>/root/.ssh/authorized_keys', key);
    await run('h1', `gnt-node add --no-ssh-key-check --secondary-ip=${hostAddress(host)} ${fullName(host)}`);
    await run(host, 'systemctl restart ganeti');
  }
  await Promise.all(lab.hosts.map((host) => run(host, 'systemctl start cron')));
  await waitForGaneti(lab);
  await switchToKvm(lab);
}

async function waitForPage(lab: Lab, host: string): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec(host, `curl -sm 3 'http://[${MASTER_IP}]:1816/'`, { check: false });
    return stdout === '[1]\n' || new NotYet(stdout);
  };
  await lab.waitFor('an answer of the daemon at the master IP', ask, 90_000, 1_000);
}

testInLab(
  'with IPv6 as the primary family, setup passes its check, and a guest survives the master',
  () => openOwnLab(3, { realGuests: true, watcher: false }),
  async (lab) => {
    await formWithIpv6(lab);
    await configureBySetup(lab);
    await lab.exec('h1', 'gnt-ha setup --yes --set agents.master-mode=full --set agents.node-mode=full', {
      timeoutMs: 240_000,
    });
    await addGuests(lab, [{ name: 'shop', host: 'h1' }]);
    await waitUntilReady(lab);
    await waitForPage(lab, 'h2');
    const client = listenToGuests(lab);
    try {
      await client.waitUntilHeard('shop', { on: 'h1' });
      await lab.kill('h1');
      await client.waitUntilHeard('shop', { timeoutMs: 180_000 });
      assertNothingLost(client.verdict());
    } finally {
      client.close();
    }
    const master = await masterOf(lab);
    await waitForPage(lab, master === 'h2' ? 'h3' : 'h2');
    assert.doesNotMatch((await lab.exec(master, 'crm_mon -1 --failcounts')).stdout, /fail-count/);
  },
);
