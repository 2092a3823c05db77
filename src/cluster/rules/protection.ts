// Reports choices of an administrator that reduce high availability until they are undone, such as a node in
// maintenance, or disabled repairs or fencing.

import { shell } from '../../env/quote.ts';
import type { ClusterStateAnswer } from '../../pacemaker/crm-mon.ts';
import { isObserveOnly, OBSERVE_ONLY_TAG } from '../../permissions/rules/observe-only.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise } from '../../problems/remedy.ts';
import { FENCING_REHEARSAL_TAG, isInMaintenance, SHUTDOWN_TAG } from '../../state/maintenance-tags.ts';
import { readSetting } from './setting-tags.ts';
import type { NodesSnapshot } from './snapshot.ts';

const REPAIRS_OFF: Problem = {
  code: Reason.repairsOff,
  text: 'Repairs are switched off, so no instance would start on another node',
  remedy: [
    ...advise('If harep repairs the instances, run', 'gnt-ha setup --set accept+=harep'),
    ...advise('Otherwise run', 'gnt-ha setup --set repairs.enabled=true'),
  ],
};

/** Whether repairs are off, and the administrator has declared that Ganeti's harep does them instead. */
export function areRepairsLeftToHarep(clusterTags: readonly string[]): boolean {
  return !readSetting(clusterTags, 'repairs.enabled') && readSetting(clusterTags, 'accept').includes('harep');
}

/**
 * Returns a problem for each choice of an administrator that reduces high availability: an unfinished
 * `gnt-ha rehearse`, a node in maintenance, or disabled repairs. The first two are read from node tags, which
 * are available only on the master.
 */
export function listReducedHaWarnings({
  ganeti,
  ssconf,
}: Pick<NodesSnapshot, 'ganeti' | 'ssconf'>): readonly Problem[] {
  const problems: Problem[] = [];

  for (const { name, tags = [] } of ganeti?.nodes ?? []) {
    if (tags.includes(FENCING_REHEARSAL_TAG)) {
      problems.push(describeOpenRehearsal(name));
    } else if (isInMaintenance(tags)) {
      problems.push(describeNodeInMaintenance(name, tags));
    }
  }

  const { clusterTags } = ssconf;
  const isAnyoneRepairing = readSetting(clusterTags, 'repairs.enabled') || areRepairsLeftToHarep(clusterTags);
  if (!isAnyoneRepairing) problems.push(REPAIRS_OFF);
  return problems;
}

function describeOpenRehearsal(node: string): Problem {
  return {
    code: Reason.nodeInMaintenance,
    node,
    text: `The rehearsal of ${node} has not ended, so its mirrors are not repaired.`,
    remedy: advise('If gnt-ha rehearse no longer runs, bring the node back', shell`gnt-ha readmit ${node}`),
  };
}

function describeNodeInMaintenance(node: string, tags: readonly string[]): Problem {
  const text = `${node} is in maintenance, so it takes no instance of a failed node.`;
  const problem: Problem = { code: Reason.nodeInMaintenance, node, text };
  if (!tags.includes(SHUTDOWN_TAG)) return { ...problem, cause: 'maintenance' };

  const remedy = advise(
    'Its shutdown began the maintenance, which ends after its boot unless a pause lasts. If it does not, run',
    shell`gnt-ha readmit ${node}`,
  );
  return { ...problem, cause: 'shutdown', remedy };
}

const FENCING_ON: Problem = {
  code: Reason.fencingOnInObserveMode,
  text: `Fencing is on, but the cluster has the tag ${OBSERVE_ONLY_TAG}.`,
};

/**
 * Returns a problem if `stonith-enabled` does not match ganeti-ha's mode. Fencing must be off in observe
 * mode. In armed mode it must be on, unless the administrator allows marking nodes offline without fencing.
 */
export function findFencingModeMismatch(
  answer: ClusterStateAnswer | undefined,
  evidence: NodesSnapshot['settings']['evidence'],
  clusterTags: readonly string[],
): readonly Problem[] {
  if (answer?.kind !== 'ok') return [];

  const { stonithEnabled } = answer.value;
  if (isObserveOnly(clusterTags)) return stonithEnabled ? [FENCING_ON] : [];
  if (stonithEnabled || evidence !== 'fenced') return [];

  const text = 'Fencing is off; no failed node will be marked offline.';
  return [{ code: Reason.fencingOff, text }];
}

/** Returns the problem of a drained job queue. `consequence` is the clause that ends its sentence. */
export function describeDrainedQueue(consequence = 'no failure can be handled'): Problem {
  const text = `The job queue is drained; ${consequence}.`;
  return { code: Reason.queueDrained, text, isPublic: true };
}
