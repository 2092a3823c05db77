// The stop of ganeti-master, with real processes and files.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { copyFileSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { describe } from 'node:test';
import { assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import type { Preparation } from './monitor-states.ts';
import { eventLog } from './watching-master.ts';
import type { RunOptions, World } from './world.ts';

const STOP = { meta: { timeout: '60000' } };
const DAEMONS = ['ganeti-wconfd', 'ganeti-luxid', 'ganeti-rapi'] as const;

/**
 * Starts a process with this name and returns its id. The simulated /proc contains only the processes of this test,
 * because other tests run daemons with the same names at the same time.
 */
async function startProcess(world: World, name: string, ...args: readonly string[]): Promise<number> {
  mkdirSync(`${world.root}/bin`, { recursive: true });
  mkdirSync(`${world.root}/proc`, { recursive: true });
  const file = `${world.root}/bin/${name}`;
  copyFileSync('/bin/sleep', file);
  const child = spawn(file, ['300', ...args], { detached: true, stdio: 'ignore' });
  await new Promise((resolve) => child.once('spawn', resolve));
  world.atEnd(() => child.kill('SIGKILL'));
  const pid = child.pid ?? 0;
  symlinkSync(`/proc/${pid}`, `${world.root}/proc/${pid}`);
  return pid;
}

/** Starts noded and the master daemons as processes with their names. Returns the ids of `DAEMONS`. */
async function startDaemons(world: World): Promise<readonly number[]> {
  // This machine does not have this address, so there is no master IP to remove.
  world.put('/var/lib/ganeti/ssconf_master_ip', '192.0.2.7\n');
  world.put('/run/ganeti-ha/master.started', '1\n');
  const pids: number[] = [];
  for (const name of DAEMONS) {
    const pid = await startProcess(world, name);
    world.put(`/var/run/ganeti/${name}.pid`, `${pid}\n`);
    pids.push(pid);
  }
  // A new master stops leftover master daemons through noded. If noded is dead, the stop has to end them.
  const noded = await startProcess(world, 'ganeti-noded');
  world.put('/var/run/ganeti/ganeti-noded.pid', `${noded}\n`);
  symlinkSync('/proc/uptime', `${world.root}/proc/uptime`);
  return pids;
}

function proc(world: World, pid: number, file: string): string {
  mkdirSync(`${world.root}/proc/${pid}`, { recursive: true });
  return `${world.root}/proc/${pid}/${file}`;
}

function living(pids: readonly number[]): readonly number[] {
  return pids.filter((pid) => {
    try {
      return !/\) Z/.test(readFileSync(`/proc/${pid}/stat`, 'utf8'));
    } catch {
      return false;
    }
  });
}

describe('stop of ganeti-master', { concurrency: 3 }, () => {
  const noQuorum: Preparation = (world) => world.pacemaker({ quorum: false });
  const CASES: readonly ['leaves' | 'stops', string, Preparation, RunOptions?][] = [
    ['leaves', 'with quorum', () => {}],
    ['stops', 'without quorum', noQuorum],
    ['stops', 'even if its own name is unknown', noQuorum, { meta: { ...STOP.meta, on_node: 'other' } }],
    ['stops', 'if crm_node fails', (world) => world.behave('crm_node', 'exits-1')],
    ['stops', 'if crm_node hangs', (world) => world.behave('crm_node', 'hangs')],
    ['stops', 'if noded is down', (world) => world.remove('/var/run/ganeti/ganeti-noded.pid')],
  ];
  for (const [effect, occasion, prepare, options] of CASES) {
    inWorld(`${effect} the master daemons ${occasion}`, {}, async (world) => {
      const pids = await startDaemons(world);
      prepare(world);
      assertExit(await world.run('ganeti-master', 'stop', { ...STOP, ...options }), 0, /^$/);
      assert.deepEqual(living(pids), effect === 'stops' ? [] : pids);
      const probe = await world.run('ganeti-master', 'monitor');
      assertExit(probe, 7);
    });
  }

  inWorld('stops suspended master daemons within seconds without quorum', {}, async (world) => {
    const pids = await startDaemons(world);
    for (const pid of pids) process.kill(pid, 'SIGSTOP');
    world.pacemaker({ quorum: false });
    const run = await world.run('ganeti-master', 'stop', STOP);
    assertExit(run, 0);
    assert.deepEqual(living(pids), []);
    assert.ok(run.ms < 15_000, `${run.ms} ms`);
  });

  inWorld('succeeds even if a master daemon survives SIGKILL, and logs it', {}, async (world) => {
    const pids = await startDaemons(world);
    const [, luxid = 0] = pids;
    // A process that hangs in the kernel (state D) does not end on SIGKILL.
    rmSync(`${world.root}/proc/${luxid}`);
    writeFileSync(proc(world, luxid, 'comm'), 'ganeti-luxid\n');
    writeFileSync(proc(world, luxid, 'stat'), `${luxid} (ganeti-luxid) D 1${' 0'.repeat(40)}\n`);
    world.pacemaker({ quorum: false });
    const run = await world.run('ganeti-master', 'stop', { meta: { timeout: '12000' } });
    assertExit(run, 0, /^$/);
    assert.match(
      run.stderr,
      new RegExp(
        `GNH117 master daemons not all stopped: ganeti-luxid \\(pid ${luxid}\\) still runs after SIGKILL`,
      ),
    );
    assert.deepEqual(living(pids), [], 'the others were ended');
  });

  inWorld('stops the master daemons if ssconf names another master', { master: 2 }, async (world) => {
    const pids = await startDaemons(world);
    world.remove('/run/ganeti-ha/master.started');
    assertExit(await world.run('ganeti-master', 'stop', STOP), 0, /^$/);
    assert.deepEqual(living(pids), []);
  });

  for (const [title, daemon, hasQuorum] of [
    ['stops a luxid that is still voting, with quorum', 'ganeti-luxid', true],
    ['stops a wconfd that is still voting, with quorum', 'ganeti-wconfd', true],
    ['stops a luxid that is still voting, without quorum', 'ganeti-luxid', false],
  ] as const) {
    inWorld(title, {}, async (world) => {
      world.put('/run/ganeti-ha/master.started', '1\n');
      world.put('/var/lib/ganeti/ssconf_master_ip', '192.0.2.7\n');
      const voting = await startProcess(world, daemon);
      const bystander = await startProcess(world, 'ganeti-noded');
      world.pacemaker({ quorum: hasQuorum });
      assertExit(await world.run('ganeti-master', 'stop', STOP), 0, /^$/);
      assert.deepEqual(living([voting, bystander]), [bystander]);
      const isReported = eventLog(world).includes(`stopped ${daemon}, which was still starting`);
      assert.equal(isReported, hasQuorum);
    });
  }

  inWorld('stops each master daemon that the init script still starts', {}, async (world) => {
    world.put('/run/ganeti-ha/master.started', '1\n');
    const script = await startProcess(world, 'ganeti');
    // For a script, the kernel shows the interpreter and its arguments.
    rmSync(`${world.root}/proc/${script}`);
    symlinkSync(`/proc/${script}/comm`, proc(world, script, 'comm'));
    symlinkSync(`/proc/${script}/status`, proc(world, script, 'status'));
    writeFileSync(proc(world, script, 'cmdline'), '/bin/sh\0/etc/init.d/ganeti\0start\0');
    const wconfd = await startProcess(world, 'ganeti-wconfd');
    const stopping = world.run('ganeti-master', 'stop', STOP);
    while (living([wconfd]).length > 0) await new Promise((resolve) => setTimeout(resolve, 20));
    const luxid = await startProcess(world, 'ganeti-luxid');
    while (living([luxid]).length > 0) await new Promise((resolve) => setTimeout(resolve, 20));
    assert.deepEqual(living([script]), [script], 'the script itself is skipped');
    process.kill(script, 'SIGKILL');
    rmSync(`${world.root}/proc/${script}`, { recursive: true });
    assertExit(await stopping, 0, /^$/);
    assert.deepEqual(living([script, wconfd, luxid]), []);
  });

  inWorld('does not stop another process that now has the pid of a master daemon', {}, async (world) => {
    await startDaemons(world);
    const bystander = await startProcess(world, 'sleep');
    world.put('/var/run/ganeti/ganeti-luxid.pid', `${bystander}\n`);
    world.pacemaker({ quorum: false });
    assertExit(await world.run('ganeti-master', 'stop', STOP), 0);
    assert.deepEqual(living([bystander]), [bystander]);
  });
});
