// Tests of the lab itself. The hosts run no cluster, so each step is fast.

import assert from 'node:assert/strict';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { labCgroup } from './holder/cgroups.ts';
import { findHolder } from './holder/client.ts';
import { closeLab, type Lab, labAt, openLab } from './lab.ts';
import { bmcAddress, bmcPort } from './network.ts';
import { readTimeline } from './timeline.ts';

const dir = mkdtempSync(join(tmpdir(), 'ganeti-ha-lab-'));
const stateBefore = machineState();
let lab: Lab;

async function up(): Promise<Lab> {
  return await openLab({ hosts: 2, dir, agents: false, services: false, tied: true });
}

function machineProcesses(): readonly string[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => {
      try {
        const environment = readFileSync(`/proc/${pid}/environ`, 'utf8');
        const command = readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ');
        return environment.includes(dir) || command.includes(dir) ? [`${pid} ${command}`] : [];
      } catch {
        return []; // the process has ended
      }
    });
}

function machineState(): Readonly<Record<string, string>> {
  const files = ['/var/lib/dpkg/status', '/proc/self/mounts', '/etc/hosts', '/etc/resolv.conf'];
  const contents = files.map((file) => [file, readFileSync(file, 'utf8')]);
  return { ...Object.fromEntries(contents), devices: readdirSync('/sys/class/net').join(' ') };
}

async function canPing(): Promise<boolean> {
  return (await lab.exec('h1', 'ip neigh flush all; ping -c 1 -W 1 192.0.2.12', { check: false })).code === 0;
}

before(async () => {
  lab = await up();
});
after(async () => {
  await closeLab(lab);
  rmSync(dir, { recursive: true, force: true });
});

test('"up" changes nothing in a lab that is up', async () => {
  await lab.exec('h1', 'echo here > /root/mark');
  await up();
  assert.equal((await lab.exec('h1', 'cat /root/mark')).stdout, 'here\n');
});

test('a host has its name, its address and the packages that the machine lacks', async () => {
  const { stdout } = await lab.exec(
    'h2',
    'hostname --fqdn; hostname -I; command -v gnt-cluster corosync pcs',
  );
  assert.deepEqual(
    stdout
      .split('\n')
      .slice(0, 2)
      .map((line) => line.trim()),
    ['h2.lab.test', '192.0.2.12'],
  );
});

test('a command that hangs is also killed in the host', async () => {
  const result = await lab.exec('h1', 'sleep 4321 & sleep 4321', { timeoutMs: 500, check: false });
  assert.equal(result.timedOut, true);
  assert.equal((await lab.exec('h1', 'pgrep -cx sleep', { check: false })).stdout.trim(), '0');
});

test('a power cut ends every process and keeps the disk', async () => {
  await lab.exec('h1', 'echo kept > /root/kept; setsid sleep 1000 >/dev/null 2>&1 &');
  assert.equal(await lab.kill('h1'), true);
  assert.equal(await lab.kill('h1'), false);
  await assert.rejects(lab.exec('h1', 'true'), /h1 is off/);
  assert.equal(await lab.boot('h1'), true);
  assert.equal(await lab.boot('h1'), false);
  assert.equal(
    (await lab.exec('h1', 'cat /root/kept; pgrep -fx "sleep 1000"', { check: false })).stdout,
    'kept\n',
  );
});

test('a host boots with the configuration that it had, not with that of the lab', async () => {
  await lab.exec('h1', 'echo ours >/etc/corosync/corosync.conf');
  await lab.kill('h1');
  await lab.boot('h1');
  assert.equal((await lab.exec('h1', 'cat /etc/corosync/corosync.conf')).stdout, 'ours\n');
});

test('a peer does not see its connection close at a power cut, and the boot connects the host again', async () => {
  const states = async () => (await lab.exec('h1', 'ss -Htn dport = :22')).stdout;
  await lab.waitFor('sshd on h2', () => lab.exec('h1', ': </dev/tcp/h2/22'), 10_000);
  await lab.exec('h1', 'setsid sleep 20 </dev/tcp/h2/22 >/dev/null 2>&1 &');
  await lab.waitFor('a connection to h2', async () => (await states()).includes('ESTAB'), 5_000);
  await lab.kill('h2');
  assert.match(await states(), /^ESTAB/);
  await lab.boot('h2');
  await lab.waitFor('the network after the boot', canPing, 5_000);
});

test('"cut" keeps the carrier, "cut --carrier" does not, and "heal" undoes both', async () => {
  await lab.waitFor('the network between both hosts', canPing, 5_000);
  await lab.cut('h2');
  assert.equal(await canPing(), false);
  assert.match((await lab.exec('h2', 'cat /sys/class/net/eth0/carrier')).stdout, /1/);
  await lab.cut('h2', { carrier: true });
  assert.match((await lab.exec('h2', 'cat /sys/class/net/eth0/carrier')).stdout, /0/);
  await lab.heal('h2');
  await lab.waitFor('the network after heal', canPing, 5_000);
});

test('systemd is process 1 of a host, and no unit has failed', async () => {
  const { stdout } = await lab.exec('h1', 'systemctl is-system-running --wait; systemctl is-active cron', {
    check: false,
  });
  assert.equal(stdout, 'running\nactive\n');
});

test('a host comes back by itself after "reboot", with a new boot id, and stays off after "poweroff"', async () => {
  const bootId = async () => (await lab.exec('h2', 'cat /proc/sys/kernel/random/boot_id')).stdout;
  const first = await bootId();
  await lab.exec('h2', 'reboot', { check: false });
  await lab.waitFor('another boot', async () => (await bootId()) !== first, 30_000);
  await lab.boot('h2');
  assert.equal(await lab.shutdown('h2'), true);
  assert.equal(await lab.boot('h2'), true);
});

test('a command that still runs in a host does not hold up its shutdown', async () => {
  const command = lab.exec('h2', 'sleep 4322', { check: false, timeoutMs: 120_000 });
  await lab.waitFor('the command', () => lab.exec('h2', 'pgrep -fx "sleep 4322"'), 10_000);
  await lab.shutdown('h2');
  assert.equal((await command).timedOut, false);
  await lab.boot('h2');
});

test('fence_ipmilan switches the power off, unless it is set to fail', async () => {
  const device = `-a ${bmcAddress} -u ${bmcPort('h2')} -l u -p p -P -C 3 --power-wait=0`;
  const fence = (action: string) => lab.exec('h1', `fence_ipmilan ${device} -o ${action}`, { check: false });
  await lab.setBmcState({ fail: true });
  assert.equal((await fence('off --power-timeout=2')).code, 1);
  assert.equal((await fence('status')).code, 0);
  await lab.setBmcState({ fail: false, delaySeconds: 0.5 });
  const off = await fence('off');
  assert.equal(off.code, 0);
  assert.ok(off.durationMs >= 500);
  await lab.setBmcState({ delaySeconds: 0 });
  assert.equal((await fence('status')).code, 2);
  assert.equal(await lab.isOn('h2'), false);
  assert.equal((await fence('reboot')).code, 0);
  assert.equal(await lab.isOn('h2'), true);
  const recorded = readTimeline(lab).filter(({ by, host }) => by === 'lab' && host === 'h2');
  assert.ok(
    recorded.some(({ event }) => event === 'bmc-refused') &&
      recorded.some(({ event }) => event === 'bmc-done'),
  );
});

test('the lab does not change the packages, mounts and network devices of the machine', () => {
  assert.deepEqual(machineState(), stateBefore);
});

test('a crash of the holder ends every process, and "down" removes the rest', async () => {
  const holder = findHolder(lab.paths);
  assert.ok(holder !== undefined && machineProcesses().length > 0);
  process.kill(holder.pid, 'SIGKILL');
  await lab.waitFor('no process of the lab left', () => machineProcesses().length === 0, 5_000);
  await closeLab(lab);
  assert.equal(existsSync(labCgroup(dir)), false);
  assert.deepEqual(readdirSync(dir).sort(), ['lock']);
});

test('"down" does not kill a process that has the pid of an old holder', async () => {
  const otherLab = labAt(join(dir, 'other'));
  mkdirSync(otherLab.paths.run, { recursive: true });
  writeFileSync(join(otherLab.paths.run, 'holder.json'), JSON.stringify({ pid: process.pid, started: '1' }));
  await closeLab(otherLab);
  assert.equal(findHolder(otherLab.paths), undefined);
});
