// Collects the facts for `gnt-ha check` from Pacemaker, Ganeti and the nodes.

import { X509Certificate } from 'node:crypto';
import type { Env } from '../env/env.ts';
import { type LuxiCall, luxiOptions, luxiSocket, withLuxi } from '../ganeti/luxi.ts';
import { askNodeReport, fileSizeOn, type NodeReport } from '../ganeti/noded.ts';
import { queryDrbdOptions, queryJobSlots } from '../ganeti/queries.ts';
import { findPacemakerMasters, queryPlacement, roleConfiguration } from '../pacemaker/cib.ts';
import { queryFencing } from '../pacemaker/fencing.ts';
import { countTolerableFailures, readCorosyncConf } from '../pacemaker/membership.ts';
import { describeOutcome } from '../pacemaker/tools.ts';
import { isAboutGuests, readRepairState } from '../state/repair-state.ts';
import { isMaintenanceDaemonRunning } from '../state/run-state.ts';
import { queryLostMonitors, readSetup } from './read-cib.ts';
import type { Answer, CheckFacts, MasterFacts } from './rules/finding.ts';

/** For each question. All are asked at once, so this is also the time of the whole. */
const TIMEOUT_MS = 8_000;

interface Dirs {
  readonly dataDir: string;
  readonly runDir: string;
}

/** Asks everything that `gnt-ha check` needs beyond the snapshot of a pass. Changes nothing. */
export async function observeForCheck(
  env: Env,
  snapshot: CheckFacts['snapshot'],
  dirs: Dirs,
): Promise<CheckFacts> {
  const { answer } = snapshot.cluster;
  const nodes =
    answer.kind === 'ok'
      ? answer.state.nodes.filter(({ type }) => type === 'member' || type === 'remote')
      : [];
  const names = nodes.map(({ name }) => name);
  const [placement, setup, lostMonitors, fencing, master] = await Promise.all([
    queryPlacement(env, TIMEOUT_MS),
    readSetup(env, TIMEOUT_MS),
    queryLostMonitors(env, TIMEOUT_MS),
    queryFencing(env, names, TIMEOUT_MS),
    snapshot.onMaster ? askAsMaster(env, snapshot, dirs) : undefined,
  ]);
  return {
    snapshot,
    placement,
    roleHolders: placement && findPacemakerMasters(placement),
    corosync: readCorosyncConf(env),
    mayFail: countTolerableFailures(env, answer),
    setup,
    lostMonitors,
    fencing,
    certificates: readCertificateEnds(env, dirs.dataDir),
    master,
  };
}

/** The program of ganeti-ha on every node. */
const PROGRAM = '/usr/lib/ganeti-ha/ganeti-ha';

async function askAsMaster(
  env: Env,
  { ssconf }: CheckFacts['snapshot'],
  { dataDir, runDir }: Dirs,
): Promise<MasterFacts> {
  const askLuxid = async <T>(use: (call: LuxiCall) => Promise<T>): Promise<Answer<T>> => {
    const options = luxiOptions(luxiSocket(runDir), TIMEOUT_MS);
    const result = await withLuxi(env, options, use);
    return result.kind === 'ok' ? { kind: 'known', value: result.value } : toUnknown(result.error);
  };
  const [nodes, programs, withoutResources, maxRunningJobs, drbdOptions, maintenanceDaemon] =
    await Promise.all([
      askEachNode(ssconf, async (address): Promise<Answer<NodeReport>> => {
        const answer = await askNodeReport(env, dataDir, address, TIMEOUT_MS);
        return answer.kind === 'ok' ? { kind: 'known', value: answer.report } : toUnknown(answer);
      }),
      askEachNode(ssconf, async (address): Promise<Answer<number | 'missing'>> => {
        const size = await fileSizeOn(env, dataDir, address, PROGRAM, TIMEOUT_MS);
        return typeof size === 'object' ? toUnknown(size) : { kind: 'known', value: size };
      }),
      countNodesWithoutResources(env),
      askLuxid(queryJobSlots),
      askLuxid(queryDrbdOptions),
      maintenanceDaemonState(env),
    ]);
  // The daemon reads the tags of repairs and balancing. It warns about each that has no effect.
  const reasons = readRepairState(env, isAboutGuests)?.reasons ?? [];
  const tagWarnings = reasons.filter(({ code }) => code === 'GNH405').map(({ text }) => text);
  const fromDaemon = { maintenanceDaemon, tagWarnings, instanceProblems: reasons.filter(isAboutGuests) };
  return { nodes, programs, withoutResources, maxRunningJobs, drbdOptions, ...fromDaemon };
}

/** Asks all nodes that are online in Ganeti. */
async function askEachNode<T>(
  { nodeList, offlineNodes, primaryIps }: CheckFacts['snapshot']['ssconf'],
  ask: (address: string) => Promise<Answer<T>>,
): Promise<ReadonlyMap<string, Answer<T>>> {
  const online = nodeList.filter((node) => !offlineNodes.includes(node));
  const answers = online.map(async (node): Promise<readonly [string, Answer<T>]> => {
    const address = primaryIps.get(node);
    return [node, address === undefined ? toUnknown({ message: 'no address is known' }) : await ask(address)];
  });
  return new Map(await Promise.all(answers));
}

function toUnknown({ message }: { readonly message: string }): Answer<never> {
  return { kind: 'unknown', message };
}

/** Finds out whether the maintenance daemon runs on this master, and whether it should. */
export async function maintenanceDaemonState(env: Env): Promise<MasterFacts['maintenanceDaemon']> {
  if (isMaintenanceDaemonRunning(env)) return 'runs';
  const parameters = (await roleConfiguration(env))?.masterParameters;
  return parameters?.maintenance_daemon === 'off' ? 'off' : 'missing';
}

/** Counts nodes for both kinds of instances: with a fixed secondary node, and with shared storage. */
async function countNodesWithoutResources(env: Env): Promise<Answer<number>> {
  const args = ['-L', '--machine-readable', '--no-simulation'];
  const outcome = await env.run({ program: 'hcheck', args, timeoutMs: TIMEOUT_MS });
  const output = outcome.kind === 'exited' ? outcome.stdout : '';
  const count = (name: string): number =>
    Number(new RegExp(`^HCHECK_INIT_CLUSTER_${name}=(\\d+)$`, 'm').exec(output)?.[1] ?? Number.NaN);
  const value = Math.max(count('N1_FAIL'), count('GN1_FAIL'));
  if (Number.isInteger(value)) return { kind: 'known', value };
  if (outcome.kind === 'not-found') return toUnknown({ message: 'hcheck is not installed' });
  const error = 'stderr' in outcome ? /^Error: (.+)$/m.exec(outcome.stderr)?.[1] : undefined;
  return toUnknown({ message: `hcheck: ${error ?? describeOutcome(outcome)}` });
}

/** Certificates that all nodes share. Each node also has a `client.pem`, see `askNodeReport`. */
const SHARED = ['server.pem', 'rapi.pem'] as const;

/** Returns when each of the cluster's certificates ends, in milliseconds since the epoch. */
function readCertificateEnds(
  env: Pick<Env, 'files'>,
  dataDir: string,
): readonly { readonly file: string; readonly endsMs: number | undefined }[] {
  return SHARED.map((name) => {
    const file = `${dataDir}/${name}`;
    const read = env.files.read(file);
    return { file, endsMs: read.kind === 'text' ? endOf(read.text) : undefined };
  });
}

/** Undefined if the text has no certificate. */
function endOf(pem: string): number | undefined {
  try {
    const ms = Date.parse(new X509Certificate(pem).validTo);
    return Number.isNaN(ms) ? undefined : ms;
  } catch {
    return undefined;
  }
}
