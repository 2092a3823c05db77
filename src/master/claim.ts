// Exchanges a successor's claim of the master role, and the consent of members without their primary network,
// through Pacemaker's node attributes.
//
// Consent is asked for before a failover, from a node that is in service, and is refused if that node has the
// higher serial. In `follow.ts`, an outdated node yields unasked, and needs the primary network for that.
// docs/internals/master.md compares the two.

import { observeClusterForAgent } from '../cluster/observe.ts';
import { readOwnConfigSerial } from '../cluster/peers.ts';
import { findNode } from '../cluster/rules/node.ts';
import type { ClusterSnapshot } from '../cluster/rules/snapshot.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import type { Deadline } from '../ocf/deadline.ts';
import { warnIfFailed } from '../ocf/log.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { MASTER_CLAIM_ATTRIBUTE } from '../pacemaker/attributes.ts';
import { readPermissionContextFromTags } from '../permissions/guard.ts';
import { acceptOtherNodeAsMaster } from '../permissions/master.ts';
import { stopLocalMasterDaemons } from '../permissions/master-daemons.ts';
import { deleteAttributeOnNode, setLocalNodeAttribute } from '../permissions/records.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { advise } from '../problems/remedy.ts';
import { isMasterRoleStarting, readMasterRoleRunState } from '../state/run-state.ts';
import {
  CONSENT_TIMEOUT_MS,
  type ConsentRequest,
  findObjectionToClaim,
  findOpenClaim,
  formatClaim,
  type MasterClaim,
} from './rules/claim.ts';
import type { OwnNodeIdentity } from './rules/role.ts';

const POLL_MS = 2_000;

const STOP_TIMEOUT_MS = 12_000;

/** Publishes this node's claim, and returns whether all nodes of the request have consented in time. */
export async function obtainConsent(
  context: ActionContext,
  { me, ssconf }: OwnNodeIdentity,
  request: ConsentRequest,
  deadline: Deadline,
): Promise<boolean> {
  const { env } = context;
  const endMs = env.clock.monotonic() + Math.min(CONSENT_TIMEOUT_MS, deadline.remainingMs() / 2);
  const value = formatClaim(request, env.clock.now());
  env.log('info', `waiting for the consent of ${request.nodes.join(', ')}, which only Corosync reaches`);
  warnIfFailed(env, await setLocalNodeAttribute(env, MASTER_CLAIM_ATTRIBUTE, value));

  for (;;) {
    await env.clock.sleep(POLL_MS);
    const cluster = await observeClusterForAgent(context, ssconf);
    const haveAllConsented = request.nodes.every(
      (node) => findNode(cluster, node).pacemaker?.attributes[MASTER_CLAIM_ATTRIBUTE] === value,
    );
    const isAnyGone = request.nodes.some((node) => findNode(cluster, node).pacemaker?.online === false);

    if (haveAllConsented || isAnyGone || env.clock.monotonic() >= endMs) {
      const ownName = findNode(cluster, me).pacemaker?.name ?? '';
      warnIfFailed(env, await deleteAttributeOnNode(env, ownName, MASTER_CLAIM_ATTRIBUTE));
      return haveAllConsented;
    }
  }
}

/** Returns the problem of a start of the master role that lacks the consent of cut-off members. */
export function describeMissingConsent({ nodes }: ConsentRequest): Problem {
  return {
    code: Reason.candidateConfigurationUnknown,
    text: `No consent from ${nodes.join(', ')}, which the primary network does not reach; a newer configuration may exist, so the role was not taken.`,
    remedy: advise('Repair that network. See', 'gnt-ha status'),
  };
}

/** Answers the open claim of another node, if there is one. A refusal is only logged. */
export async function answerClaim(env: Env, self: OwnNodeIdentity, cluster: ClusterSnapshot): Promise<void> {
  const claim = findOpenClaim(cluster, env.clock.now());
  const published = findNode(cluster, self.me).pacemaker?.attributes[MASTER_CLAIM_ATTRIBUTE];
  if (claim === undefined || claim.value === published) return;

  const prepared = await makeWayForSuccessor(env, self, cluster, claim);
  if (prepared.kind === 'failed') {
    return env.log(
      'warning',
      `this node does not consent to ${claim.successor} as master: ${prepared.message}`,
    );
  }

  env.log('warning', `this node consents to ${claim.successor} as master`);
  warnIfFailed(env, await setLocalNodeAttribute(env, MASTER_CLAIM_ATTRIBUTE, claim.value));
}

/** Does on this node what the successor would otherwise do through ConfD and noded. */
async function makeWayForSuccessor(
  env: Env,
  { me, ssconf }: OwnNodeIdentity,
  cluster: ClusterSnapshot,
  claim: MasterClaim,
): Promise<Attempt> {
  const findObjection = (): string | undefined => {
    const hasRole = readMasterRoleRunState(env) === 'started' || isMasterRoleStarting(env);
    return findObjectionToClaim(claim, { me, ssconf, cluster, hasRole, mySerial: readOwnConfigSerial(env) });
  };
  const objection = findObjection();
  if (objection !== undefined) return failure(objection);

  const permissionContext = readPermissionContextFromTags(env);
  const stopped = await stopLocalMasterDaemons(env, permissionContext, 'all', STOP_TIMEOUT_MS);
  if (stopped.kind === 'failed') return stopped;

  // Check again, because a job may have changed the configuration until the daemons stopped.
  const lateObjection = findObjection();
  if (lateObjection !== undefined) return failure(lateObjection);

  // An old master must not restart its daemons. If the vote is skipped, no node may keep voting for one either.
  // Scenario: `a-cut-off-candidate-consents-to-the-successor-of-a-dead-master`.
  const wasMaster = ssconf.masterNode === me;
  if (!wasMaster && !claim.noVoting) return DONE;

  return await acceptOtherNodeAsMaster(env, permissionContext, { master: claim.successor, wasMaster });
}
