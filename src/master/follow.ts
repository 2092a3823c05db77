// Makes a node that has missed a change of master follow the working master.

import { askPeers, readOwnSerial } from '../cluster/peers.ts';
import { findPacemakerNode } from '../cluster/rules/node.ts';
import { listReports } from '../cluster/rules/votes.ts';
import type { Env } from '../env/env.ts';
import { readGuestConfig } from '../ganeti/guest-config.ts';
import { listGuestsOn } from '../ganeti/noded.ts';
import { readMasterNode } from '../ganeti/ssconf.ts';
import { findPacemakerMasters, queryPlacement } from '../pacemaker/cib.ts';
import { queryClusterState } from '../pacemaker/crm-mon.ts';
import { assessMode } from '../permissions/guard.ts';
import { followMaster } from '../permissions/master.ts';
import { noteProblem } from '../state/problems.ts';
import { isRoleStarting, readRunState, rememberOffline } from '../state/run-state.ts';
import { type FollowOccasion, isOfflineThere, mustFollow, type RoleHolder } from './rules/follow.ts';
import type { Self } from './rules/role.ts';

const PACEMAKER_TIMEOUT_MS = 5_000;

/**
 * Records the working master in this node's ssconf and stops the master daemons here, if `mustFollow` requires it.
 * Afterwards this node votes for that master, and neither a boot nor Ganeti's watcher can start a master here. The
 * configuration of this node stays as it is.
 *
 * @returns Whether the name was changed and no master daemon is left.
 */
export async function followWorkingMaster(env: Env, self: Self, occasion: FollowOccasion): Promise<boolean> {
  const holder = await askRoleHolder(env, self);
  if (holder === undefined || !mustFollow(self, holder, occasion)) {
    return false;
  }

  // The holder cannot see the guests of this node, and would start them again once this node has given way.
  const isHiddenFromHolder = isOfflineThere(holder) && !self.ssconf.masterCandidates.includes(holder.node);
  const hidesGuests = isHiddenFromHolder && occasion !== 'readmit' && (await runsGuests(env, self));
  if (hidesGuests) {
    return false;
  }

  const hasRole = readRunState(env) === 'started' || isRoleStarting(env);
  const hasNameChanged = readMasterNode(env.files).name !== self.ssconf.masterNode;
  if (hasRole || hasNameChanged) {
    return false;
  }

  // Even if the configuration here has the higher serial, it must not become the master's when the holder fails.
  const holderSerial = listReports(holder.peerAnswers)[0]?.serial ?? 0;
  rememberOffline(env, Math.max(holderSerial, (readOwnSerial(env) ?? 0) + 1));

  const wasMaster = self.ssconf.masterNode === self.me;
  const followed = await followMaster(env, assessMode(env), { master: holder.node, wasMaster });
  if (followed.kind === 'failed') {
    const text = `${holder.node} is the master, but this node could not give way to it: ${followed.message}`;
    noteProblem(env, { code: 'GNH117', text });
    return false;
  }

  env.log('warning', `this node now names ${holder.node} as master, in place of ${self.ssconf.masterNode}`);
  return true;
}

/** Whether noded here lists a guest. Only a master candidate can ask it. */
async function runsGuests(env: Env, { me, ssconf }: Self): Promise<boolean> {
  const config = readGuestConfig(env);
  const noded = { env, address: ssconf.primaryIps.get(me) ?? me };
  const listed = config.kind === 'known' ? await listGuestsOn(noded, config.hypervisors) : undefined;
  return listed?.kind === 'ok' && listed.value.length > 0;
}

/** Asks the holder of the role about this node. Undefined if there is none, or if ssconf here names it already. */
async function askRoleHolder(env: Env, self: Self): Promise<RoleHolder | undefined> {
  const { me, ssconf } = self;
  const node = await findRoleHolder(env, self);
  if (node === undefined || node === me || node === ssconf.masterNode) {
    return undefined;
  }

  const nodes = [node];
  const answers = await askPeers(env, ssconf, [
    { ask: 'confd', nodes },
    { ask: 'noded', nodes },
    { ask: 'role', nodes, of: me },
  ]);
  return { ...answers, node };
}

/** Returns Ganeti's name of the only member on which Pacemaker runs the master role, in a partition with quorum. */
async function findRoleHolder(env: Env, { ssconf: { nodeList } }: Self): Promise<string | undefined> {
  const placement = await queryPlacement(env, PACEMAKER_TIMEOUT_MS);
  // Scenario: `a-cold-start-with-a-replaced-master-brings-its-successor-back`.
  const instances = placement?.instances.filter(({ failed }) => !failed) ?? [];
  const holders = findPacemakerMasters({ instances });
  if (holders.length !== 1) {
    return undefined;
  }

  const answer = await queryClusterState(env, PACEMAKER_TIMEOUT_MS);
  if (answer.kind !== 'ok' || !answer.state.quorum) {
    return undefined;
  }

  const holder = answer.state.nodes.filter(({ name, online }) => online && holders.includes(name));
  return nodeList.find((node) => findPacemakerNode(holder, nodeList, node) !== undefined);
}
