// Collects the facts for a handover of the master role, on the master.

import { observeClusterForCli } from '../cluster/observe.ts';
import { askPeersAndReadOwnConfigSerial } from '../cluster/peers.ts';
import { findNode } from '../cluster/rules/node.ts';
import { findNodesWithState } from '../cluster/rules/snapshot.ts';
import { doesPacemakerAgreeOnMaster, findMasterSuccessors } from '../cluster/rules/successors.ts';
import { listOtherOnlineCandidates } from '../cluster/rules/votes.ts';
import type { Env } from '../env/env.ts';
import { readFileOrEmpty } from '../env/process.ts';
import { hasUnfinishedJobFile, queryUnfinishedJobs } from '../ganeti/jobs.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { MASTER_MOVED_ATTRIBUTE } from '../master/manual-failover.ts';
import {
  CIB_FILE,
  findPacemakerMasters,
  queryResourcePlacement,
  type ResourcePlacement,
} from '../pacemaker/cib.ts';
import { isPacemakerIdle } from '../pacemaker/scheduler.ts';
import { isMasterWorkDaemon, readProbedFault } from '../state/host-faults.ts';
import { buildPreference } from './offer.ts';
import type { HandoverFacts } from './rules/decide.ts';

const TIMEOUT_MS = 5_000;

/** The facts for `decideHandover`, with what `offerRole` needs to carry out the decision. */
export interface HandoverSnapshot extends HandoverFacts {
  readonly placement: ResourcePlacement | undefined;
}

/** Queries Pacemaker, luxid and the master candidates. */
export async function observeHandover(env: Env, ssconf: Ssconf): Promise<HandoverSnapshot> {
  const [cluster, placement, jobs] = await Promise.all([
    observeClusterForCli(env, ssconf.nodeList),
    queryResourcePlacement(env, TIMEOUT_MS),
    listJobs(env),
  ]);
  const successors = findMasterSuccessors(ssconf, cluster, placement) ?? null;
  const able = successors?.able ?? [];

  // A successor also asks the old master for the serial of its configuration.
  const members = findNodesWithState(cluster, 'member');
  const candidates = [ssconf.masterNode, ...listOtherOnlineCandidates(ssconf)].filter((node) =>
    members.has(node),
  );
  const poll = await askPeersAndReadOwnConfigSerial(env, ssconf, [
    { ask: 'confd', nodes: candidates, explainsSilence: true },
    { ask: 'noded', nodes: able },
  ]);

  // With the promotable agent, a node's score must show that it has the newest configuration.
  const { name, resting } = buildPreference(placement);
  const hasScore = (node: string): boolean =>
    Number(findNode(cluster, node).pacemaker?.attributes[name]) >= Number(resting);
  const hasRule = readFileOrEmpty(env, CIB_FILE).includes(`attribute="${MASTER_MOVED_ATTRIBUTE}"`);
  const byRule = hasRule ? able : undefined;

  const isRoleHere = doesPacemakerAgreeOnMaster(
    ssconf,
    cluster,
    placement && findPacemakerMasters(placement),
  );
  return {
    ssconf,
    cluster,
    placement,
    successors,
    jobs,
    poll,
    preferable: resting === undefined ? byRule : able.filter(hasScore),
    hasUnlistedJob: jobs === undefined && hasUnfinishedJobFile(env.files),
    isAtRest: isRoleHere === true && (await isPacemakerIdle(env)),
    nowMs: env.clock.now(),
  };
}

/** Asks luxid, unless a daemon is known to be broken. The monitor of a sick master has little time. */
async function listJobs(env: Env): Promise<HandoverFacts['jobs']> {
  const part = readProbedFault(env)?.part;
  if (part !== undefined && isMasterWorkDaemon(part)) return undefined;

  return (await withLuxi(env, TIMEOUT_MS, (call) => queryUnfinishedJobs(call, []))).value;
}
