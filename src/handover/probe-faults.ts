// Probes for the faults of a host that its files do not show: a lost primary network, and on the master a
// Ganeti daemon that does not work.

import { isCutOffFromPrimaryNetwork } from '../cluster/primary-network.ts';
import { isDaemonMonitoringEnabled } from '../cluster/rules/pass-settings.ts';
import type { ClusterSnapshot } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { parenthesize } from '../env/format.ts';
import {
  type DaemonFault,
  isDaemonDeadOrHung,
  probeLuxid,
  probeNoded,
  probeWconfd,
} from '../ganeti/probes.ts';
import type { OwnNodeIdentity } from '../master/rules/role.ts';
import { readRingAgeMs } from '../pacemaker/membership.ts';
import { Reason } from '../problems/codes.ts';
import {
  type HostFault,
  hasAnsweredLate,
  type MasterWorkDaemon,
  trackProbedFault,
} from '../state/host-faults.ts';
import { readMasterRoleRunState } from '../state/run-state.ts';
import { describeLostPrimaryNetwork, findGracePeriodMs, isRecoveryWaiting } from './rules/probed-faults.ts';

const PROBE_TIMEOUT_MS = 5_000;

/** A daemon without which the master cannot work, and what is wrong with it. */
export interface BrokenDaemon extends DaemonFault {
  readonly daemon: MasterWorkDaemon;
}

/**
 * Returns the first daemon that does not work on this master, in the order in which the daemons depend on
 * each other. Daemons that Pacemaker restarts in full mode are left out.
 */
export async function findBrokenDaemon(
  env: Env,
  { me, ssconf }: OwnNodeIdentity,
  timeoutMs = PROBE_TIMEOUT_MS,
): Promise<BrokenDaemon | undefined> {
  const address = ssconf.primaryIps.get(me);
  const hasRole = ssconf.masterNode === me && readMasterRoleRunState(env) === 'started';
  if (!hasRole || address === undefined) return undefined;

  const [noded, wconfd, luxid] = await Promise.all([
    probeNoded(env, address, timeoutMs),
    probeWconfd(env, timeoutMs),
    probeLuxid(env, timeoutMs),
  ]);

  const isNodedBroken = noded.kind !== 'ok' && isDaemonDeadOrHung(noded);
  if (isNodedBroken && !isDaemonMonitoringEnabled(ssconf.clusterTags, 'node')) {
    return { ...noded, daemon: 'ganeti-noded' };
  }

  if (isDaemonMonitoringEnabled(ssconf.clusterTags, 'master')) return undefined;
  if (wconfd.kind !== 'ok') return { ...wconfd, daemon: 'ganeti-wconfd' };
  return luxid.kind === 'ok' ? undefined : { ...luxid, daemon: 'ganeti-luxid' };
}

/** Returns the fault of this host's primary network or of the `broken` daemon, once that fault has lasted. */
export async function findLastingFault(
  env: Env,
  self: OwnNodeIdentity,
  cluster: ClusterSnapshot,
  broken: BrokenDaemon | undefined,
): Promise<HostFault | undefined> {
  const { me, ssconf } = self;
  const isCutOff = await isCutOffFromPrimaryNetwork(env, self, cluster);

  const lastedMs = trackProbedFault(env, isCutOff ? 'network' : broken?.daemon);
  const graceMs = findGracePeriodMs({
    isStoppedDaemon: !isCutOff && broken?.kind === 'dead',
    isSlowDaemon: !isCutOff && broken?.kind === 'hung' && hasAnsweredLate(env),
    isRecoveryWaiting: isRecoveryWaiting(cluster, ssconf, readRingAgeMs(env)),
  });
  if (lastedMs < graceMs) return undefined;

  if (isCutOff) return { part: 'network', problem: describeLostPrimaryNetwork(me, ssconf) };
  if (broken === undefined) return undefined;

  const { daemon, kind, message } = broken;
  const code = daemon === 'ganeti-noded' ? Reason.nodedSilent : Reason.masterDaemonSilent;
  const text = `${daemon} is ${kind} ${parenthesize(message)}; this node cannot work as master.`;
  return { part: daemon, problem: { code, text }, isStopped: kind === 'dead' };
}
