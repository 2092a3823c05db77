// Steps of the drill unprivileged-attacks, in which a user chooses the name of an instance or of a process.

import assert from 'node:assert/strict';
import { LAST_MIGRATION_TIMES_DIR } from '../../../src/env/paths.ts';
import { encodeName } from '../../../src/env/quote.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { type GuestDrillContext, waitForStatus } from './guest-drills.ts';
import { rename } from './hostile-instances.ts';
import type { ExpectedOutcome } from './invariants.ts';

const RAPI_USERS = '/var/lib/ganeti/rapi/users';

const JOB = { timeoutMs: 120_000 };

/** Sends a PUT request for an instance as a user of RAPI, and returns the log of its job. */
export async function putByRapi(lab: Lab, master: string, path: string, body = {}): Promise<string> {
  await lab.exec(master, `echo 'portal secret write' >${RAPI_USERS}; chmod 644 ${RAPI_USERS}`);

  const request = ['-X', 'PUT', '-H', 'Content-Type: application/json', '-d', JSON.stringify(body)];
  const url = `https://127.0.0.1:5080/2/instances/${path}`;
  const submit = async (): Promise<string | NotYet> => {
    const words = ['curl', '-sSk', '--path-as-is', '-u', 'portal:secret', ...request, url];
    const { stdout, stderr } = await lab.exec(master, words, { check: false });
    return /^\d+\s*$/.test(stdout) ? stdout.trim() : new NotYet(stdout + stderr);
  };

  const job = await lab.waitFor('a job from rapi', submit, 30_000, 1_000);
  return (await lab.exec(master, `gnt-job watch ${job} 2>&1; rm ${RAPI_USERS}`, JOB)).stdout;
}

async function renameByRapi(lab: Lab, master: string, from: string, to: string): Promise<void> {
  await putByRapi(lab, master, `${from}/rename`, { new_name: to, name_check: false, ip_check: false });
}

/** Renames an instance to the path of a file of root, and has the hook record a migration of it. */
export async function nameInstanceLikePath(scene: GuestDrillContext): Promise<ExpectedOutcome> {
  const { lab, master, second, third } = scene;
  const name = '../../../etc/canary';
  const options = '-t diskless -o noop+default --no-name-check --no-ip-check --no-install --no-start';
  const add = `gnt-instance add ${options} -n ${second} -B memory=128M ${fullName('one')}`;
  await lab.exec(master, add, JOB);
  await lab.exec(master, 'umask 077; echo unchanged >/etc/canary');
  await renameByRapi(lab, master, fullName('one'), name);

  // Ganeti takes "." for the short form of that name.
  await putByRapi(lab, master, './migrate', { cleanup: true, target_node: fullName(third) });
  assert.equal((await lab.exec(master, 'cat /etc/canary; rm /etc/canary')).stdout, 'unchanged\n');
  await lab.exec(master, ['test', '-s', `${LAST_MIGRATION_TIMES_DIR}/${encodeName(name)}`]);
  await lab.exec(master, ['gnt-instance', 'remove', '-f', '--ignore-failures', name], JOB);

  // Completion must not run a name.
  const command = '$(touch /run/canary)';
  await lab.exec(master, add, JOB);
  await rename(lab, master, fullName('one'), command, false);
  await lab.waitFor(
    'the name in ssconf',
    () => lab.exec(master, 'grep touch /var/lib/ganeti/ssconf_instance_list'),
    30_000,
  );
  const complete = `. /usr/share/bash-completion/completions/gnt-ha; COMP_WORDS=(gnt-ha repair '') COMP_CWORD=2
    _gnt_ha; echo "\${COMPREPLY[@]}"; ! test -e /run/canary`;
  assert.equal((await lab.exec(master, ['bash', '-c', complete])).stdout, `${fullName('shop')}\n`);

  await lab.exec(master, ['gnt-instance', 'remove', '-f', '--ignore-failures', command], JOB);
  return {};
}

/** Gives the guest `shop` a name that is both an option and a command, and pastes the advice on it into bash. */
export async function pasteAdvice(scene: GuestDrillContext): Promise<ExpectedOutcome> {
  const { lab, client, master, second, third } = scene;
  const name = '-x;id>canary';
  await lab.exec(master, 'gnt-instance stop --timeout=0 shop', JOB);
  await renameByRapi(lab, master, fullName('shop'), name);

  // Another node passes the question on to the master.
  const readAdvice = async (): Promise<string | NotYet> => {
    const { stdout, stderr } = await lab.exec(second, ['gnt-ha', 'why', '--', name], { check: false });
    return /^ {2}(gnt-instance startup .*)$/m.exec(stdout)?.[1] ?? new NotYet(stdout + stderr);
  };
  const advised = await lab.waitFor('the advice', readAdvice, 60_000, 2_000);
  assert.equal(advised, "gnt-instance startup -- '-x;id>canary'");

  await lab.exec(master, ['bash', '-c', `cd /run && ${advised} && ! test -e canary`], JOB);
  await client.waitUntilHeard('shop', { on: third, timeoutMs: 90_000 });
  const repair = await lab.exec(master, ['gnt-ha', 'repair', '--dry-run', '--', name], JOB);
  assert.match(repair.stdout, /^Dry run/);

  await rename(lab, master, name, fullName('shop'));
  return {};
}

/** Runs a copy of `sleep` that is named ceph-osd: as nobody, and then as cephadm would. */
export async function nameProcessLikeCeph({
  lab,
  master,
  second,
}: GuestDrillContext): Promise<ExpectedOutcome> {
  await waitForStatus(lab, /^OK/);
  await lab.exec(second, 'cp /bin/sleep /tmp/ceph-osd');

  const start = async (uid: number, container = ''): Promise<string> => {
    const asUser = `setpriv --reuid ${uid} --regid ${uid} --clear-groups`;
    await lab.exec(second, `setsid ${container} ${asUser} /tmp/ceph-osd 600 </dev/null >/dev/null 2>&1 &`);
    const found = await lab.waitFor(
      'the process',
      () => lab.exec(second, `pgrep -x -U ${uid} ceph-osd`),
      30_000,
    );
    return found.stdout.trim();
  };

  const ofNobody = await start(65_534);
  await lab.exec(master, ['gnt-ha', 'maintenance', second], JOB);
  await lab.exec(master, ['gnt-ha', 'readmit', second], JOB);

  const ofCeph = await start(167, 'unshare --pid --mount --fork');
  const refused = await lab.exec(master, ['gnt-ha', 'maintenance', second], { ...JOB, check: false });
  assert.equal(refused.code, 1);
  assert.match(refused.stdout + refused.stderr, new RegExp(` runs ceph-osd \\(PID ${ofCeph}\\)\\.`));

  await lab.exec(second, `kill -KILL ${ofNobody} ${ofCeph}; rm /tmp/ceph-osd`);
  await lab.exec(master, ['gnt-ha', 'readmit', second], JOB);
  return {};
}
