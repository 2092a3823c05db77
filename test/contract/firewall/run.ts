// Runs in an overlay with its own network, and tests the nftables rules on a real kernel.

import { spawn, spawnSync } from 'node:child_process';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { buildFencedNodesRuleset } from '../../../src/nodes/firewall.ts';

/** The result of a connection attempt, and the addresses that are still blocked after it. */
export interface Observation {
  readonly connect: string;
  readonly blocked: readonly string[];
}

const NODE = '10.9.9.2';
/** No host has this address. The kernel sends three ARP requests, one per second, before it gives up. */
const MASTER_IP = '10.9.9.100';

function run(program: string, args: readonly string[], input?: string): string {
  const done = spawnSync(program, args, { encoding: 'utf8', input });
  if (done.status !== 0) throw new Error(`${program} ${args.join(' ')}: ${done.stderr}`);
  return done.stdout;
}

function block(): void {
  run(
    'nft',
    ['-f', '-'],
    buildFencedNodesRuleset([{ addresses: [NODE, '2001:db8::2'], sshPort: 22, masterIp: MASTER_IP }]),
  );
}

async function tryConnect(port: number, host = NODE): Promise<string> {
  const socket = connect({ host, port });
  const ended = new Promise<string>((resolve) => {
    socket.once('connect', () => resolve('connected'));
    socket.once('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? 'error'));
  });
  const answer = await Promise.race([ended, sleep(700, 'no answer')]);
  socket.destroy();
  return answer;
}

async function observePort(port: number): Promise<Observation> {
  const answer = await tryConnect(port);
  const set = run('nft', ['list', 'set', 'inet', 'ganeti_ha', 'ip_down']);
  return { connect: answer, blocked: set.includes(NODE) ? [NODE] : [] };
}

// A network namespace behind a virtual cable stands for the node. While its link is down, the node is dead.
const holder = spawn('unshare', ['--net', 'sleep', '60'], { stdio: 'ignore' });
await sleep(300);
const node = ['-t', String(holder.pid), '-n'];
run('ip', ['link', 'add', 'v0', 'type', 'veth', 'peer', 'name', 'v1', 'netns', String(holder.pid)]);
for (const args of [
  ['address', 'add', '10.9.9.1/24', 'dev', 'v0'],
  ['link', 'set', 'v0', 'up'],
  ['neigh', 'replace', NODE, 'lladdr', '02:00:00:00:00:02', 'dev', 'v0', 'nud', 'permanent'],
]) {
  run('ip', args);
}
const seen: Record<string, Observation> = {};
seen.unblocked = { connect: await tryConnect(1811), blocked: [] };
seen.masterIpUnblocked = { connect: await tryConnect(1811, MASTER_IP), blocked: [] };
block();
seen.masterIp = { connect: await tryConnect(1811, MASTER_IP), blocked: [] };
run('ip', ['address', 'add', `${MASTER_IP}/32`, 'dev', 'v0']);
seen.masterIpHere = { connect: await tryConnect(1811, MASTER_IP), blocked: [] };
seen.ssh = await observePort(22);
seen.noded = await observePort(1811);
seen.otherPort = await observePort(8080);
await sleep(3_000);
seen.afterThreeSeconds = await observePort(1811);
await sleep(5_600);
seen.unused = await observePort(8080);
block();
run('nsenter', [...node, 'ip', 'address', 'add', `${NODE}/24`, 'dev', 'v1']);
run('nsenter', [...node, 'ip', 'link', 'set', 'v1', 'up']);
run('ip', ['neigh', 'del', NODE, 'dev', 'v0']);
seen.unresponsiveAgain = await observePort(1811);
run('nsenter', [...node, 'ping', '-c', '1', '-W', '2', '10.9.9.1']);
seen.alive = await observePort(8080);
holder.kill();
console.log(JSON.stringify(seen));
