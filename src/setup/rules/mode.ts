// Plans how setup disarms a cluster, so that ganeti-ha only observes, and how it arms it.

import { findNode } from '../../cluster/rules/node.ts';
import { type ClusterSnapshot, nodesWithState } from '../../cluster/rules/snapshot.ts';
import { listSome } from '../../env/format.ts';
import { CANDIDATE_ATTRIBUTE } from '../../pacemaker/attributes.ts';
import { configuredConnections, configuredResources } from '../../pacemaker/cib.ts';
import type { XmlElement } from '../../pacemaker/tools.ts';
import { isObserveOnly, OBSERVE_ONLY } from '../../permissions/rules/observe-only.ts';
import { findOtherAgents, hasFenceDevices, isFencingEnabled, usesFenceDevices } from '../cib.ts';
import type { Entries } from './entries.ts';
import type { SetupFacts, SetupStep } from './facts.ts';
import { reportOfMaster } from './remote.ts';
import { propertyStep } from './services.ts';

/** A file without `mode` leaves the mode as it is. */
export function wantsArmed({ mode }: Pick<Entries, 'mode'>, { tags }: SetupFacts): boolean {
  return mode === undefined ? !isObserveOnly(tags) : mode === 'armed';
}

/** Returns why this Pacemaker cluster cannot be put into observe mode. */
export function findModeObstacle(present: XmlElement | undefined): string | undefined {
  const agents = findOtherAgents(present);
  if (agents.length > 0) {
    return `Observe mode needs the agents as setup configures them. First delete these resources: ${listSome(agents)}`;
  }
  const connections = configuredConnections(present).map(({ id }) => id);
  const others = configuredResources(present)
    .filter(
      ({ settings: { attributes } }) => attributes.class !== 'stonith' && attributes.provider !== 'ganeti',
    )
    .flatMap(({ id }) => (connections.includes(id) ? [] : [id]));
  return others.length > 0 && isFencingEnabled(present)
    ? `Observe mode would disable fencing also for ${listSome(others)}. If that is safe, first set Pacemaker's property stonith-enabled to false`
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

export const REMOVE_TAG: SetupStep = {
  text: `remove the tag ${OBSERVE_ONLY}`,
  program: 'gnt-cluster',
  args: ['remove-tags', OBSERVE_ONLY],
};

interface ModePlan {
  readonly outline: readonly string[];
  /** Before all other steps. */
  readonly first: readonly SetupStep[];
  /** Disables fencing, once DRBD no longer relies on it. */
  readonly disable: readonly SetupStep[];
  /** After all other steps. */
  readonly last: readonly SetupStep[];
}

/**
 * The tag is added before fencing is disabled, and removed after fencing is enabled. With neither, the master role would
 * move without proof, so this order makes an interrupted setup safe. Disarming comes before setup copies any file, so
 * that one node with a read-only disk cannot keep the cluster armed.
 */
export function planMode(facts: SetupFacts, entries: Pick<Entries, 'mode'>, present?: XmlElement): ModePlan {
  const isObserving = isObserveOnly(facts.tags);
  if (!wantsArmed(entries, facts)) {
    const addTag = { text: OBSERVE, program: 'gnt-cluster', args: ['add-tags', OBSERVE_ONLY] };
    const off = propertyStep('switch fencing off', 'stonith-enabled', '--update', 'false');
    const disable = reportOfMaster(facts)?.isRunning && usesFenceDevices(present) ? [off] : [];
    return { outline: isObserving ? [] : [OBSERVE], first: isObserving ? [] : [addTag], disable, last: [] };
  }
  // Devices that an administrator has made are in no other part of the plan.
  const enable = propertyStep('switch fencing on', 'stonith-enabled', '--update', 'true');
  const isDisabled = entries.mode === 'armed' && hasFenceDevices(present) && !isFencingEnabled(present);
  const last = isObserving ? [enable, REMOVE_TAG, ...admitCandidates(facts)] : isDisabled ? [enable] : [];
  const isFirstSetup = reportOfMaster(facts)?.isRunning === false;
  return { outline: last.length > 0 || isFirstSetup ? [ARM] : [], first: [], disable: [], last };
}

const OBSERVE = 'switch to observe mode: nothing is fenced, moved or started until you run gnt-ha recover';

const ARM = 'ARM the cluster: ganeti-ha then handles failures without asking';

/** Their next monitor would do the same, but only after the check. */
function admitCandidates({ nodes, self }: SetupFacts): readonly SetupStep[] {
  return nodes.flatMap(({ name, isCandidate, report }) => {
    if (!isCandidate || name === self || report === undefined) return [];
    const args = ['--name', CANDIDATE_ATTRIBUTE, '--update', 'true', '--node', report.hostname];
    return [{ text: `let ${name} become the master if the master fails`, program: 'attrd_updater', args }];
  });
}
