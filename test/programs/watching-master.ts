// A master on which ganeti-node runs, and the steps that the tests of its passes share.

import assert from 'node:assert/strict';
import type { AgentRun } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import type { LuxidServer } from './luxid-server.ts';
import { formatCib, type MonNode } from './pacemaker-xml.ts';
import type { RunOptions, World, WorldOptions } from './world.ts';

/**
 * Starts `ganeti-node` on the master of a healthy cluster. The nodes in `unresponsive` have no ConfD, as if they were
 * already dead.
 */
export async function watchingMaster(
  world: World,
  unresponsive: readonly string[] = [],
): Promise<LuxidServer> {
  for (const node of world.nodes) if (!unresponsive.includes(node)) await world.confd(node);
  world.put('/run/ganeti-ha/master.started', '1\n');
  const luxid = await world.luxid();
  assert.equal((await world.run('ganeti-node', 'start')).code, 0);
  return luxid;
}

/** Defines a test on such a master. */
export function onMaster(
  title: string,
  options: WorldOptions,
  body: (world: World, luxid: LuxidServer) => Promise<void>,
): void {
  inWorld(title, options, async (world) => body(world, await watchingMaster(world)));
}

/** Runs the monitor of `ganeti-node`, which starts a pass if something has changed. */
export function monitor(world: World, options?: RunOptions): Promise<AgentRun> {
  return world.run('ganeti-node', 'monitor', options);
}

/** Fences h3, and runs the pass that submits its offline job. The job stays in the queue. */
export async function submitOfflineJob(world: World, luxid: LuxidServer): Promise<void> {
  fence(world, 'h3');
  await monitor(world);
  assert.deepEqual(offlined(luxid), ['h3.lab.test']);
}

export function gone(...names: readonly string[]): readonly MonNode[] {
  return names.map((name) => ({ name, online: false }));
}

export function fence(world: World, ...names: readonly string[]): void {
  world.pacemaker({ nodes: gone(...names), fencings: names.map((target) => ({ target })) });
}

/** Returns the nodes of all offline jobs, in order. */
export function offlined(luxid: LuxidServer): readonly unknown[] {
  return luxid.jobs.flatMap(({ ops }) =>
    ops.filter(({ OP_ID }) => OP_ID === 'OP_NODE_SET_PARAMS').map(({ node_name }) => node_name),
  );
}

export const EVENTS = '/var/lib/ganeti-ha/events.jsonl';

export function eventLog(world: World): string {
  return world.read(EVENTS) ?? '';
}

/** Moves all timestamps in one of our files `ms` into the past. */
export function agePast(world: World, ms: number, path = EVENTS): void {
  const text = world.read(path) ?? assert.fail(`${path} is missing`);
  const aged = text.replace(/(?<="(?:at|h\d\.lab\.test)":)\d+/g, (stamp) => String(Number(stamp) - ms));
  world.put(path, aged);
}

/** Sets our cluster properties in Pacemaker, by name. They contain pauses and lifted limits. */
export function setOverrides(world: World, properties: Readonly<Record<string, string>>): void {
  const pairs = Object.entries(properties).map(
    ([name, value]) => `<nvpair id="ganeti-ha-${name}" name="${name}" value="${value}"/>`,
  );
  const set = `<cluster_property_set id="ganeti-ha-orders">${pairs.join('')}</cluster_property_set>`;
  world.put('/answers/cibadmin', `<crm_config>${set}</crm_config>`);
  // Pacemaker changes this file, too. The agents notice the change there.
  world.put('/var/lib/pacemaker/cib/cib.xml', formatCib(set));
}

/** Returns the value of an override that ends at `untilMs`. It was set one hour before that. */
export function endingAt(untilMs: number, reason = ''): string {
  const iso = (ms: number): string => new Date(ms).toISOString();
  return `${iso(untilMs)} ${iso(untilMs - 3_600_000)} root@h2 ${reason}`.trim();
}

/** Meta attributes of a post-stop notification, as Pacemaker sends them. An empty list is sent as one blank. */
export function postStop(stopped: string, key: string | null = 'stonith'): Record<string, string> {
  return {
    notify_type: 'post',
    notify_operation: 'stop',
    notify_key_type: 'confirmed-post',
    ...(key === null ? {} : { notify_key_operation: key }),
    notify_stop_uname: stopped,
    notify_stop_resource: stopped.trim() === '' ? ' ' : 'ganeti-node:2',
    notify_start_uname: ' ',
    notify_start_resource: ' ',
    notify_active_uname: 'h1 h2 h3',
    notify_active_resource: 'ganeti-node:0 ganeti-node:1 ganeti-node:2',
    notify_all_uname: 'h1 h2 h3',
  };
}
