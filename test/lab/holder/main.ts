// The holder is pid 1 of the lab's pid, mount and network namespaces. The switch, the BMCs and all hosts run
// in them.

// When the holder ends, the kernel also ends all processes, mounts and network devices.
// For virtual machines it is an ordinary process that runs the BMCs.

import { rmSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { isVagrant } from '../backend.ts';
import { labPaths } from '../paths.ts';
import { Bmc } from './bmc.ts';
import { GuestReports } from './guest-reports.ts';
import { Machines } from './machines.ts';
import type { HolderAnswer, HolderRequest } from './messages.ts';
import { Namespaces } from './namespaces.ts';

const [, , dir, cgroup = ''] = process.argv;
if (dir === undefined) throw new Error('usage: holder/main.ts LAB_DIR [CGROUP]');

const paths = labPaths(dir);
const power = isVagrant ? new Machines(paths) : new Namespaces(paths, cgroup);
const bmc = new Bmc(power);
const guestReports = power.config().realGuests ? new GuestReports(paths) : undefined;

/** Carries out a request, and returns whether it changed anything. */
async function perform(request: HolderRequest): Promise<boolean> {
  switch (request.op) {
    case 'status':
      return false;
    case 'boot':
      return await power.boot(request.host);
    case 'kill':
      power.killed.add(request.host);
      return await power.kill(request.host);
    case 'cut':
      return await power.changeLink(request.host, request.carrier ? 'no-carrier' : 'cut');
    case 'heal':
      return await power.changeLink(request.host, 'up');
    case 'freeze':
    case 'thaw':
      if (!power.isOn(request.host)) throw new Error(`${request.host} is off`);
      await power.setFrozen(request.host, request.op === 'freeze');
      return true;
    case 'shut-down-guest':
      guestReports?.askToShutDown(request.guest);
      return true;
    case 'bmc': {
      const { op: _, ...settings } = request;
      return bmc.change({ ...bmc.state, ...settings });
    }
  }
}

async function answer(line: string): Promise<HolderAnswer> {
  try {
    const hasChanged = await perform(JSON.parse(line) as HolderRequest);
    return { ok: true, changed: hasChanged, status: { hosts: power.hosts(), bmc: bmc.state } };
  } catch (error) {
    return { ok: false, error: error instanceof Error ? error.message : String(error) };
  }
}

function serve(socket: Socket): void {
  socket.on('error', () => undefined);
  createInterface({ input: socket }).once('line', (line) => {
    answer(line).then(
      (reply) => socket.end(`${JSON.stringify(reply)}\n`),
      () => socket.destroy(),
    );
  });
}

// The path of a unix socket may have 107 bytes. Relative names always fit.
process.chdir(paths.run);
rmSync('control.sock', { force: true });

await power.prepare();
await bmc.start(paths.bmc);
await guestReports?.start();
createServer(serve).listen('control.sock');
