// Small faults of everyday work: none may stop a guest, block an administrator, or be reported wrongly.

import assert from 'node:assert/strict';
import { before, test } from 'node:test';
import { failOverIfPrimaryUnchanged } from '../../../src/ganeti/job-preconditions.ts';
import { failover } from '../../../src/ganeti/opcodes.ts';
import { addInstances, listInstances } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { submitJobToLuxid } from '../luxi.ts';
import { fullName } from '../network.ts';
import { runsOn } from '../running.ts';
import { readStatusText, waitForStatus } from './guest-drills.ts';
import { openCluster } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';
import { FAILOVER_TAG, waitForCheckStatus } from './setup-assertions.ts';

let lab: Lab;

async function run(command: string): Promise<string> {
  return (await lab.exec('h1', command, { timeoutMs: 400_000 })).stdout;
}

async function findHost(instance: string): Promise<string | undefined> {
  return (await listInstances(lab)).get(instance)?.host;
}

before(async () => {
  lab = await openCluster({ hosts: 3, snippet: 'setup' });
  await run(`gnt-cluster add-tags ${FAILOVER_TAG}`);
  await addInstances(lab, [
    { name: 'web', template: 'sharedfile', host: 'h3' },
    { name: 'etcd', template: 'file', host: 'h2', tags: ['ocf:repair:unprotected'] },
  ]);
});

closeAfterTests(() => lab);

test('without root, check and status only ask for root', async () => {
  for (const verb of ['check', 'status']) {
    const { code, stdout } = await lab.exec('h1', `setpriv --reuid=65534 gnt-ha ${verb}`, { check: false });
    assert.deepEqual([code, stdout.trim()], [3, 'UNKNOWN: Run this command as root. Nothing was done.']);
  }
});

const EXPIRE_RAPI_CERTIFICATE = `cp -p /var/lib/ganeti/rapi.pem /root/rapi.pem
{ openssl pkey -in /root/rapi.pem; openssl x509 -in /root/rapi.pem -signkey /root/rapi.pem -days 0; } >/var/lib/ganeti/rapi.pem
sleep 2`;

test('an expired certificate of RAPI is only a warning of the check', async () => {
  await run(EXPIRE_RAPI_CERTIFICATE);
  assert.match(
    JSON.stringify(await waitForCheckStatus(lab, 'certificates', 'warning')),
    /rapi.pem has expired/,
  );
  assert.doesNotMatch(await readStatusText(lab, 'h1'), /rapi\.pem/);
  await run('cp -p /root/rapi.pem /var/lib/ganeti/rapi.pem');
});

const REFUSING_HOOK = '/etc/ganeti/hooks/instance-migrate-pre.d/refuse';

/** A hook that refuses every migration to the first target that it sees. */
const REFUSE_FIRST_TARGET = `#!/bin/sh
[ -e /root/refused ] || echo "$GANETI_NEW_PRIMARY" >/root/refused
[ "$GANETI_NEW_PRIMARY" != "$(cat /root/refused)" ]
`;

test('a maintenance tries the next target after a refusal', async () => {
  await lab.exec('h1', `cat >${REFUSING_HOOK}; chmod 755 ${REFUSING_HOOK}`, { input: REFUSE_FIRST_TARGET });
  const output = await run('gnt-ha maintenance h3');
  assert.deepEqual(output.match(/(?<=migrates to )h\d/g)?.sort(), ['h1', 'h2'], output);

  await run(`rm ${REFUSING_HOOK}; gnt-ha readmit h3`);
  assert.equal(await findHost('web'), 'h3');
});

test("without the binary, the hook fails our conditional failover, but not a person's", async () => {
  const why = { source: 'gnt-ha', text: '', nowMs: 0 };
  const to = (host: string) => ({ kind: 'node', name: fullName(host) }) as const;
  const job = [
    failover(fullName('web'), to('h2'), { ...why, source: 'gnt:user' }),
    ...failOverIfPrimaryUnchanged(fullName('web'), fullName('h3'), to('h1'), why),
  ];
  const hook = (await run('readlink -f /etc/ganeti/hooks/instance-failover-pre.d/ganeti-ha')).trim();

  await run(`sed -i.good 's|^binary=.*|binary=/bin/false|' ${hook}`);
  const id = await submitJobToLuxid(lab, 'h1', job);
  const output = await run(`gnt-job watch ${id} 2>&1 || true; mv ${hook}.good ${hook}`);

  assert.match(output, /the conditions of its job could not be checked/);
  assert.equal(await findHost('web'), 'h2', output);
});

test('a drain moves the guest on shared storage, and leaves the one with local disks running', async () => {
  assert.equal(await findHost('web'), 'h2');
  await run('gnt-node modify --drained=yes --auto-promote h2');
  await lab.waitFor('the migration of web', async () => (await findHost('web')) !== 'h2', 300_000, 3_000);

  assert.doesNotMatch(await run('gnt-job list --no-headers -o summary'), /INSTANCE_MOVE/);
  assert.deepEqual(runsOn(lab, 'etcd'), ['h2']);
  await run('gnt-node modify --drained=no h2');
});

/** A resource agent of the site, whose stop fails while its service runs. */
const STUBBORN_AGENT = `#!/bin/sh
case $1 in
  meta-data) exec /usr/lib/ocf/resource.d/heartbeat/Dummy meta-data ;;
  start) touch /run/stubborn ;;
  stop) [ ! -e /run/stubborn ] ;;
  monitor) [ -e /run/stubborn ] || exit 7 ;;
esac
`;

test('status names the resource whose failed stop has led to a pending fencing', async () => {
  const agent = '/usr/lib/ocf/resource.d/heartbeat/Stubborn';
  for (const host of lab.hosts) {
    await lab.exec(host, `cat >${agent}; chmod 755 ${agent}`, { input: STUBBORN_AGENT });
  }
  await run(`set -e; pcs resource create backup ocf:heartbeat:Stubborn --disabled
    pcs constraint location backup prefers h3; pcs resource enable backup --wait=300`);

  // The pause keeps the fencing pending, however slow the lab is.
  await run('gnt-ha pause --for 30m --reason drill && pcs resource disable backup');
  await waitForStatus(
    lab,
    /GNH390 The fencing of h3\S* is pending, because the stop of backup has failed/,
    240_000,
  );

  await lab.exec('h3', 'rm /run/stubborn');
  await run('crm_resource --cleanup --resource backup');
  await waitForStatus(lab, /^(?!.*GNH390).*h3\S* +member +online/s, 240_000);
});
