import { findNewestConfiguration, findPossibleCandidates, type PeerAnswer } from '../core/master.ts';
import { findObjection, type NodesWithoutVote, type NoVotingObjection } from '../core/no-voting.ts';
import type { ObservedNodeState } from '../core/node-state.ts';
import type { NetworkAnswer } from '../core/snapshot.ts';
import type { Env } from '../env/env.ts';
import { KNOWN_OFFLINE } from '../env/paths.ts';
import { askConfigurations, pingConfd } from '../ganeti/confd.ts';
import { readOwnConfiguration } from '../ganeti/config.ts';
import { askNodedForMaster, callNoded, isFromNoded, type MasterAnswer, NODED_PORT } from '../ganeti/noded.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { NOT_BEGUN } from '../ocf/deadline.ts';
import { type ActionResult, failure } from '../ocf/result.ts';
import type { ActionContext } from '../ocf/run-agent.ts';

/** A running ConfD answers within a few milliseconds. Dead nodes must not delay the caller. */
const PING_TIMEOUT_MS = 200;

/** For a noded that has accepted the connection. It starts a process per call, which is slow while a host boots. */
const PROOF_TIMEOUT_MS = 2_000;

/**
 * Returns the nodes that answer over the network. They are running, even if they were fenced: after a reboot Ganeti's
 * daemons start seconds before Pacemaker. ConfD uses UDP, which our firewall rules do not block, but it may run only
 * on candidates. All nodes run noded.
 */
export async function findAnsweringNodes(
  env: Env,
  dataDir: string,
  nodes: readonly string[],
  ssconf: Ssconf,
): Promise<readonly string[]> {
  const asked = await askNetwork(env, dataDir, nodes, ssconf);
  return asked.filter(({ answers }) => answers === true).map(({ node }) => node);
}

/**
 * Asks ConfD and noded of each node. Only an answer with the key or certificate of this cluster counts. Otherwise any
 * host could take the address of a dead node, and that node would never be marked offline.
 */
export function askNetwork(
  env: Env,
  dataDir: string,
  nodes: readonly string[],
  { primaryIps }: Pick<Ssconf, 'primaryIps'>,
): Promise<readonly NetworkAnswer[]> {
  return Promise.all(
    nodes.map(async (node) => {
      const answer = await askAddress(env, dataDir, primaryIps.get(node));
      return { node, ...answer, atMs: env.clock.now() };
    }),
  );
}

async function askAddress(
  env: Env,
  dataDir: string,
  address: string | undefined,
): Promise<Pick<NetworkAnswer, 'answers' | 'what'>> {
  if (address === undefined) return { answers: false, what: 'not asked: no address is known' };
  const [ping, noded] = await Promise.all([
    pingConfd(env, dataDir, address, PING_TIMEOUT_MS),
    probeNodedAt(env, dataDir, address),
  ]);
  if (ping.kind === 'answered') return { answers: true, what: `ConfD answers at ${address}` };
  switch (noded) {
    case 'answers':
      return { answers: true, what: `noded answers at ${address}` };
    case 'stranger': {
      const what = `a program answers at ${address}, without the certificate of this cluster`;
      return { answers: 'stranger', what };
    }
    case 'silent':
      return { answers: false, what: `${address}: ${ping.reason}` };
    case 'not-asked':
      return { answers: undefined, what: 'not asked: no time was left' };
    default:
      return noded satisfies never;
  }
}

/** A refused connection proves nothing about the node: our own firewall rules refuse connections too. */
async function probeNodedAt(
  env: Env,
  dataDir: string,
  address: string,
): Promise<'answers' | 'stranger' | 'silent' | 'not-asked'> {
  const connected = await env.net.probeTcp(address, NODED_PORT, PING_TIMEOUT_MS);
  if (connected.kind === 'failed') return connected.code === NOT_BEGUN ? 'not-asked' : 'silent';
  const answer = await callNoded(env, dataDir, address, 'version', [], PROOF_TIMEOUT_MS);
  if (answer.kind === 'ok' || isFromNoded(answer)) return 'answers';
  return answer.code === NOT_BEGUN ? 'not-asked' : 'stranger';
}

/**
 * Returns the master in the ssconf of `node`, as its noded reports it. Undefined if the address is unknown, noded
 * does not answer in time, or it rejects our certificate.
 */
export async function masterByNoded(
  env: Env,
  dataDir: string,
  { primaryIps }: Pick<Ssconf, 'primaryIps'>,
  node: string,
  timeoutMs?: number,
): Promise<string | undefined> {
  const peerReport = await askMasterOf(env, dataDir, { primaryIps }, node, timeoutMs);
  return peerReport.kind === 'names' ? peerReport.master : undefined;
}

/** Like `masterByNoded`, but distinguishes a rejected certificate from no answer. */
async function askMasterOf(
  env: Env,
  dataDir: string,
  { primaryIps }: Pick<Ssconf, 'primaryIps'>,
  node: string,
  timeoutMs?: number,
): Promise<MasterAnswer> {
  const address = primaryIps.get(node);
  return address === undefined
    ? { kind: 'silent' }
    : await askNodedForMaster(env, dataDir, address, timeoutMs);
}

/** noded starts a process for each call, which is slow on a busy node. */
const MASTER_NAME_TIMEOUT_MS = 2_000;

/**
 * Asks noded of all other nodes at once which master is in their ssconf. Undefined: the node did not answer in time.
 * This takes the full `timeoutMs` if one does not.
 */
export async function askAllForMaster(
  env: Env,
  dataDir: string,
  ssconf: Pick<Ssconf, 'nodeList' | 'primaryIps'>,
  me: string,
  timeoutMs = MASTER_NAME_TIMEOUT_MS,
): Promise<ReadonlyMap<string, string | undefined>> {
  const others = ssconf.nodeList.filter((node) => node !== me);
  const named = await Promise.all(
    others.map(async (node) => [node, await masterByNoded(env, dataDir, ssconf, node, timeoutMs)] as const),
  );
  return new Map(named);
}

/** The answers of the other candidates, and the serial of this node. */
interface Poll {
  readonly peerAnswers: readonly PeerAnswer[];
  readonly mySerial: number | undefined;
}

/** Asks ConfD of all other candidates for master and serial at once. Takes `timeoutMs` if one does not answer. */
export async function pollCandidates(
  env: Env,
  dataDir: string,
  ssconf: Ssconf,
  me: string,
  timeoutMs = 1_000,
): Promise<Poll> {
  const others = ssconf.masterCandidates.flatMap((node) => {
    const address = ssconf.primaryIps.get(node);
    return node === me || address === undefined ? [] : [{ node, address }];
  });
  const own = readOwnConfiguration(env, dataDir);
  const answers = await askConfigurations(
    env,
    dataDir,
    others.map(({ address }) => address),
    timeoutMs,
  );
  const peerAnswers = others.map(({ node, address }): PeerAnswer => {
    const report = answers.find((answer) => answer.address === address)?.report;
    return { peer: node, report: report ?? { kind: 'silent', reason: 'not asked' } };
  });
  return { peerAnswers, mySerial: own.kind === 'known' ? own.serial : undefined };
}

const VOTER_TIMEOUT_MS = 1_000;

const NOT_ASKED: PeerAnswer['report'] = { kind: 'silent', reason: 'not asked' };

/**
 * Returns why luxid and wconfd must not start without Ganeti's vote, or undefined. All nodes are asked at once. Takes
 * 1 s if one does not answer.
 */
export async function objectionToNoVoting(
  env: Env,
  dataDir: string,
  ssconf: Ssconf,
  me: string,
  withoutVote: NodesWithoutVote,
): Promise<NoVotingObjection | undefined> {
  const masterCandidates = [...withoutVote.offlineMembers, ...withoutVote.absent];
  if (masterCandidates.length === 0) return undefined;
  const [{ peerAnswers, mySerial }, ...nodedReports] = await Promise.all([
    pollCandidates(env, dataDir, { ...ssconf, masterCandidates }, me, VOTER_TIMEOUT_MS),
    ...masterCandidates.map(async (peer) => {
      return { peer, noded: await askMasterOf(env, dataDir, ssconf, peer, VOTER_TIMEOUT_MS) };
    }),
  ]);
  const report = new Map(peerAnswers.map((one) => [one.peer, one.report]));
  const completeReports = nodedReports.map((peerReport) => ({
    ...peerReport,
    report: report.get(peerReport.peer) ?? NOT_ASKED,
  }));
  return findObjection(completeReports, withoutVote, ssconf, me, mySerial);
}

/**
 * Returns the serial of the newer configuration in which this node is offline, or undefined. Ganeti sends no updates
 * to offline nodes, so the own configuration does not show this. The serial is stored, because after the death of the
 * master no other node may be able to report it.
 * Scenario: `an-offline-node-does-not-take-the-role-when-the-master-fails`.
 */
export function readKnownOfflineSerial(env: Env, dataDir: string): number | undefined {
  const file = env.files.read(KNOWN_OFFLINE);
  if (file.kind !== 'text') return undefined;
  const serial = Number(file.text.trim());
  const own = readOwnConfiguration(env, dataDir);
  return own.kind === 'known' && own.serial >= serial ? undefined : serial;
}

/** Survives a reboot, because the outdated configuration does too. */
export function rememberOffline({ files }: Env, serial: number): void {
  const text = `${serial}\n`;
  const known = files.read(KNOWN_OFFLINE);
  if (known.kind !== 'text' || known.text !== text) files.write(KNOWN_OFFLINE, text);
}

export function forgetOffline({ files }: Env): void {
  if (files.stat(KNOWN_OFFLINE).kind === 'file') files.remove(KNOWN_OFFLINE);
}

const LIVING_TIMEOUT_MS = 1_000;

/** Enough to repeat a question once. Most of these nodes are down and do not answer. */
const AWAY_TIMEOUT_MS = 400;

/**
 * Refuses a failover if another node has, or may have, a newer configuration. `gnt-cluster master-failover` does not
 * compare serials, so changes would be lost (Ganeti issue 1242). `stale_config=allow` accepts candidates that do not
 * answer, but never a newer serial. Fenced nodes are not asked, because that would delay the failover.
 * Scenario: `a-candidate-with-older-configuration-does-not-take-the-role`.
 */
export async function refuseOlderConfiguration(
  context: ActionContext,
  ssconf: Ssconf,
  me: string,
  states: readonly ObservedNodeState[],
): Promise<ActionResult | undefined> {
  const { env, parameters } = context;
  const nodesThatAre = (kind: 'member' | 'fenced'): ReadonlySet<string> =>
    new Set(states.filter(({ state }) => state === kind).map(({ node }) => node));
  const living = nodesThatAre('member');
  const dead = nodesThatAre('fenced');
  const poll = (masterCandidates: readonly string[], timeoutMs: number): ReturnType<typeof pollCandidates> =>
    pollCandidates(env, parameters.dataDir, { ...ssconf, masterCandidates }, me, timeoutMs);
  const away = ssconf.masterCandidates.filter((node) => !living.has(node) && !dead.has(node));
  const recentCandidates = findPossibleCandidates(ssconf).filter((node) => living.has(node));
  const [{ peerAnswers, mySerial }, others] = await Promise.all([
    poll(
      ssconf.masterCandidates.filter((node) => living.has(node)),
      LIVING_TIMEOUT_MS,
    ),
    poll([...away, ...recentCandidates], AWAY_TIMEOUT_MS),
  ]);
  const all = [...peerAnswers, ...others.peerAnswers];
  const newest = findNewestConfiguration(mySerial, me, all);
  if (newest !== undefined) {
    return failure(
      'GNH103',
      `${newest.what}; the role was not taken here, because changes would be lost. Let ${newest.peer} take it.`,
    );
  }
  const known = readKnownOfflineSerial(env, parameters.dataDir);
  if (known !== undefined && parameters.staleConfig !== 'allow') {
    return failure(
      'GNH103',
      `${me} was marked offline in Ganeti (serial ${known}, here ${mySerial ?? 'unreadable'}), and the master that did this is down; the role was not taken here, because changes would be lost. Bring ${ssconf.masterNode} back.`,
    );
  }
  return refuseUnknownSerials(context, mySerial, peerAnswers);
}

/** Refuses a failover if the serial here or on a member is not known, unless `stale_config=allow` is set. */
function refuseUnknownSerials(
  { env, parameters }: ActionContext,
  mySerial: number | undefined,
  peerAnswers: readonly PeerAnswer[],
): ActionResult | undefined {
  const silent = peerAnswers.filter(({ report }) => report.kind === 'silent').map(({ peer }) => peer);
  if (mySerial !== undefined && silent.length === 0) return undefined;
  const what =
    mySerial === undefined
      ? 'the serial of the configuration here cannot be read'
      : `no configuration serial from ${silent.join(', ')}`;
  if (parameters.staleConfig === 'allow') {
    env.log('warning', `GNH104 ${what}; continuing, because stale_config=allow`);
    return undefined;
  }
  return failure(
    'GNH104',
    `${what}, so a newer configuration may exist; the role was not taken. Run there: daemon-util start ganeti-confd`,
  );
}
