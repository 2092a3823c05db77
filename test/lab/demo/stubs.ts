// The demo without root: the compiled agents, with stub programs and recorded answers.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentRun } from '../../programs/agent-run.ts';
import type { LuxidServer } from '../../programs/luxid-server.ts';
import { makeWorld, type World } from '../../programs/world.ts';

type Print = (line: string) => void;

const CAPTURES = join(import.meta.dirname, '..', '..', 'fixtures', 'crm_mon');
const FENCED = { notify_type: 'post', notify_operation: 'stop', notify_key_operation: 'stonith' } as const;

/**
 * Runs the demo without root. The compiled agents run with stub programs and recorded answers of Pacemaker.
 * Throws if an agent does not do what is expected.
 */
export async function runStubDemo(print: Print): Promise<void> {
  process.env.GANETI_HA_TEST_BINARY = '1';
  await inWorld({ me: 1, master: 1 }, (world) => plainNodeDies(world, print));
  await inWorld({ me: 2, master: 1 }, (world) => masterDies(world, print));
  print('skipped: real Pacemaker, Corosync and Ganeti, and so the times of a failover');
}

async function inWorld(
  options: { me: number; master: number },
  steps: (world: World) => Promise<void>,
): Promise<void> {
  const world = await makeWorld({ size: 3, ...options });
  try {
    for (const node of world.nodes) await world.confd(node);
    await steps(world);
  } finally {
    await world.close();
  }
}

async function plainNodeDies(world: World, print: Print): Promise<void> {
  print("h1 is Ganeti's master; Pacemaker starts ganeti-node and finds ganeti-master running");
  const luxid = await world.luxid();
  replayCapture(world, 'healthy');
  expectExitCode(await world.run('ganeti-node', 'start'), 0, print);
  expectExitCode(await world.run('ganeti-master', 'monitor', { meta: { interval: '0' } }), 0, print);

  print('h3 dies; its fencing is under way, and nothing is done without proof');
  replayCapture(world, 'fencing-pending');
  expectExitCode(await world.run('ganeti-node', 'monitor'), 0, print);

  print('the fencing fails and is tried again; still nothing is done, and the reason is shown');
  replayCapture(world, 'fencing-failed');
  expectExitCode(await world.run('ganeti-node', 'monitor'), 190, print);

  print('h3 is fenced; Pacemaker notifies the clone');
  replayCapture(world, 'fenced');
  expectExitCode(
    await world.run('ganeti-node', 'notify', { meta: { ...FENCED, notify_stop_uname: 'h3' } }),
    0,
    print,
  );
  printJobs(luxid, 'h3.lab.test', print);
}

async function masterDies(world: World, print: Print): Promise<void> {
  print('now seen from h2: h1, the master, dies and is fenced; Pacemaker starts ganeti-master here');
  expectExitCode(await world.run('ganeti-node', 'start'), 0, print);
  const luxid = await world.luxid();

  world.pacemaker({ nodes: [{ name: 'h1', online: false }], fencings: [{ target: 'h1' }] });
  expectExitCode(
    await world.run('ganeti-master', 'start', { meta: { timeout: '300000', interval: '0' } }),
    0,
    print,
  );

  print(`ssconf_master_node is ${world.read('/var/lib/ganeti/ssconf_master_node')?.trim()} now`);
  printJobs(luxid, 'h1.lab.test', print);
}

/** Makes crm_mon print a recorded output, and changes the membership to match. */
function replayCapture(
  world: World,
  capture: 'healthy' | 'fencing-pending' | 'fencing-failed' | 'fenced',
): void {
  world.pacemaker(capture === 'healthy' ? {} : { nodes: [{ name: 'h3', online: false }] });
  world.put('/answers/crm_mon', readFileSync(join(CAPTURES, `${capture}.xml`)));
}

function expectExitCode(run: AgentRun, code: number, print: Print): void {
  print(`  exit ${run.code}${run.reason === '' ? '' : `: ${run.reason}`}`);
  if (run.code !== code) throw new Error(`exit ${run.code} where ${code} was right: ${run.stderr}`);
}

function printJobs(luxid: LuxidServer, victim: string, print: Print): void {
  const named = luxid.jobs.flatMap(({ ops }) => ops.filter(({ node_name }) => node_name === victim));
  if (named.length !== 1) throw new Error(`luxid got ${named.length} jobs for ${victim}, one was right`);
  print(`luxid got ${String(named[0]?.OP_ID)} offline=${String(named[0]?.offline)} for ${victim}`);
}
