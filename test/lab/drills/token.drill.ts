// Corosync's timeouts and links: what `gnt-ha setup` writes, what the running Corosync uses, and what check says.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configureBySetup, runSetup, setupCommand } from '../configure.ts';
import { closeLab, type Lab, NotYet } from '../lab.ts';
import { addSecondNetwork } from '../links.ts';
import { replicationAddress } from '../network.ts';
import { waitForOffline } from '../timeline.ts';
import { openOwnLab } from './drill-lab.ts';
import { check } from './ready.ts';

const CONF = '/etc/corosync/corosync.conf';

/** `wanted`: a pattern for the lines `detection` and `links`, each with its status. */
async function waitForLines(lab: Lab, wanted: RegExp): Promise<void> {
  const compare = async (): Promise<true | NotYet> => {
    const lines = (await check(lab)).results.filter(({ id }) => id === 'detection' || id === 'links');
    const found = lines.map(({ status, text }) => `${status}: ${text}`).join('. ');
    return wanted.test(found) || new NotYet(found);
  };
  await lab.waitFor(String(wanted), compare, 60_000, 500);
}

test('setup shortens the time until a dead node is noticed, and keeps what a person has set', async (t) => {
  const lab = await openOwnLab(3);
  try {
    await configureBySetup(lab);
    await t.test('with one link check warns, and a short token timeout is refused', async () => {
      await waitForLines(lab, /^ok: .* after 6\.9 s\. warning: Corosync has a single link/);
      const refused = await lab.exec('h1', `${setupCommand(lab.hosts)} --yes --token 1000`, {
        check: false,
        timeoutMs: 120_000,
      });
      assert.match(refused.stderr, /needs two links.*Nothing was changed/);
    });
    await t.test('a running cluster gets a second link and a short token timeout', async () => {
      await addSecondNetwork(lab);
      await runSetup(lab, '--token', '1000');
      await waitForLines(lab, /^ok: .* after 2\.5 s\. ok: .* over 2 links$/);
    });
    await t.test('a value that a person has set reaches all nodes, and stays', async () => {
      await lab.exec('h1', `sed -i 's/token_coefficient: .*/token_coefficient: 2000/' ${CONF}`);
      await runSetup(lab);
      await waitForLines(lab, /after 6\.6 s/);
      assert.match(await runSetup(lab), /Everything is set up/);
      assert.match((await lab.exec('h3', `cat ${CONF}`)).stdout, /token_coefficient: 2000\n.*token: 1000\n/);
    });
    await t.test('check warns of a link that is down, and nobody is fenced for it', async () => {
      await lab.exec('h2', `ip route add blackhole ${replicationAddress('h1')}/32`);
      await waitForLines(lab, /warning: a link of Corosync to h2 is down/);
      assert.deepEqual(await lab.hostsOn(), lab.hosts);
    });
    await t.test('a dead node is still marked offline', async () => {
      const killed = Date.now() / 1000;
      await lab.kill('h3');
      await waitForOffline(lab, 'h3', killed, 120_000);
    });
  } finally {
    await closeLab(lab);
  }
});
