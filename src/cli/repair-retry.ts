// `gnt-ha repair --retry`: forgets the failed repairs of instances, so that new ones may start.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import { formatOperatorName } from '../env/process.ts';
import { changeTags } from '../ganeti/opcodes.ts';
import { runJobOnMaster } from '../maintenance/session.ts';
import { findPermissionRefusal } from '../permissions/rules/table.ts';
import { advise, formatWithRemedy } from '../problems/remedy.ts';
import type { RepairPassOptions } from '../repair/facts.ts';
import type { RepairSnapshot } from '../repair/load.ts';
import { logEvents } from '../repair/log.ts';
import { planFailureTagRemoval } from '../repair/rules/failure-tag-removal.ts';

/**
 * Removes the tags that record failed repairs. Fails and keeps the tags if a new repair could not start now,
 * for example because repairs are suspended.
 *
 * @param snapshot A snapshot whose plan covers only the selected instances.
 */
export async function forgetFailedRepairs(
  { env, trigger }: RepairPassOptions,
  snapshot: RepairSnapshot,
): Promise<Attempt> {
  const { facts, plan } = snapshot;
  const refuse = (why: string): Attempt =>
    failure(formatWithRemedy(`Nothing was done: ${why}`, advise('See', 'gnt-ha status --all')));

  const refusal = findPermissionRefusal(facts.permissionContext, 'start-instance');
  if (refusal !== undefined) return refuse(refusal.text);
  const held = plan.instances.find(({ policy }) => policy.kind === 'suspended' || policy.kind === 'unclear');
  if (held !== undefined) return refuse(`a tag forbids repairs of ${held.instance}`);

  const changes = facts.instances
    .filter(({ name }) => plan.instances.some(({ instance }) => instance === name))
    .map(({ name, tags, writtenTags = tags }) => ({ name, ...planFailureTagRemoval(writtenTags) }))
    .filter(({ remove }) => remove.length > 0);
  if (changes.length === 0) return DONE;

  const busy = facts.jobs.find(
    ({ status, instances }) =>
      status === 'unfinished' && changes.some(({ name }) => instances.includes(name)),
  );
  if (busy !== undefined) return refuse(`job ${busy.id} has to end first`);

  const operator = formatOperatorName(env);
  const why = { source: 'gnt-ha', text: `repair --retry by ${operator}`, nowMs: env.clock.now() };
  const ops = changes.flatMap((change) => changeTags({ kind: 'instance', name: change.name }, change, why));
  const removed = await runJobOnMaster({ env, operator }, ops);
  if (removed.kind === 'failed') return failure(`${removed.message}. To try again, run the same command.`);

  const request = { event: 'request', did: 'repair --retry', by: operator } as const;
  const events = changes.map(({ name }) => ({ ...request, instance: name }));
  logEvents(env, trigger, events);
  return DONE;
}
