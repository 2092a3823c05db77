// Plans how setup disarms a cluster, so that ganeti-ha only observes, and how it arms it.

import { findNode } from '../../cluster/rules/node.ts';
import { type ClusterSnapshot, nodesWithState } from '../../cluster/rules/snapshot.ts';
import { listSome } from '../../env/format.ts';
import { CANDIDATE_ATTRIBUTE } from '../../pacemaker/attributes.ts';
import { configuredConnections, configuredResources } from '../../pacemaker/cib.ts';
import type { XmlElement } from '../../pacemaker/tools.ts';
import { OBSERVE_ONLY } from '../../permissions/rules/observe-only.ts';
import { findOtherAgents, usesFenceDevices } from '../cib.ts';
import { type Entries, findEnder } from './entries.ts';
import type { MembershipStep, SetupFacts } from './facts.ts';
import { reportOfMaster } from './remote.ts';
import { propertyStep } from './services.ts';

/** `isObserving`: before this run. */
export type SetupModeFacts = SetupFacts & { readonly isObserving: boolean };

/**
 * While ganeti-ha only observes, the devices and the watchdog rest. A file without the entry leaves the mode as it is:
 * a configuration tool must not arm a cluster that a person has disarmed. `given`: the options of this run.
 */
export function applyMode(entries: Entries, given: Entries, { nodes, isObserving }: SetupModeFacts): Entries {
  const observeOnly = entries.observeOnly ?? (isObserving && findEnder('observeOnly', given) === undefined);
  if (!observeOnly) return entries;
  const hasWatchdog = nodes.some(({ report }) => report?.sbd.isRunning || report?.watchdogSeconds);
  return { ...entries, observeOnly, fencing: false, watchdog: hasWatchdog ? false : undefined };
}

/** Returns why ganeti-ha cannot only observe in this Pacemaker cluster. `entries`: as the file has them. */
export function findModeObstacle(entries: Entries, present: XmlElement | undefined): string | undefined {
  if (present === undefined) return undefined;
  const agents = findOtherAgents(present);
  if (agents.length > 0)
    return `This needs the agents as setup configures them. First delete these resources: ${listSome(agents)}`;
  const connections = configuredConnections(present).map(({ id }) => id);
  const others = configuredResources(present)
    .filter(
      ({ settings: { attributes } }) => attributes.class !== 'stonith' && attributes.provider !== 'ganeti',
    )
    .flatMap(({ id }) => (connections.includes(id) ? [] : [id]));
  return others.length > 0 && entries.fencing !== false
    ? `This ends the fencing also for ${listSome(others)}. If you want that, add --no-fencing`
    : undefined;
}

/**
 * Returns why the fencing must not be switched on now. Pacemaker would at once cut the power of a node that it has lost,
 * although somebody may be repairing that node. Without a device for it, each later failover would wait for that fencing.
 * `offline`: Ganeti's names. All other nodes are members before the fencing begins.
 */
export function findArmingObstacle(
  offline: readonly string[],
  cluster: Pick<ClusterSnapshot, 'answer' | 'states'>,
): string | undefined {
  if (cluster.answer.kind !== 'ok' || cluster.answer.state.stonithEnabled) return undefined;
  const settled = nodesWithState(cluster, 'member', 'fenced');
  const away = offline.filter((node) => !settled.has(node) && findNode(cluster, node).pacemaker);
  return away.length === 0
    ? undefined
    : `With fencing, Pacemaker may at once cut the power of ${listSome(away)}. First bring each node back, or make sure that it is off, and run: gnt-ha recover ${away.join(' ')}`;
}

export const REMOVE_TAG: MembershipStep = {
  text: `remove the tag ${OBSERVE_ONLY}`,
  program: 'gnt-cluster',
  args: ['remove-tags', OBSERVE_ONLY],
};

interface ModePlan {
  readonly outline: readonly string[];
  /** Before all other steps. */
  readonly first: readonly MembershipStep[];
  /** After all other steps. */
  readonly last: readonly MembershipStep[];
}

const SAME_MODE: ModePlan = { outline: [], first: [], last: [] };

/**
 * The tag comes before the fencing ends, and goes after the fencing has begun. Without both, the master role would move
 * without a proof. So an interrupted setup is safe, too.  `wanted`: after `applyMode`.
 */
export function planMode(facts: SetupModeFacts, wanted: Entries): ModePlan {
  if ((wanted.observeOnly === true) === facts.isObserving) return SAME_MODE;
  if (!facts.isObserving) {
    const args = ['add-tags', OBSERVE_ONLY];
    return {
      outline: [
        'let ganeti-ha only observe: it fences, moves and starts nothing until you run gnt-ha recover',
      ],
      first: [{ text: `add the tag ${OBSERVE_ONLY}`, program: 'gnt-cluster', args }],
      last: [],
    };
  }
  // Devices that an administrator has made are in no part of the plan.
  const fencing = propertyStep('switch fencing on', 'stonith-enabled', '--update', 'true');
  return {
    outline: ['ARM the cluster: from then on ganeti-ha handles a failure without asking'],
    first: [],
    last: [...(wanted.fencing === false ? [] : [fencing]), REMOVE_TAG, ...admitCandidates(facts)],
  };
}

/** This step comes before setup copies any file, so that one node with a read-only disk cannot keep the cluster armed. */
export function planFencingOff(
  facts: SetupFacts,
  wanted: Entries,
  present: XmlElement | undefined,
): readonly MembershipStep[] {
  const isDue = wanted.observeOnly && reportOfMaster(facts)?.isRunning && usesFenceDevices(present);
  return isDue ? [propertyStep('switch fencing off', 'stonith-enabled', '--update', 'false')] : [];
}

/** Their next monitor would do the same, but only after the check. */
function admitCandidates({ nodes, self }: SetupFacts): readonly MembershipStep[] {
  return nodes.flatMap(({ name, isCandidate, report }) => {
    if (!isCandidate || name === self || report === undefined) return [];
    const args = ['--name', CANDIDATE_ATTRIBUTE, '--update', 'true', '--node', report.hostname];
    return [{ text: `let ${name} become the master if the master fails`, program: 'attrd_updater', args }];
  });
}
