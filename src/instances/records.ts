// What the master does with the records about DRBD: it gives up writes with consent, and removes what has no disk.

import { aheadProperty, EXEMPT_PROPERTY, findRecord, findRival, formatAhead } from '../drbd/rules/records.ts';
import { CIB_TIMEOUT_MS, checkAuthority, commit } from '../drbd/store.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { readGuestConfig } from '../ganeti/guest-config.ts';
import { isInPacemaker } from '../pacemaker/cib.ts';
import { orderGuestsHook } from '../permissions/nodes.ts';
import { deleteProperties, setProperties } from '../permissions/records.ts';
import { findRefusal, type Situation } from '../permissions/rules/table.ts';
import { listDisks, nodedOf, toCopies } from './ask-nodes.ts';
import type { BadCopy } from './facts.ts';
import type { InstancesSnapshot } from './observe.ts';

/**
 * Lets DRBD promote an old copy. The record stays, so that reports and advice know which copy has the lost writes.
 * `other`: the node with these writes. The caller has the consent. Scenario: `a-person-gives-up-the-writes-of-a-dead-node`.
 */
export async function giveUpWrites(
  { access, records }: InstancesSnapshot,
  situation: Situation,
  instance: string,
  { node, sinceMs }: BadCopy,
  other: string,
): Promise<Attempt> {
  const target = access?.config.nodes.get(node);
  if (access === undefined || target === undefined) return failure(`config.data does not have ${node}`);
  const refusal = findRefusal(situation, 'choose-copy');
  if (refusal !== undefined) return failure(refusal.text);
  const { env } = access;
  const disks = listDisks(target, instance);
  if (records !== undefined && isInPacemaker(env)) {
    const authority = await checkAuthority(env);
    const givenUp = disks.map(({ volume }) =>
      formatAhead({ volume, node: other, sinceMs: sinceMs ?? env.clock.now(), isGivenUp: true }),
    );
    const stored = authority.kind === 'failed' ? authority : await commit(env, givenUp);
    if (stored.kind === 'failed') return stored;
  }
  const ran = await orderGuestsHook(nodedOf(access, target), situation, {
    kind: 'accept-outdated',
    copies: toCopies(disks),
  });
  if (ran.kind === 'failed') return ran;
  return ran.value.outdated.length === 0 ? DONE : failure(`DRBD on ${node} still calls its copy outdated`);
}

/**
 * Removes the records of disks that are gone, or that have left the node. It also tells the nodes which volumes prefer
 * availability, because only the master knows the tags. `preferring`: the names of these instances.
 * Scenario: `a-record-goes-away-with-its-disk`.
 */
export async function tendRecords(
  env: Env,
  observation: InstancesSnapshot,
  preferring: ReadonlySet<string>,
): Promise<void> {
  const { access, records, instances } = observation;
  const config = records === undefined ? undefined : (access?.config ?? readGuestConfig(env));
  if (records === undefined || config?.kind !== 'known') return;
  const gone = records.ahead.filter(
    ({ volume, node }) => !config.mirroredVolumes.get(volume)?.includes(node),
  );
  await deleteProperties(env, gone.map(aheadProperty), CIB_TIMEOUT_MS);
  const disks = [...config.nodes.values()].flatMap(({ drbdDisks }) => drbdDisks);
  // A node that is cut off goes on using the old list. So a volume leaves it only while its mirror is in sync.
  const isExempt = ({ instance, volume }: (typeof disks)[number]): boolean =>
    preferring.has(instance) ||
    (records.exempt.includes(volume) && instances.get(instance)?.mirror !== 'in-sync');
  const exempt = [...new Set(disks.filter(isExempt).map(({ volume }) => volume))].sort();
  if (records.siteHelper !== undefined && exempt.join() !== records.exempt.join()) {
    await setProperties(env, [[EXEMPT_PROPERTY, exempt.join(' ')]], CIB_TIMEOUT_MS);
  }
}

/**
 * A copy that has written alone remembers that its peer was outdated, so DRBD would promote it without asking the
 * handler. Once the other copy has replaced it, it is marked as soon as its node answers. Drill: `drbd-fencing`.
 */
export async function outdateReplacedCopies(
  { access, answers, records }: InstancesSnapshot,
  situation: Situation,
): Promise<void> {
  if (access === undefined || records?.siteHelper === undefined) return;
  for (const node of access.config.nodes.values()) {
    const answer = answers.get(node.name);
    const replaced = node.drbdDisks.filter(({ volume, instance }) => {
      const own = findRecord(records, volume, node.name);
      const isReplaced = own !== undefined && (own.isGivenUp || node.primaries?.includes(instance) === false);
      const isUnmarked = answer?.kind === 'answered' && answer.drbd.get(volume)?.device?.disk !== 'Outdated';
      return isReplaced && isUnmarked && findRival(records, volume, node.name) !== undefined;
    });
    if (replaced.length > 0) {
      await orderGuestsHook(nodedOf(access, node), situation, {
        kind: 'mark-outdated',
        copies: toCopies(replaced),
      });
    }
  }
}
