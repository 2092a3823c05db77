// Shunning in a cluster without fence devices, with real guests and both networks of Ganeti.

import assert from 'node:assert/strict';
import { before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { SHUN_PROGRAM_PATH, SHUNNED_NODES_FILE } from '../../../src/env/paths.ts';
import { configurePcs } from '../configure.ts';
import { qemuStates } from '../guests/guests.ts';
import { masterOf } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { addSecondNetwork } from '../links.ts';
import { fullName, hostAddress, replicationAddress } from '../network.ts';
import { readmit, WAIT_UNTIL_IDLE, waitUntilHealthy } from './drill-lab.ts';
import { assertNeverAway, runWatcher, waitForStatus, waitUntilSettled, withGuests } from './guest-drills.ts';
import { openOwnLab } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';

let lab: Lab;

before(async () => {
  lab = await openOwnLab(3, { realGuests: true });
  await addSecondNetwork(lab);
  await onMaster('gnt-cluster', 'modify', '--node-parameters', `oob_program=${SHUN_PROGRAM_PATH}`);
  const tags = ['evidence:lost', 'use-poweroff'].map((tag) => `ocf:node-offline:${tag}`);
  await onMaster('gnt-cluster', 'add-tags', 'ganeti:watcher:autorepair:failover', ...tags);
  await configurePcs(lab, { fencing: false });
  await waitUntilHealthy(lab);
});

closeAfterTests(() => lab);

async function onMaster(...command: readonly string[]): Promise<string> {
  return (await lab.exec(await masterOf(lab), command, { timeoutMs: 120_000 })).stdout;
}

/** The first port that Ganeti gives to DRBD. This lab has no DRBD, so a plain listener stands in. */
const DRBD_PORT = 11_000;

const LISTEN = `setsid socat TCP-LISTEN:${DRBD_PORT},fork,reuseaddr OPEN:/run/received,creat,append </dev/null >/dev/null 2>&1 &`;

/** Returns what `from` reaches on `to`, in both networks. */
async function listReached(from: string, to: string): Promise<readonly string[]> {
  const probes = [hostAddress(to), replicationAddress(to)].flatMap((address) => [
    `ping -c 1 -W 2 ${address}`,
    ...[22, 1811, DRBD_PORT].map((port) => `timeout 2 bash -c '</dev/tcp/${address}/${port}'`),
  ]);
  const results = await Promise.all(probes.map((probe) => lab.exec(from, probe, { check: false })));
  return probes.filter((_, index) => results[index]?.code === 0);
}

const ALL_PROBES = 8;

async function assertShunned(host: string): Promise<void> {
  for (const other of lab.hosts.filter((name) => name !== host)) {
    assert.deepEqual(
      await Promise.all([listReached(host, other), listReached(other, host)]),
      [[], []],
      other,
    );
  }
}

/** Whether systemd has loaded the drop-in that makes Corosync depend on the shunning rules. */
async function hasDropIn(host: string): Promise<boolean> {
  return (await lab.exec(host, 'systemctl show -p DropInPaths corosync')).stdout.includes('shunning');
}

async function bootAndListen(host: string): Promise<void> {
  await lab.boot(host);
  await lab.exec(host, LISTEN);
  await lab.waitFor(`sshd on ${host}`, async () => (await lab.exec(host, 'pidof sshd')).code === 0, 30_000);
}

test('a shunned node reaches nobody, also after their reboots, and its guest is not started twice', async (t) => {
  await withGuests(lab, t, { shop: 'third' }, async ({ client, master, second, third }) => {
    for (const host of lab.hosts) await lab.exec(host, LISTEN);
    const write = `while sleep 0.2; do echo x; done | socat - TCP:${replicationAddress(second)}:${DRBD_PORT}`;
    await lab.exec(third, `setsid sh -c '${write}' </dev/null >/dev/null 2>&1 &`);
    const countReceived = async () => (await lab.exec(second, 'wc -c </run/received')).stdout.trim();
    assert.equal((await listReached(third, second)).length, ALL_PROBES);
    await lab.waitFor('data on the open connection', async () => (await countReceived()) !== '0', 10_000);

    assert.equal(await hasDropIn(second), false);
    await onMaster('gnt-node', 'power', '--force', '--ignore-status', 'off', third);
    assert.equal(await hasDropIn(second), true);
    const received = await countReceived();
    await assertShunned(third);
    assert.equal(await countReceived(), received, 'an open connection gets no data through');
    assert.equal((await listReached(second, master)).length, ALL_PROBES);
    assert.match(await onMaster('gnt-node', 'power', 'status', third), /unpowered/);

    // Without the shunning it would answer. So it is no dead node, not even if somebody marks it offline.
    await waitForStatus(lab, /was up when it was shunned, although/);
    await onMaster('gnt-node', 'modify', '--force', '--offline=yes', '--reason=ha-force', third);
    await waitForStatus(lab, /GNH402 shop.*is marked offline, but still up/);
    await sleep(10_000);
    assert.deepEqual(await qemuStates(lab, 'shop'), { [third]: 'running' });

    await lab.exec(second, ['nft', 'flush', 'ruleset']);
    const hasRules = async () =>
      (await lab.exec(second, 'nft list ruleset')).stdout.includes('ganeti_ha_shun');
    await lab.waitFor(`the rules on ${second} again`, hasRules, 60_000, 1_000);
    await waitForStatus(lab, /GNH387/);

    // The master is frozen, so that the rules can only come from the disk.
    await lab.kill(second);
    await lab.freeze(master);
    await bootAndListen(second);
    assert.deepEqual(await listReached(third, second), []);
    await lab.thaw(master);
    await lab.waitFor('a master', async () => (await masterOf(lab)) !== third, 180_000, 1_000);
    await assertShunned(third);

    await powerOn(third);
    assert.equal(await hasDropIn(second), false);
    assert.equal((await listReached(third, second)).length, ALL_PROBES);
    await readmit(lab, third);
    assertNeverAway(client, 'shop');
  });
});

async function powerOn(host: string): Promise<void> {
  await lab.waitFor(
    `the end of the shunning of ${host}`,
    () => onMaster('gnt-node', 'power', 'on', host),
    120_000,
    2_000,
  );
}

test('with use-poweroff a dead master is shunned, and its guest comes back on another node', async (t) => {
  await withGuests(lab, t, { shop: 'master' }, async ({ client, master }) => {
    await lab.kill(master);
    await waitUntilSettled(lab, client, ['shop']);
    await waitForStatus(lab, /GNH387/);
    await bootAndListen(master);
    await assertShunned(master);
    await powerOn(master);
    // Its probe has failed while it was alone. So Pacemaker starts the role again, and may try that node first.
    const isMember = async () => (await lab.membersOnline()).includes(master);
    await lab.waitFor(`${master} a member again`, isMember, 60_000);
    await lab.exec(master, WAIT_UNTIL_IDLE, { timeoutMs: 180_000 });
    assert.notEqual(await masterOf(lab), master);
    await readmit(lab, master);
  });
});

test('a node whose restore fails at its boot lets no shunned node through', async () => {
  const master = await masterOf(lab);
  const [host = '', shunned = ''] = lab.hosts.filter((other) => other !== master);
  const entry = { node: 'stranger', addresses: [replicationAddress(shunned)], state: 'shunned', serial: 1 };
  const ping = async () =>
    (await lab.exec(shunned, `ping -c 1 -W 2 ${replicationAddress(host)}`, { check: false })).code;
  const reboot = async (script: string) => {
    await lab.exec(host, script);
    await lab.shutdown(host);
    await lab.boot(host);
  };
  const { stdout: list } = await lab.exec(host, `cat ${SHUNNED_NODES_FILE} || echo '{"entries":[]}'`);
  // Without noded no list comes from the master, and none goes there.
  await lab.exec(host, 'chmod -x /usr/sbin/ganeti-noded; /usr/lib/ganeti/daemon-util stop ganeti-noded');
  await reboot(
    `echo '${JSON.stringify({ entries: [entry] })}' >${SHUNNED_NODES_FILE}; mv /usr/sbin/nft /root`,
  );
  assert.equal(await ping(), 1);
  await lab.exec(host, `systemctl start corosync && mv /root/nft /usr/sbin && systemctl reload ganeti-shun`);
  assert.equal((await lab.exec(host, 'ip route show type blackhole')).stdout, '');
  assert.equal(await ping(), 1);

  await reboot(`echo damaged >${SHUNNED_NODES_FILE}`);
  for (const unit of ['corosync', 'ganeti']) await lab.exec(host, `! systemctl start ${unit}`);
  await runWatcher(lab, host);
  await lab.exec(host, '! pgrep "corosync|ganeti-confd"');
  await reboot(`echo '${list}' >${SHUNNED_NODES_FILE}; chmod +x /usr/sbin/ganeti-noded`);
  assert.equal(await ping(), 0);
  await waitUntilHealthy(lab);
});

test('fence_ganeti, setup and check refuse shunning, also behind a script', async () => {
  const master = await masterOf(lab);
  const node = fullName(lab.hosts.find((host) => host !== master) ?? '');
  const run = (...command: readonly string[]) =>
    lab.exec(master, command, { check: false, timeoutMs: 180_000 });
  const input = `#!/bin/sh\nexec env -i ${SHUN_PROGRAM_PATH} "$@"\n`;
  await lab.exec(master, 'cat >/etc/ganeti/oob-script && chmod 755 /etc/ganeti/oob-script', { input });
  for (const program of [SHUN_PROGRAM_PATH, '/etc/ganeti/oob-script']) {
    const off = await run(
      'fence_ganeti',
      '--action=off',
      `--plug=${node}`,
      '--power-timeout=2',
      `--oob-program=${program}`,
    );
    assert.equal(off.code, 1, off.stdout);
    assert.match(off.stderr, /is no fencing: a shunned node runs on/);
  }
  assert.doesNotMatch(await onMaster('gnt-node', 'power', 'status'), /unpowered/);

  const setup = await run('gnt-ha', 'setup', '--fence', 'ganeti-oob', '--yes');
  assert.notEqual(setup.code, 0);
  assert.match(setup.stdout + setup.stderr, /is no fencing: a shunned node runs on/);

  await onMaster('pcs', 'stonith', 'create', 'shun', 'fence_ganeti', `pcmk_host_list=${lab.hosts.join(',')}`);
  await onMaster('pcs', 'property', 'set', 'stonith-enabled=true');
  assert.match(
    (await run('gnt-ha', 'check')).stdout,
    /^CRITICAL +fencing-.*(is no fencing|no other member has)/m,
  );
});
