// Fencing with fence_ganeti alone: it uses the out-of-band program of `gnt-node power`, here for the lab's BMC.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { before, test } from 'node:test';
import { configurePcs } from '../configure.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { projectDir } from '../paths.ts';
import { bootAndReadmit, waitUntilHealthy } from './drill-lab.ts';
import { openOwnLab } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';

let lab: Lab;

/** The documented command. */
const [CREATE = ''] =
  /pcs stonith create .*/.exec(readFileSync(join(projectDir, 'docs/how-to/fencing.md'), 'utf8')) ?? [];

before(async () => {
  lab = await openOwnLab(3);
  await useProgram('/etc/ganeti/oob-lab');
  await configurePcs(lab, { fencing: false });
  await lab.exec('h1', CREATE, { timeoutMs: 60_000 });
  await lab.exec('h1', ['pcs', 'property', 'set', 'stonith-enabled=true']);
  await waitUntilHealthy(lab);
});

closeAfterTests(() => lab);

async function useProgram(path: string): Promise<void> {
  const master = await lab.ganetiMaster();
  assert.ok(master !== undefined);
  await lab.exec(master, ['gnt-cluster', 'modify', '--node-parameters', `oob_program=${path}`], {
    timeoutMs: 60_000,
  });
  const { stdout } = await lab.exec(master, ['gnt-node', 'power', 'status'], { timeoutMs: 60_000 });
  assert.equal(stdout.match(/ powered/g)?.length, 3, stdout);
}

/** Waits until Ganeti has a master that has marked this host offline. Returns the master. */
async function waitForOffline(host: string): Promise<string> {
  return await lab.waitFor(
    `${host} offline in Ganeti`,
    async () => {
      const master = await lab.ganetiMaster();
      if (master === undefined || master === host) return new NotYet(`the master is ${master}`);
      const role = (await lab.gntNodeFlags(master)).get(host)?.role;
      return role === 'offline' ? master : new NotYet(`${host} is ${role}`);
    },
    120_000,
  );
}

/** Returns the host that switched off this one for Pacemaker. */
async function fencedBy(host: string): Promise<string | undefined> {
  const history = ['stonith_admin', '--history', host, '--output-as=xml'];
  const { stdout } = await lab.exec(await lab.reachableHost(), history);
  const [event = ''] = /<fence_event [^>]*action="off"[^>]*>/.exec(stdout) ?? [];
  return / status="success"/.test(event) ? / delegate="([^"]+)"/.exec(event)?.[1] : undefined;
}

test('a dead master is fenced and replaced, although no luxid runs', async () => {
  const old = (await lab.ganetiMaster()) ?? '';
  await lab.kill(old);
  assert.notEqual(await waitForOffline(old), old);
  assert.ok((await fencedBy(old)) !== undefined);
  await bootAndReadmit(lab, old);
});

/** Both work with `gnt-node power status`, as long as all nodes are healthy. */
const NO_FENCING = {
  'that uses ssh to the node': `case $1 in
  power-status) ssh -o BatchMode=yes "$2" true && echo '{"powered": true}' ;;
  power-off) ssh -o BatchMode=yes "$2" touch /asked ;;
esac`,
  'that only pings the node': `case $1 in
  power-status) ping -c 1 -W 2 "$2" > /dev/null 2>&1 && echo '{"powered": true}' || echo '{"powered": false}' ;;
esac`,
};

for (const [title, text] of Object.entries(NO_FENCING)) {
  test(`a program ${title} is refused`, async () => {
    const script = 'cat > /etc/ganeti/oob-wrong && chmod 755 /etc/ganeti/oob-wrong';
    for (const host of lab.hosts) await lab.exec(host, script, { input: `#!/bin/bash\n${text}\n` });
    await useProgram('/etc/ganeti/oob-wrong');
    const fence = (...args: readonly string[]) =>
      lab.exec('h1', ['fence_ganeti', ...args], { check: false, timeoutMs: 60_000 });
    const monitor = await fence('--action=monitor');
    assert.equal(monitor.code, 1);
    assert.match(monitor.stderr, /oob-wrong is no fencing/);
    const off = await fence('--action=off', `--plug=${fullName('h2')}`, '--power-timeout=5');
    assert.equal(off.code, 1, off.stdout);
    assert.match(off.stderr, /h2\.lab\.test may still be on/);
    assert.equal((await lab.exec('h2', ['test', '-e', '/asked'], { check: false })).code, 1);
  });
}
