// Switches fenced nodes on again, and records for their readmission why they are offline.

import { openLocalLuxid, takeLocalNodesSnapshot } from '../cluster/local.ts';
import { observeNodeReturnFacts } from '../cluster/node-returns.ts';
import { observePermissionContext } from '../cluster/permission-context.ts';
import { isNodeHealthyMember } from '../cluster/rules/members.ts';
import { type ClusterNode, findNode } from '../cluster/rules/node.ts';
import { resolveNodePassSettings } from '../cluster/rules/pass-settings.ts';
import { findLastSuccessMs, findPowerOnSinceFencing } from '../cluster/rules/power-history.ts';
import {
  type ClusterSnapshot,
  hasQuorum,
  type NodeReturnFacts,
  type NodesSnapshot,
} from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { recordPowerStatusOfNode } from '../fencing/backoff.ts';
import { askPowerStatus } from '../fencing/power-status.ts';
import { queryNodeOffliningJobs } from '../ganeti/jobs.ts';
import type { LuxiSession } from '../ganeti/luxi.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { warnIfFailed } from '../ocf/log.ts';
import {
  formatOfflineCausePropertyName,
  formatOfflineCauseRecord,
  formatPowerCutPropertyName,
  type OfflineCauseRecord,
} from '../pacemaker/return-records.ts';
import { restorePower } from '../permissions/power.ts';
import { deleteProperties, setProperty } from '../permissions/records.ts';
import { isAllowed, isForbiddenByObserveMode } from '../permissions/rules/table.ts';
import { PROPERTY_WRITE_TIMEOUT_MS } from '../permissions/stored-overrides.ts';
import { openEventLog } from '../state/event-log.ts';
import { hasUnfinishedJob } from './rules/jobs.ts';
import { planNodePass } from './rules/plan.ts';
import { decidePowerOn, isSilentSinceFencing } from './rules/power-on.ts';
import { determineOfflineCause, findOfflineCause, isReturnWanted } from './rules/returns.ts';

interface PowerOnRequest {
  readonly env: Env;
  readonly ssconf: Ssconf;
  /** Ganeti's name of this node. */
  readonly me: string;
}

/** How long to wait for the result of a power-on. Pacemaker continues the operation after that. */
const POWER_ON_WAIT_MS = 8_000;

/**
 * How long after its fencing the cause is recorded for a node that nothing needs yet. A change of the CIB
 * during the recovery would interrupt Pacemaker's transition.
 */
const RECORD_AFTER_MS = 30 * 60_000;

/**
 * Switches on the fenced nodes whose return is due. In a healthy cluster, no external program is run.
 *
 * @returns Whether the next monitor has to check again.
 */
export async function switchOnFencedNodes(
  request: PowerOnRequest,
  cluster: ClusterSnapshot,
): Promise<boolean> {
  const { env, ssconf, me } = request;
  const mayAct = hasQuorum(cluster) && !isForbiddenByObserveMode(ssconf.clusterTags, 'power-on');
  if (!mayAct || chooseResponsibleNode(ssconf, cluster) !== me) return false;

  const returns = await observeNodeReturnFacts(env, ssconf, cluster);
  if (me === ssconf.masterNode) await deleteEndedRecords(request, cluster, returns);
  if (me !== ssconf.masterNode && !returns.needsMaster) return false;
  if (!cluster.states.some((state) => needsAttention(state, request, returns))) return false;

  const snapshot = await observeAndRecordCauses(request);
  const plan = planNodePass(snapshot);
  const decisions = plan.states.map((state) => ({ state, decision: decidePowerOn(state, snapshot, plan) }));

  // The nodes boot together, so that a guest with both DRBD copies there finds the newer one.
  await Promise.all(
    decisions.map(async ({ state, decision }) => {
      if (decision?.kind === 'power-on') await switchOn(env, snapshot, state, decision.text);
    }),
  );
  return decisions.some(({ decision }) => decision?.kind === 'wait');
}

/** Chooses the one host that switches nodes on: the master or, in its absence, the first healthy member. */
function chooseResponsibleNode(
  { masterNode, offlineNodes }: Ssconf,
  cluster: ClusterSnapshot,
): string | undefined {
  if (findNode(cluster, masterNode).state === 'member') return masterNode;

  const online = cluster.states.filter(({ node }) => !offlineNodes.includes(node));
  return online.find((state) => isNodeHealthyMember(state) && state.pacemaker?.type === 'member')?.node;
}

/** Whether the node may have to be switched on, or the cause of its offline flag may have to be recorded. */
function needsAttention(
  state: ClusterNode,
  { env, ssconf }: PowerOnRequest,
  returns: NodeReturnFacts,
): boolean {
  const settings = resolveNodePassSettings(ssconf.clusterTags, ssconf.nodeList.length);
  const isOffline = ssconf.offlineNodes.includes(state.node);
  const isUnrecorded = isOffline && !returns.causes.some((record) => record.node === state.node);

  if (isReturnWanted(state, { ssconf, settings, returns })) {
    const isStillOff = isSilentSinceFencing(state) && findPowerOnSinceFencing(state) === undefined;
    return isUnrecorded || isStillOff || (isOffline && state.state === 'member');
  }

  const nowMs = env.clock.now();
  return isUnrecorded && nowMs - (findLastSuccessMs(state.fencings) ?? nowMs) >= RECORD_AFTER_MS;
}

/** Deletes the records of the nodes whose outage is over, so that they cannot count for the next one. */
async function deleteEndedRecords(
  { env, ssconf }: PowerOnRequest,
  { states }: ClusterSnapshot,
  { causes, powerCuts }: NodeReturnFacts,
): Promise<void> {
  const online = causes.map(({ node }) => node).filter((node) => !ssconf.offlineNodes.includes(node));
  const back = states
    .filter(({ state }) => state === 'member')
    .map(({ pacemaker }) => pacemaker?.name ?? '')
    .filter((name) => name in powerCuts);

  const names = [...online.map(formatOfflineCausePropertyName), ...back.map(formatPowerCutPropertyName)];
  warnIfFailed(env, await deleteProperties(env, names, PROPERTY_WRITE_TIMEOUT_MS));
}

async function storeCause(env: Env, record: OfflineCauseRecord): Promise<void> {
  const property = formatOfflineCausePropertyName(record.node);
  const stored = await setProperty(
    env,
    property,
    formatOfflineCauseRecord(record),
    PROPERTY_WRITE_TIMEOUT_MS,
  );
  warnIfFailed(env, stored);
}

/** Takes a new snapshot of the nodes, with the cause of each offline flag. */
async function observeAndRecordCauses({ env, ssconf }: PowerOnRequest): Promise<NodesSnapshot> {
  const luxid = openLocalLuxid(env);
  try {
    const { snapshot } = await takeLocalNodesSnapshot(env, ssconf, luxid);
    return await recordMissingCauses(env, luxid, snapshot);
  } finally {
    luxid.close();
  }
}

/** Records the cause for each offline node without a valid record, and adds the new records to the snapshot. */
async function recordMissingCauses(
  env: Env,
  luxid: LuxiSession,
  snapshot: NodesSnapshot,
): Promise<NodesSnapshot> {
  const { returns, ganeti, cluster } = snapshot;
  if (returns === undefined || ganeti === undefined || !cluster.answer.value?.fenceHistoryKnown) {
    return snapshot;
  }

  const unrecorded = ganeti.nodes
    .filter((entry) => entry.offline && findOfflineCause(entry, snapshot) === undefined)
    .filter(({ name }) => !hasUnfinishedJob(name, snapshot));
  const names = unrecorded.map(({ name }) => name);
  const jobs = await luxid.use((call) => queryNodeOffliningJobs(call, names));
  if (jobs.kind === 'failed') return snapshot;

  const causes = [...returns.causes];
  for (const entry of unrecorded) {
    const previous = returns.causes.find(({ node }) => node === entry.name);
    const record = determineOfflineCause(entry, findNode(cluster, entry.name), jobs.value, previous);
    causes.push(record);
    await storeCause(env, record);
  }
  return { ...snapshot, returns: { ...returns, causes } };
}

async function switchOn(env: Env, snapshot: NodesSnapshot, state: ClusterNode, text: string): Promise<void> {
  const { node } = state;
  const name = state.pacemaker?.name ?? node;

  // The only attempt is saved until a device answers.
  // Scenario: `a-node-is-switched-on-when-its-bmc-answers-again`.
  const power = await askPowerStatus(env, name);
  recordPowerStatusOfNode(env, name, power);
  if (power.areDevicesSilent) return;

  // A refusal does not use up the node's only attempt.
  const permissionContext = await observePermissionContext(env, 'automatic');
  if (!isAllowed(permissionContext, 'power-on')) return;

  // Even a failed attempt ends the proof of fencing for an online node, and only a working device can renew it.
  if (power.kind === 'no-answer' && !snapshot.ssconf.offlineNodes.includes(node)) return;

  const attempt = await restorePower(env, permissionContext, name, POWER_ON_WAIT_MS);
  warnIfFailed(env, attempt, `${node} is not known to be switched on: `);
  openEventLog(env, 'monitor').add({ event: 'power-on-requested', node, because: `it ${text}` });
}
