// A master of three nodes with one KVM instance, for the tests that ask real sockets.

import { test } from 'node:test';
import type { NodeStateName } from '../../../src/cluster/rules/node-state.ts';
import type { PacemakerMembership } from '../../../src/instances/observe.ts';
import type { Qemu } from '../../luxi-cluster/cluster.ts';
import type { InstanceDescription } from '../../luxi-cluster/description.ts';
import type { ClusterOnWorld } from '../../luxi-cluster/on-world.ts';
import type { World } from '../../programs/world.ts';
import { stateOf } from '../cluster/rules/small-snapshot.ts';
import { onMaster } from '../repair/on-master.ts';

const H1 = 'h1.lab.test';
export const [H2, H3] = ['h2.lab.test', 'h3.lab.test'] as const;

export const WEB = { name: 'web.lab.test', template: 'sharedfile', pnode: H3 } as const;

/** The source and the target of a migration that QEMU has finished, and a target that still waits for its guest. */
export const SENT: Qemu = { status: 'postmigrate', migration: 'completed', hasRuntime: true };
export const ARRIVED: Qemu = { status: 'running', migration: 'completed', hasRuntime: false };
export const RECEIVING: Qemu = { status: 'inmigrate', hasRuntime: false };

/** Defines a test. All three nodes are online, and h1 is the master. No tag allows repairs. */
export function withInstance(
  title: string,
  body: (luxid: ClusterOnWorld, world: World) => Promise<void>,
  instance: InstanceDescription = WEB,
): void {
  const nodes = [H1, H2, H3].map((name) => ({ name }));
  test(title, () =>
    onMaster({ hypervisor: 'kvm', nodes, instances: [instance] }, (world, luxid) => body(luxid, world)),
  );
}

/** What Pacemaker says, with fencing. A node that is not named is a member. */
export function membershipOf(given: Readonly<Record<string, NodeStateName>> = {}): PacemakerMembership {
  const states = [H1, H2, H3].map(
    (node) => [node, stateOf(node, `${given[node] ?? 'member'} online`)] as const,
  );
  return { states: new Map(states), needsFencingProof: true };
}

/** Calls `change` whenever this node is asked for its guests, just before it answers. The first call has number 1. */
export function beforeListing(luxid: ClusterOnWorld, node: string, change: (number: number) => void): void {
  const noded = luxid.noded(node);
  const { answer } = noded;
  let calls = 0;
  noded.answer = (name, args) => {
    if (name === 'instance_list') change(++calls);
    return answer?.(name, args);
  };
}

/** Lets one function of a node's noded fail. */
export function refuse(luxid: ClusterOnWorld, node: string, refused: string): void {
  const noded = luxid.noded(node);
  const { answer } = noded;
  noded.answer = (name, args) => (name === refused ? [false, 'no luck'] : answer?.(name, args));
}
