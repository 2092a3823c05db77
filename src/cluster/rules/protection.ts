// The states that an administrator has chosen, and that lower the protection until somebody ends them.

import type { ClusterAnswer } from '../../pacemaker/crm-mon.ts';
import { isObserveOnly, OBSERVE_ONLY } from '../../permissions/rules/observe-only.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise } from '../../problems/remedy.ts';
import { isInMaintenance, rehearsalTag, shutdownTag } from '../../state/maintenance-tags.ts';
import { readSetting } from './setting-tags.ts';
import type { NodesSnapshot } from './snapshot.ts';

const REPAIRS_OFF: Problem = {
  code: Reason.repairsOff,
  text: 'Repairs are switched off, so no instance would start on another node',
  remedy: advise('Run', 'gnt-ha setup --set repairs.enabled=true'),
};

/** Status, check and the metrics show these. Only the master knows those about nodes. */
export function listLoweredProtection({
  ganeti,
  ssconf,
}: Pick<NodesSnapshot, 'ganeti' | 'ssconf'>): readonly Problem[] {
  const ofNodes = (ganeti?.nodes ?? []).flatMap(({ name: node, tags = [] }): Problem | [] => {
    if (tags.includes(rehearsalTag)) {
      return {
        code: Reason.nodeInMaintenance,
        node,
        text: `The rehearsal of ${node} has not ended, so its mirrors are not repaired.`,
        remedy: advise('If gnt-ha rehearse no longer runs, boot the node and run', `gnt-ha readmit ${node}`),
      };
    }
    if (!isInMaintenance(tags)) return [];
    return {
      code: Reason.nodeInMaintenance,
      node,
      text: `${node} is in maintenance, so it takes no instance of a failed node.`,
      ...(tags.includes(shutdownTag) && {
        remedy: advise(
          'Its shutdown began the maintenance, which ends after its boot. If it does not, run',
          `gnt-ha readmit ${node}`,
        ),
      }),
    };
  });
  return readSetting(ssconf.clusterTags, 'repairs.enabled') ? ofNodes : [...ofNodes, REPAIRS_OFF];
}

const FENCING_ON: Problem = {
  code: Reason.fencingOnInObserveMode,
  text: `Fencing is on, but the cluster has the tag ${OBSERVE_ONLY}.`,
};

/** Fencing must be off while ganeti-ha only observes. It may be off if the administrator asks for no proof of a death. */
export function findFencingOff(
  answer: ClusterAnswer | undefined,
  evidence: NodesSnapshot['settings']['evidence'],
  clusterTags: readonly string[],
): readonly Problem[] {
  if (isObserveOnly(clusterTags)) {
    return answer?.kind === 'ok' && answer.state.stonithEnabled ? [FENCING_ON] : [];
  }
  if (answer?.kind !== 'ok' || answer.state.stonithEnabled || evidence !== 'fenced') return [];
  const text = 'Fencing is off; no failed node will be marked offline.';
  return [{ code: Reason.fencingOff, text }];
}

/** `consequence`: a clause. */
export function describeDrainedQueue(consequence = 'no failure can be handled'): Problem {
  const text = `The job queue is drained; ${consequence}.`;
  return { code: Reason.queueDrained, text, isPublic: true };
}
