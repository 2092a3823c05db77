// What an administrator does on an ordinary day works as it does without ganeti-ha.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { projectDir } from '../paths.ts';
import { receiversOn } from '../receivers.ts';
import { changeResyncRate, waitForDrbd } from '../storage/storage.ts';
import { setOnline } from './drill-lab.ts';
import { everydayStepsOn } from './everyday-lab.ts';
import { readStatus } from './setup-assertions.ts';
import { runScript, waitForHealth } from './without-pcs.ts';

/** Longer than a problem must last before a notification is sent. */
const NOTIFIED_AFTER_MS = 60_000;

/** Prints Ganeti's certificate with the same key and name, but with an expiry in 30 seconds. */
const SHORTEN_CERTIFICATE = `
import datetime, sys
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization as s
pem = open("/var/lib/ganeti/server.pem", "rb").read()
key, old = s.load_pem_private_key(pem, None), x509.load_pem_x509_certificate(pem)
end = datetime.datetime.utcnow() + datetime.timedelta(seconds=30)
new = x509.CertificateBuilder(old.issuer, old.subject, old.public_key(), old.serial_number,
    old.not_valid_before, end, list(old.extensions)).sign(key, hashes.SHA256())
sys.stdout.buffer.write(key.private_bytes(s.Encoding.PEM, s.PrivateFormat.PKCS8, s.NoEncryption()))
sys.stdout.buffer.write(new.public_bytes(s.Encoding.PEM))
`;

const RENEW =
  'gnt-cluster renew-crypto -f --new-cluster-certificate --new-node-certificates --new-confd-hmac-key';

const step = everydayStepsOn();

/** Waits until status shows only the problem with this code, and returns the status. */
function waitForOnlyProblem(lab: Lab, master: string, code: string): ReturnType<typeof readStatus> {
  const ask = async () => {
    const status = await readStatus(lab, master);
    const codes = status.problems.map((problem) => problem.code);
    return codes.join() === code ? status : new NotYet(JSON.stringify(status.problems));
  };
  return lab.waitFor(`only ${code} in status`, ask, 120_000, 1_000);
}

step('replace-disks is planned work: status names its job, and gives no remedy', async ({ lab, master }) => {
  // The new disk of h2 gets DRBD's default rate, so h1 holds the resync back until that rate is lowered.
  await runScript(lab, 'h1', 'drbdsetup pause-sync 0');
  const job = (await runScript(lab, master, 'gnt-instance replace-disks --submit --print-jobid -s db')).split(
    '\n',
  )[0];
  await waitForDrbd(lab, 'h2', /cs:PausedSyncT/, 120_000);
  await changeResyncRate(lab, 'h2', 250);
  await runScript(lab, 'h1', 'drbdsetup resume-sync 0');

  const [problem] = (await waitForOnlyProblem(lab, master, 'GNH435')).problems;
  assert.match(JSON.stringify(problem), new RegExp(`job ${job} of an administrator`));
  assert.doesNotMatch(JSON.stringify(problem), /gnt-instance|dmesg/);

  await sleep(NOTIFIED_AFTER_MS);
  await changeResyncRate(lab, 'h2', 100_000);
  await runScript(lab, master, `gnt-job watch ${job}`);
});

step('renew-crypto is planned work, and succeeds', async ({ lab, master }) => {
  await Promise.all([runScript(lab, master, RENEW), waitForOnlyProblem(lab, master, 'GNH398')]);
});

step('in full mode, no agent restarts a daemon during renew-crypto', async ({ lab, master }) => {
  const tags = 'ocf:ganeti-master:mode:full ocf:ganeti-node:mode:full';
  await runScript(lab, master, `gnt-cluster add-tags ${tags} && ${RENEW} && gnt-cluster remove-tags ${tags}`);
  // A degraded monitor, with the exit code 190, is only a report, and restarts nothing.
  assert.doesNotMatch(await lab.crmMon(), /<failure (?![^>]*exitcode="190")/);
});

step('a node in maintenance keeps its power when it is reset, also after a boot', async ({ lab, master }) => {
  assert.match(await runScript(lab, master, 'gnt-ha maintenance h3'), /reset it/);
  await lab.kill('h3');
  await sleep(20_000);
  await lab.boot('h3');
  await sleep(15_000);
  await lab.cut('h3');
  await sleep(25_000);
  await lab.heal('h3');
  await runScript(lab, master, 'gnt-ha readmit h3');
  await runScript(lab, 'h3', 'systemctl is-enabled pacemaker');
});

step(
  'pcs stonith fence reboots a node, and leaves it on',
  async ({ lab, master }) => {
    await runScript(lab, master, 'pcs stonith fence h3');
    await sleep(30_000);
    assert.deepEqual(await lab.hostsOn(), lab.hosts);
    await setOnline(lab, master, 'h3');
  },
  { fenced: ['h3'], sends: /h3/ },
);

step(
  'an expired certificate is one critical problem, and the printed procedure renews it',
  async ({ lab, master }) => {
    const { stdout: input } = await lab.exec(master, ['python3', '-'], { input: SHORTEN_CERTIFICATE });
    const install = 'cat >/var/lib/ganeti/server.pem; /usr/lib/ganeti/daemon-util stop ganeti-noded';
    for (const host of lab.hosts) {
      await lab.exec(host, `${install}; /usr/lib/ganeti/daemon-util start ganeti-noded`, { input });
    }

    await waitForOnlyProblem(lab, master, 'GNH399');
    const isNotified = async () =>
      (await receiversOn(lab, 'h2').listPosts()).some(({ subject }) => /CRITICAL.*certificate/.test(subject));
    await lab.waitFor('a critical notification', isNotified, 180_000, 2_000);
    assert.equal((await waitForOnlyProblem(lab, master, 'GNH399')).health, 'critical');

    const page = readFileSync(join(projectDir, 'docs/reference/reasons/GNH399.md'), 'utf8');
    await runScript(lab, await masterOf(lab), ['set -e', ...(page.match(/^ {4}.*/gm) ?? [])].join('\n'));
  },
  { sends: /certificate/ },
);

step('ten manual master failovers in a row exit with 0', async ({ lab }) => {
  for (let count = 0; count < 10; count++) {
    const successor = (await masterOf(lab)) === 'h1' ? 'h3' : 'h1';
    await runScript(lab, successor, 'gnt-cluster master-failover');
    await lab.waitFor(
      `${successor} as the only master`,
      async () => (await lab.ganetiMaster()) === successor,
      60_000,
    );
    await waitForHealth(lab, lab.hosts);
  }
});
