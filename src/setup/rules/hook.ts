// Decides which node changes the Ganeti pre-hook rejects, and what the post-hook advises the administrator.

import type { CommandOutcome } from '../../env/env.ts';
import { DOCS_DIR } from '../../env/paths.ts';
import { FORCED_JOB_REASON } from '../../ganeti/job-preconditions.ts';
import type { GanetiNode } from '../../ganeti/queries.ts';
import { EXIT_COMMAND_NOT_FOUND } from '../../ganeti/ssh.ts';
import type { PacemakerNode } from '../../pacemaker/crm-mon.ts';
import { advise, formatRemedy, type Remedy } from '../../problems/remedy.ts';

/** What a job does to a node. After `demote`, the node is no longer a master candidate. */
export type NodeChange = 'offline' | 'demote' | 'remove';

/**
 * Reads from a hook's environment variables whether the job removes a node, marks it offline or demotes it.
 * Returns undefined for any other job.
 */
export function readNodeChange(vars: Readonly<Record<string, string | undefined>>): NodeChange | undefined {
  if (vars.GANETI_HOOKS_PATH === 'node-remove') return 'remove';
  if (vars.GANETI_OFFLINE === 'True') return 'offline';

  const isDemoted = [vars.GANETI_MASTER_CANDIDATE, vars.GANETI_MASTER_CAPABLE].includes('False');
  return isDemoted || vars.GANETI_DRAINED === 'True' ? 'demote' : undefined;
}

const FORCE = advise(`To do it anyway, add: --reason=${FORCED_JOB_REASON}`);

/**
 * Formats the message that rejects a job. It is one line, because Ganeti escapes line breaks in hook output.
 */
function formatRefusal(because: string, remedy: Remedy): string {
  return `Not done: ${because}. ${formatRemedy([...remedy, ...FORCE])}`;
}

interface HookFacts {
  readonly nodes: readonly Pick<GanetiNode, 'name' | 'role' | 'masterCapable'>[];
  /**
   * The Ganeti names of the nodes that are up in Pacemaker. If Pacemaker does not answer, the set is empty,
   * and the hook then allows every change.
   */
  readonly members: ReadonlySet<string>;
  /** Ganeti's candidate pool size, which includes the master. */
  readonly poolSize: number;
}

/**
 * Returns the message that rejects a node change, or undefined if the change is allowed. A change is rejected
 * if no other node could take over as master afterwards, or if it marks a running node offline.
 */
export function findReasonToRejectNodeChange(
  node: string,
  change: NodeChange,
  facts: HookFacts,
): string | undefined {
  const role = facts.nodes.find(({ name }) => name === node)?.role;
  if (!facts.members.has(node) || role === 'offline') return undefined;

  if (role === 'candidate' && !hasSuccessorWithout(node, facts)) {
    return formatRefusal(
      `only ${node} could take the master role`,
      advise('First make another candidate', 'gnt-node modify -C yes NODE'),
    );
  }

  if (change === 'offline') {
    return formatRefusal(
      `${node} is up. If it is offline, a failover starts its instances a second time`,
      advise('To switch it off', `gnt-ha maintenance ${node}`),
    );
  }

  return undefined;
}

/** Whether another member could take the master role once this node is no longer a candidate. */
function hasSuccessorWithout(node: string, { nodes, members, poolSize }: HookFacts): boolean {
  const others = nodes.filter(({ name }) => name !== node);

  // Ganeti promotes a regular node only if fewer candidates than the pool size remain. Candidates that are
  // down still occupy a place in the pool.
  const isRefilled = others.filter(({ role }) => role === 'candidate' || role === 'master').length < poolSize;
  return others.some(
    ({ name, role, masterCapable }) =>
      members.has(name) && (role === 'candidate' || (role === 'regular' && masterCapable && isRefilled)),
  );
}

/** The facts that decide whether a removed node can leave Pacemaker unattended. */
interface RemovalFacts {
  /**
   * Whether the removal would leave only two votes in a cluster with watchdog fencing, so that the failure of
   * one node would reset the other.
   */
  readonly isNeededForWatchdog: boolean;
  readonly mayLeave: boolean;
}

/**
 * Returns why `gnt-node remove` must be rejected, or undefined if it is allowed.
 *
 * A removed node must stop its own Pacemaker, because the master loses ssh access to it. The job is rejected
 * if that stop would be unsafe.
 */
export function findReasonToRejectNodeRemoval(node: string, facts: RemovalFacts): string | undefined {
  if (facts.isNeededForWatchdog) {
    return formatRefusal(
      'the watchdog needs three votes',
      advise('First add another node, or run', 'gnt-ha setup --set corosync.qdevice=HOST'),
    );
  }
  if (facts.mayLeave) return undefined;

  const because = `Pacemaker on ${node} stops by itself only while all nodes are up and online, without maintenance mode`;
  return formatRefusal(because, [
    ...advise('See', 'gnt-ha status'),
    ...advise('If the quorum allows it, first run there', 'systemctl disable --now pacemaker corosync'),
  ]);
}

/** The facts that decide whether a new node can join Pacemaker unattended. */
interface AdditionFacts {
  /**
   * The `gnt-ha setup` options with which an administrator must still supply the node's fencing addresses.
   */
  readonly missingOptions: readonly string[];
  /** The version of ganeti-ha on the master, such as `0.2.0`. */
  readonly version: string;
  /**
   * The outcome of `gnt-ha --version` on the new node. If the command timed out, the version is not checked.
   */
  readonly answer: CommandOutcome;
}

/**
 * Returns the message that rejects `gnt-node add` if the node could not join the Pacemaker cluster. If the
 * job were allowed, Ganeti would place instances on a node that has no automatic failover.
 */
export function findReasonToRejectNodeAdd(node: string, facts: AdditionFacts): string | undefined {
  const { missingOptions, version, answer } = facts;
  const lacksVersion =
    answer.kind === 'exited' &&
    (answer.code === EXIT_COMMAND_NOT_FOUND ||
      (answer.code === 0 && !answer.stdout.includes(`-ha ${version}\n`)));
  const options = missingOptions.join(' ');

  const steps: string[] = [];
  if (lacksVersion) steps.push(`install the package ganeti-ha ${version} there`);
  if (options !== '') steps.push('apply the configuration with its fence device');
  if (steps.length === 0) return undefined;

  const command = options === '' ? undefined : `gnt-ha setup ${options}`;
  return formatRefusal(`Pacemaker could not watch ${node}`, [
    ...advise(`First ${steps.join(', and ')}`, command),
    ...advise('Then add the node again.'),
  ]);
}

const FOLLOW = 'If another tool made the Pacemaker cluster, use that one. Otherwise run: gnt-ha setup';

/**
 * Returns advice for the administrator if Pacemaker does not yet reflect a `gnt-node add` or `remove`.
 *
 * @param seen The node's entry in Pacemaker, if any. After `gnt-node add --readd`, an old entry may exist
 *   although the node has not joined.
 */
export function adviseOnPacemakerNodeMismatch(
  hook: string,
  node: string,
  seen: Pick<PacemakerNode, 'online'> | undefined,
): string | undefined {
  if (hook === 'node-add' && seen?.online !== true) {
    return `${node} was added, but Pacemaker does not watch it yet. ${FOLLOW}`;
  }
  if (hook === 'node-remove' && seen !== undefined) {
    return `${node} was removed, but Pacemaker still has it. ${FOLLOW}`;
  }
  return undefined;
}

/** Returns a warning if a removed node may not have run the hook that deletes its keys and passwords. */
export function warnOfKeptSecrets(
  hook: string,
  node: string,
  seen: Pick<PacemakerNode, 'online'> | undefined,
): readonly string[] {
  if (hook !== 'node-remove' || seen?.online === true) return [];
  return [
    `If ${node} was offline or unreachable, it still has keys and passwords of the cluster. Wipe it, or see ${DOCS_DIR}/how-to/add-remove-nodes.md`,
  ];
}

interface LeaveFacts {
  readonly maintenanceMode: boolean;
  readonly nodes: readonly Pick<PacemakerNode, 'online' | 'shutdown'>[];
}

/**
 * Whether a node that was removed from Ganeti may stop its Pacemaker. To keep quorum, all nodes must be up,
 * and none may be shutting down.
 *
 * @param inService How many nodes are online in Ganeti, including the removed one.
 */
export function mayRemovedNodeStopPacemaker(
  { nodes, maintenanceMode }: LeaveFacts,
  inService: number,
): boolean {
  const areAllUp = nodes.length === inService && nodes.every(({ online, shutdown }) => online && !shutdown);
  return areAllUp && !maintenanceMode;
}
