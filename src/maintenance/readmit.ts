// `gnt-ha readmit`: returns a node to service after a failure, a fault, a maintenance or a rehearsal.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import type { GanetiNode } from '../ganeti/queries.ts';
import { readIncidentTags } from '../state/incident-tags.ts';
import { isInMaintenance, rehearsalTag } from '../state/maintenance-tags.ts';
import { awaitNode } from './booting.ts';
import { bringBack } from './bring-back.ts';
import { endIncidents } from './end-incidents.ts';
import { maintain } from './maintain.ts';
import { setOnline } from './online.ts';
import { decideOff } from './rules/steps.ts';
import { attemptOnMaster, exclusively, type NodeSession, queryNode } from './session.ts';
import { changeNode, observeNode } from './steps.ts';

/** Takes the steps that the node needs, and stops at the first that fails. The same command continues from there. */
export async function readmit(session: NodeSession): Promise<Attempt> {
  const { node, ssconf, options } = session;
  const first = await queryNode(session);
  if (first.kind === 'failed') return failure(`Nothing was done. ${first.message}`);
  if (options.retry) return await endIncidents(session, first.value);
  if (!options.dryRun && first.value.offline && isInMaintenance(first.value.tags)) {
    const connected = await attemptOnMaster(session, (call) => connectRemoteNode(call, session));
    if (connected.kind === 'failed') return connected;
  }
  // The end of a maintenance waits for the node by itself.
  const mayWait = !options.dryRun && (first.value.offline || !isInMaintenance(first.value.tags));
  const current = mayWait && (await awaitNode(session, ssconf, node)) ? await queryNode(session) : first;
  if (current.kind === 'failed') return current;
  const steps = listSteps(session, current.value);
  for (const step of steps) {
    const attempt = await step();
    if (attempt.kind === 'failed') return attempt;
  }
  return steps.length > 0 ? DONE : await attemptOnMaster(session, (call) => confirmInService(call, session));
}

function listSteps(session: NodeSession, entry: GanetiNode): readonly (() => Promise<Attempt>)[] {
  const { offline, tags = [] } = entry;
  const { dryRun, bringBack: bringsBack, removeOldVolumes } = session.options;
  const hasIncidents = readIncidentTags(tags).length > 0;
  const isMaintained = isInMaintenance(tags) || tags.includes(rehearsalTag);
  // A dry run cannot plan moves to a node that its earlier steps have left out of service.
  const endsMaintenance = isMaintained && !(dryRun && offline);
  const movesInstances = (bringsBack || removeOldVolumes) && !(dryRun && (isMaintained || entry.drained));
  return [
    ...(hasIncidents ? [() => endIncidents(session, entry)] : []),
    ...(offline ? [() => setOnline(session)] : []),
    ...(endsMaintenance ? [() => exclusively(session, () => maintain(session, 'off'))] : []),
    ...(movesInstances ? [() => exclusively(session, () => bringBack(session))] : []),
  ];
}

const CONNECT_MS = 10_000;

/** A maintenance disconnects a remote node from Pacemaker, and only a connected node is set online. */
async function connectRemoteNode(call: LuxiCall, session: NodeSession): Promise<Attempt> {
  const step = decideOff(await observeNode(call, session));
  if (step.kind !== 'connect') return DONE;
  const connected = await changeNode(call, session, step);
  await session.env.clock.sleep(CONNECT_MS);
  return connected;
}

/** For a node that ganeti-ha has not taken out of service. Somebody else may have, and may still need that. */
async function confirmInService(call: LuxiCall, session: NodeSession): Promise<Attempt> {
  const { name, problem, drained, standby } = (await observeNode(call, session)).node;
  const refuse = (why: string) => failure(`Nothing was done: ${why}`);
  if (problem !== undefined) return refuse(`${problem}. See: gnt-ha why ${name}`);
  if (drained) {
    return refuse(`${name} was drained by hand. To undo that: gnt-node modify --drained=no ${name}`);
  }
  if (standby) return refuse(`${name} is in Pacemaker's standby. To end it: gnt-ha resume`);
  session.io.print(`${name} is already in service.\n`);
  return DONE;
}
