// Asks Pacemaker to move the master role to a chosen node, and withdraws the offers that had no effect.

import { invalidateNodePassCache } from '../cluster/node-pass-cache.ts';
import { isOfferOpen, readMasterHandoverAttribute } from '../cluster/rules/host-fault-attributes.ts';
import { findNode } from '../cluster/rules/node.ts';
import type { ClusterSnapshot } from '../cluster/rules/snapshot.ts';
import { type Attempt, DONE, failure, runUntilFailure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { QUEUE_DRAINED_FILE } from '../env/paths.ts';
import { MASTER_MOVED_ATTRIBUTE } from '../master/manual-failover.ts';
import { UP_TO_DATE_CANDIDATE_SCORE } from '../master/rules/score.ts';
import { PROMOTED_SCORE } from '../master/score.ts';
import { MASTER_HANDOVER_ATTRIBUTE } from '../pacemaker/attributes.ts';
import { queryResourcePlacement, type ResourcePlacement } from '../pacemaker/cib.ts';
import type { PacemakerNode } from '../pacemaker/crm-mon.ts';
import { setPreferredNextMaster } from '../permissions/master.ts';
import {
  deleteAttributeOnNode,
  setAttributeOnNode,
  setTimestampedAttribute,
} from '../permissions/records.ts';
import { findPermissionRefusal, type PermissionContext } from '../permissions/rules/table.ts';
import { appendEvents } from '../state/event-log.ts';
import type { SuccessionFacts } from './rules/decide.ts';

/**
 * A transient node attribute that makes Pacemaker prefer one node as the next master. It is removed when the
 * master role starts.
 *
 * Unlike a ban or a standby of the old master, the attribute lets the role return if the new master fails.
 */
interface Preference {
  readonly name: string;
  readonly value: string;
  /** The value without an offer, or undefined if the attribute is deleted then. */
  readonly resting?: string;
}

const TIMEOUT_MS = 5_000;

/** How long Pacemaker gets to move the role. It reacts within seconds, unless another action is under way. */
export const OFFER_MS = 120_000;

/** Returns the attribute that selects the next master. With the promotable agent, it is the promotion score. */
export function buildPreference(placement: ResourcePlacement | undefined): Preference {
  const promotable = placement?.instances.find(({ type }) => type === 'ganeti-master-promotable');
  return promotable === undefined
    ? { name: MASTER_MOVED_ATTRIBUTE, value: 'true' }
    : {
        name: `master-${promotable.id}`,
        value: `${2 * PROMOTED_SCORE}`,
        resting: `${UP_TO_DATE_CANDIDATE_SCORE}`,
      };
}

/** A handover that `decideHandover` has allowed. `text` and `trigger` go into the event log. */
interface Offer {
  readonly to: string;
  readonly text: string;
  readonly trigger: string;
}

/** Asks Pacemaker to move the master role, and does not wait for it. */
export async function offerRole(
  env: Env,
  permissionContext: PermissionContext,
  { cluster, ssconf, placement }: SuccessionFacts & { readonly placement: ResourcePlacement | undefined },
  { to, text, trigger }: Offer,
): Promise<Attempt> {
  const refusal = findPermissionRefusal(permissionContext, 'move-master-role');
  if (refusal !== undefined) return failure(refusal.text);

  const [master = '', node = ''] = [ssconf.masterNode, to].map(
    (name) => findNode(cluster, name).pacemaker?.name,
  );
  const mark = (name: string, word: string): Promise<Attempt> =>
    setTimestampedAttribute(env, name, MASTER_HANDOVER_ATTRIBUTE, { word });

  // The attempt is recorded first, so that it is certain to be counted and closed.
  const recorded =
    permissionContext.purpose === 'automatic'
      ? await runUntilFailure([() => mark(master, 'over'), () => mark(node, 'open')])
      : await mark(node, 'asked');
  if (recorded.kind === 'failed') return recorded;

  invalidateNodePassCache(env);
  appendEvents(env, trigger, [{ event: 'master-handed-over', to, text }]);
  return await setPreferredNextMaster(env, permissionContext, { ...buildPreference(placement), node });
}

/**
 * Closes the offers that have timed out, or have made this node the master. An offer does not time out while the
 * agent's `demote` action has drained the job queue, and waits for running jobs.
 * Scenario: `a-sick-master-that-pacemaker-does-not-move-takes-its-offers-back`.
 */
export async function closeOffers(env: Env, cluster: ClusterSnapshot, master: string): Promise<void> {
  const isDemoting = env.files.stat(QUEUE_DRAINED_FILE).kind === 'file';

  for (const { node, pacemaker } of cluster.states) {
    if (pacemaker === undefined || !isOfferOpen(pacemaker)) continue;

    const ageMs = Math.abs(env.clock.now() - (readMasterHandoverAttribute(pacemaker)?.atMs ?? 0));
    if (node === master || (!isDemoting && ageMs >= OFFER_MS)) {
      await closeOffer(env, pacemaker, node === master);
    }
  }
}

/** Ends the offer to a node. A preference that has had no effect is withdrawn, or it could move the role days later. */
async function closeOffer(env: Env, successor: PacemakerNode, isMaster: boolean): Promise<void> {
  const withdrawn = isMaster ? DONE : await withdrawPreference(env, successor);
  if (withdrawn.kind === 'failed') return;

  const mark = readMasterHandoverAttribute(successor);
  if (mark?.word === 'open') {
    await setTimestampedAttribute(env, successor.name, MASTER_HANDOVER_ATTRIBUTE, { ...mark, word: 'over' });
  } else {
    await deleteAttributeOnNode(env, successor.name, MASTER_HANDOVER_ATTRIBUTE);
  }
}

async function withdrawPreference(env: Env, successor: PacemakerNode): Promise<Attempt> {
  const placement = await queryResourcePlacement(env, TIMEOUT_MS);
  if (placement === undefined) return failure('Pacemaker does not answer');

  const { name, value, resting } = buildPreference(placement);
  if (successor.attributes[name] !== value) return DONE;

  return resting === undefined
    ? await deleteAttributeOnNode(env, successor.name, name)
    : await setAttributeOnNode(env, successor.name, name, resting);
}
