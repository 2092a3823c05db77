// Runs the built gnt-ha repair on the master of a simulated cluster.

import { makePackage } from '../../packaging/deb/package.ts';
import { CIB_FILE } from '../../src/pacemaker/cib.ts';
import type { AgentRun } from '../programs/agent-run.ts';
import { rememberMembers } from '../programs/repair-world.ts';
import { makeWorld, type World } from '../programs/world.ts';
import { NODES } from './harep-cluster.ts';

/** Call it in `before`. The tests then run the built binary, because users run that one in place of harep. */
export async function useBinary(): Promise<void> {
  await makePackage();
  process.env.GANETI_HA_TEST_BINARY = '1';
}

/**
 * Returns the machine of the master. Pacemaker has fenced all nodes that are marked offline, except those in `alive`.
 */
export async function masterOf(nodes = NODES, alive: readonly string[] = []): Promise<World> {
  const world = await makeWorld({ size: nodes.length, candidates: [1] });
  const offline = nodes.filter((node) => node.offline === true).map(({ name }) => name);
  const dead = offline.filter((name) => !alive.includes(name));
  const short = (name: string): string => name.split('.')[0] ?? name;
  rememberMembers(world);
  world.pacemaker({
    nodes: dead.map((name) => ({ name: short(name), online: false })),
    fencings: dead.map((name) => ({ target: short(name) })),
    masterOn: 'h1',
  });
  world.put('/var/lib/ganeti/ssconf_offline_nodes', offline.map((name) => `${name}\n`).join(''));
  // Without our agent in it, the repairs do not ask Pacemaker.
  const agent = '<primitive id="ganeti-master" class="ocf" provider="ganeti" type="ganeti-master"/>';
  world.put(CIB_FILE, `<cib><configuration><nodes/><resources>${agent}</resources></configuration></cib>`);
  return world;
}

/** harep exits with 0 after each complete round, also if a repair has failed. Ours is complete if it prints. */
export async function ourHarep(world: World): Promise<AgentRun> {
  const run = await world.gntHa('repair');
  return run.code === 1 && run.stdout !== '' ? { ...run, code: 0 } : run;
}
