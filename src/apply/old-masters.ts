import { pendingJobs } from '../core/jobs.ts';
import { type ClusterSnapshot, findNodeState } from '../core/snapshot.ts';
import { majorityMaster, masterByNoded, without } from '../core/votes.ts';
import type { Env } from '../env/env.ts';
import { MASTER_IP_MISSING, MASTER_STEPPED_DOWN, MASTER_TAKEN } from '../env/paths.ts';
import type { CandidateReport } from '../ganeti/confd.ts';
import { readOwnConfiguration } from '../ganeti/config.ts';
import { failDeadJob, submitJob, type UnfinishedJob } from '../ganeti/jobs.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { type MasterNetwork, removeMasterIpOn, stopMasterDaemonsOn } from '../ganeti/noded.ts';
import { activateMasterIpAddress } from '../ganeti/opcodes.ts';
import { queryConfigValues, queryMasterNetwork } from '../ganeti/queries.ts';
import { readMasterNode, type Ssconf } from '../ganeti/ssconf.ts';
import { askMasterOf, askPeers } from '../observe/peers.ts';
import type { EventLog } from '../state/event-log.ts';
import type { JobSource, PassContext } from './jobs.ts';

/** The master IP is requested at most this often. The job fails as long as the old master still has the address. */
const MASTER_IP_RETRY_MS = 15_000;

/**
 * After the role was taken or found here, saves whether the master IP is still missing. If another host still has the
 * address after 30 s, Ganeti's failover goes on without it. luxid at boot does not wait for it at all.
 */
export function saveMasterIpState(env: Env, ssconf: Ssconf): void {
  if (hasMasterIp(env, ssconf)) env.files.remove(MASTER_IP_MISSING);
  else env.files.write(MASTER_IP_MISSING, `${env.clock.now()}\n`);
}

/** Whether the master IP is still missing since the role was taken. Normally this checks only one file. */
export function isMasterIpMissing(env: Env, ssconf: Ssconf): boolean {
  if (env.files.stat(MASTER_IP_MISSING).kind !== 'file') return false;
  if (!hasMasterIp(env, ssconf)) return true;
  env.files.remove(MASTER_IP_MISSING);
  return false;
}

/** Makes Ganeti activate the master IP here. Ganeti's script checks that no other host has it. Throws LuxiError. */
export async function requestMasterIp(
  call: LuxiCall,
  ssconf: Ssconf,
  from: JobSource,
  eventLog: EventLog,
): Promise<void> {
  const text = `this node is master, but does not have the master IP ${ssconf.masterIp}`;
  eventLog.report(
    'GNH114',
    `${text}; its activation is tried again. If it stays missing, find its host: arping -D -c 3 ${ssconf.masterIp}`,
  );
  const pending = pendingJobs(eventLog.entries()).some(({ what }) => what === 'master-ip');
  const last = eventLog.entries().findLast(({ event }) => event === 'master-ip-submitted');
  if (pending || (last !== undefined && Math.abs(from.nowMs - last.at) < MASTER_IP_RETRY_MS)) return;
  const job = await submitJob(call, [
    activateMasterIpAddress({ source: from.source, text, nowMs: from.nowMs }),
  ]);
  eventLog.add({ event: 'master-ip-submitted', node: ssconf.masterNode, job, text });
}

function hasMasterIp(env: Env, ssconf: Ssconf): boolean {
  return ssconf.masterIp === '' || env.host.addresses().includes(ssconf.masterIp);
}

/**
 * When the other candidates are asked to stop their master daemons, in milliseconds after the role was taken. A luxid
 * that was voting at that time comes up some seconds later. If its vote waits for a dead node, it takes even longer.
 */
const STOP_ROUNDS_MS: readonly number[] = [0, 20_000, 60_000];

/** Stored instead of the old master's name if that name is not known. */
const UNKNOWN_MASTER = '-';

/** The rounds in which a new master asks the other candidates to stop their master daemons. */
export interface StopRounds {
  readonly due: boolean;
  /** True if the role was taken here: then the next round must come soon. Otherwise the next pass is soon enough. */
  readonly urgent: boolean;
  /** The old master from which Ganeti's failover on this node took the role. Undefined if the role was found here. */
  readonly takenFrom: string | undefined;
  /** After the last round: the candidates that no round has reached. */
  readonly unconfirmed: readonly string[];
  /** Saves that the round is done, and which candidates it did not reach. Returns whether another round follows. */
  saveRound(unreached: readonly string[]): boolean;
  /** After the last round: saves which candidates are still not reached. */
  saveUnconfirmed(unreached: readonly string[]): void;
}

/**
 * Ganeti's failover still runs, but luxid already answers here, so a pass may begin. The first round counts as done,
 * because the failover itself stops the old master.
 */
export function saveFailoverRunning({ files, clock }: Env, from: string): void {
  files.write(MASTER_TAKEN, `${clock.now()} 1 ${from}\n`);
}

/** Ganeti's failover on this node has taken the role from another node. */
export function saveFailoverDone({ files, clock }: Env, from: string): void {
  files.write(MASTER_TAKEN, `${clock.now()} 0 ${from}\n`);
}

/**
 * Returns undefined if no round is left and every candidate was reached. Without a file, the role was found here
 * after a boot or a manual failover. One round is due then, because that failover may have died before it stopped the
 * old master. If the saved time is in the future, the clock was set back, and the round is due at once.
 */
export function readStopRounds({ files, clock }: Env): StopRounds | undefined {
  const file = files.read(MASTER_TAKEN);
  if (file.kind === 'unreadable') return undefined;
  const text = file.kind === 'text' ? file.text : `0 ${STOP_ROUNDS_MS.length - 1} ${UNKNOWN_MASTER}`;
  const [taken, made, from = UNKNOWN_MASTER, ...unconfirmed] = text.trim().split(' ');
  const at = Number(taken);
  const atMs = Number.isFinite(at) && at <= clock.now() ? at : 0;
  const before = Number.isSafeInteger(Number(made)) ? Number(made) : 0;
  const save = (count: number, unreached: readonly string[]): boolean => {
    const more = count < STOP_ROUNDS_MS.length;
    files.write(MASTER_TAKEN, `${[atMs, count, from, ...(more ? [] : unreached)].join(' ')}\n`);
    return more;
  };
  const next = STOP_ROUNDS_MS[before];
  if (next === undefined && unconfirmed.length === 0) return undefined;
  return {
    due: next !== undefined && clock.now() - atMs >= next,
    urgent: next !== undefined && file.kind === 'text',
    takenFrom: from === UNKNOWN_MASTER ? undefined : from,
    unconfirmed: next === undefined ? unconfirmed : [],
    saveRound: (unreached) => save(before + 1, unreached),
    saveUnconfirmed: (unreached) => void save(STOP_ROUNDS_MS.length, unreached),
  };
}

/**
 * Ends the jobs that ran on the old master when it died. Otherwise they would block repairs for five minutes. Returns
 * the other jobs. If the old master may still run, its jobs may, too, and are not ended. Throws LuxiError.
 */
export async function failJobsOfDeadMaster(
  call: LuxiCall,
  { env, parameters: { dataDir } }: PassContext,
  cluster: ClusterSnapshot,
  jobs: readonly UnfinishedJob[],
): Promise<readonly UnfinishedJob[]> {
  const oldMaster = readStopRounds(env)?.takenFrom;
  if (oldMaster === undefined || findNodeState(cluster, oldMaster) !== 'fenced') return jobs;
  const left: UnfinishedJob[] = [];
  for (const job of jobs) {
    if (await failDeadJob(call, env.files, dataDir, job.id))
      env.log('info', `job ${job.id} (${job.summary.join(', ')}) ended when ${oldMaster} failed`);
    else left.push(job);
  }
  return left;
}

/** Short, because most of the nodes that do not answer are switched off. */
const NODED_TIMEOUT_MS = 1_000;

/**
 * Stops master daemons on candidates that no round has reached, as soon as they answer. An old master that was
 * isolated during the failover still works alone and has the master IP. If it has left Pacemaker or is in standby, no
 * agent stops it. Returns the nodes that still have to be stopped.
 * Scenario: `an-isolated-old-master-is-stopped-as-soon-as-it-is-reachable-again`.
 */
async function stopRejoinedMasters(
  worker: PassContext,
  unconfirmed: readonly string[],
  takenFrom: string | undefined,
  masterNetwork: () => Promise<MasterNetwork | undefined>,
  eventLog: EventLog,
): Promise<readonly string[]> {
  const { env, ssconf, parameters } = worker;
  const { dataDir } = parameters;
  const unconfirmedNodes = await Promise.all(
    unconfirmed.map(async (node) => {
      const address = ssconf.primaryIps.get(node);
      if (address === undefined) return [];
      const { named, report } = await askOldMaster(worker, node);
      // noded does not answer. If ConfD does, the node is up, and its master daemons may still run.
      if (named === undefined) {
        const suspect = report.kind !== 'silent' && (takenFrom === undefined || takenFrom === node);
        if (suspect && (await isOwnNodedAnswering(worker))) reportSilentNoded(node, eventLog);
        return [node];
      }
      // A node that names another master is stopped only if its configuration is surely older than the one here.
      if (named !== ssconf.masterNode && !(await isOlder(worker, report, node === takenFrom, named))) {
        eventLog.report(
          'GNH109',
          `${node} names ${named} as master, and its configuration may be newer than the one here; its master daemons were not stopped. Run on each candidate: gnt-cluster getmaster`,
        );
        return [node];
      }
      const network = await masterNetwork();
      // The role may be moving to this very node at the moment.
      if (!isStillMaster(worker)) return [node];
      const failed =
        network === undefined
          ? 'luxid here does not report the network of the master IP'
          : ((await stopMasterDaemonsOn(env, dataDir, address)) ??
            (await removeMasterIpOn(env, dataDir, address, ssconf.masterIp, network)));
      if (failed === undefined)
        env.log('info', `${node} is back; its master daemons were stopped and its master IP removed`);
      else env.log('warning', `${node} is back, but may still have the master daemons or IP: ${failed}`);
      return failed === undefined ? [] : [node];
    }),
  );
  return unconfirmedNodes.flat();
}

function isStillMaster({ env, ssconf, parameters }: PassContext): boolean {
  if (env.files.stat(MASTER_STEPPED_DOWN).kind !== 'missing') return false;
  const master = readMasterNode(env.files, parameters.dataDir);
  return master.kind === 'ok' && master.name === ssconf.masterNode;
}

/** If the node has left Pacemaker, nothing else stops its master daemons. So an administrator has to act. */
function reportSilentNoded(node: string, eventLog: EventLog): void {
  eventLog.report(
    'GNH109',
    `${node} is up, but its noded does not answer; master daemons that may still run there could not be stopped. Run on ${node}: /usr/lib/ganeti/daemon-util start ganeti-noded`,
  );
}

/** Whether noded on this host answers. If not, the problem is here: a wrong certificate, or no time left. */
async function isOwnNodedAnswering({ env, ssconf, parameters: { dataDir } }: PassContext): Promise<boolean> {
  const named = await askMasterOf(env, dataDir, ssconf, {
    node: ssconf.masterNode,
    timeoutMs: NODED_TIMEOUT_MS,
  });
  return named !== undefined;
}

/** Each node is asked by itself. Waiting for silent nodes would make its answer old before its daemons are stopped. */
async function askOldMaster(
  { env, ssconf, parameters }: PassContext,
  node: string,
): Promise<{ readonly named: string | undefined; readonly report: CandidateReport }> {
  const peers = await askPeers(env, parameters.dataDir, ssconf, [
    { ask: 'noded', nodes: [node], timeoutMs: NODED_TIMEOUT_MS },
    { ask: 'confd', nodes: [node] },
  ]);
  const report = peers.peerAnswers[0]?.report ?? { kind: 'silent', reason: 'not asked' };
  return { named: masterByNoded(peers, node), report };
}

/** Here silence means that a node's master daemons are stopped. So slow nodes get more time than elsewhere. */
const MAJORITY_TIMEOUT_MS = 4_000;

/**
 * Whether a node that names another master has an older configuration than this one. If its ConfD is silent, the
 * serial is not known. Then only the old master of our own failover counts as older, unless most nodes agree with it.
 */
async function isOlder(
  { env, ssconf, parameters: { dataDir } }: PassContext,
  report: CandidateReport,
  wasMaster: boolean,
  named: string,
): Promise<boolean> {
  if (report.kind !== 'answered') {
    if (!wasMaster) return false;
    const nodes = without(ssconf.nodeList, ssconf.masterNode);
    const all = await askPeers(env, dataDir, ssconf, [
      { ask: 'noded', nodes, timeoutMs: MAJORITY_TIMEOUT_MS },
    ]);
    return majorityMaster(all, ssconf.nodeList) !== named;
  }
  const own = readOwnConfiguration(env, dataDir);
  return own.kind === 'known' && report.serial < own.serial;
}

/**
 * Stops master daemons that still run on other master candidates. `gnt-cluster master-failover` does this only once
 * and only for the previous master, so it misses a luxid that starts later. Candidates that do not answer are
 * retried. Returns whether the next monitor has to check again.
 * Scenario: `a-successor-that-reboots-as-master-stops-the-old-master`.
 */
export async function stopOldMasters(
  worker: PassContext,
  reachable: ReadonlySet<string>,
  masterIpMissing: boolean,
  eventLog: EventLog,
): Promise<boolean> {
  const { env, ssconf } = worker;
  const rounds = readStopRounds(env);
  if (rounds === undefined && !masterIpMissing) return false;
  const due = rounds?.due === true;
  const more = rounds?.urgent === true;
  if (!due && !masterIpMissing && more) return true;
  const { masterNode } = ssconf;
  const luxid = await worker.luxid.use(queryConfigValues);
  // ssconf may be stale. A luxid that answers has won its vote.
  if (luxid.kind === 'failed' || luxid.value.masterNode !== masterNode) return more;
  // Not in the call for the master IP: it comes first, and must not delay marking dead nodes offline.
  if (rounds !== undefined && rounds.unconfirmed.length > 0 && !masterIpMissing) {
    const unconfirmed = onlineCandidates(worker, rounds.unconfirmed);
    let asked: Promise<MasterNetwork | undefined> | undefined;
    const network = (): Promise<MasterNetwork | undefined> => (asked ??= masterNetwork(worker));
    rounds.saveUnconfirmed(
      await stopRejoinedMasters(worker, unconfirmed, rounds.takenFrom, network, eventLog),
    );
  }
  if (!due && !masterIpMissing) return more;
  // The master IP is missing here, so the other candidates have to drop it, too.
  const network = masterIpMissing ? await masterNetwork(worker) : undefined;
  // Also nodes in standby or maintenance, or without Pacemaker: no agent there stops the daemons.
  const others = ssconf.masterCandidates.filter((node) => node !== masterNode && reachable.has(node));
  const stopped = (await Promise.all(others.map((node) => stopOneOldMaster(worker, node, network)))).flat();
  const nodesText = stopped.join(', ');
  if (masterIpMissing && nodesText !== '')
    env.log('info', `asked again to stop their master daemons and to remove the master IP: ${nodesText}`);
  if (!due) return more;
  const candidates = onlineCandidates(worker, ssconf.masterCandidates);
  return rounds.saveRound(candidates.filter((node) => !stopped.includes(node)));
}

/** Leaves out offline nodes, but not lost ones: a lost node may come back in standby, where no agent runs. */
function onlineCandidates({ ssconf }: PassContext, nodes: readonly string[]): readonly string[] {
  return nodes.filter(
    (node) =>
      node !== ssconf.masterNode &&
      ssconf.masterCandidates.includes(node) &&
      !ssconf.offlineNodes.includes(node),
  );
}

/**
 * Asks one node to stop its master daemons, but only if it names this master itself. Then nothing of the role may run
 * there. Returns the node's name if it has stopped them, so that a failure is tried again.
 */
async function stopOneOldMaster(
  { env, ssconf, parameters: { dataDir } }: PassContext,
  node: string,
  network: MasterNetwork | undefined,
): Promise<readonly string[]> {
  const address = ssconf.primaryIps.get(node);
  if (address === undefined) return [];
  const named = await askMasterOf(env, dataDir, ssconf, { node, timeoutMs: NODED_TIMEOUT_MS });
  if (named !== ssconf.masterNode) return [];
  const failed = await stopMasterDaemonsOn(env, dataDir, address);
  if (failed !== undefined)
    env.log('warning', `the master daemons on ${node} could not be stopped: ${failed}`);
  const kept = network && (await removeMasterIpOn(env, dataDir, address, ssconf.masterIp, network));
  if (kept !== undefined) env.log('warning', `the master IP could not be removed from ${node}: ${kept}`);
  return failed === undefined ? [node] : [];
}

async function masterNetwork({ luxid }: PassContext): Promise<MasterNetwork | undefined> {
  const answer = await luxid.use(queryMasterNetwork);
  return answer.kind === 'ok' ? answer.value : undefined;
}
