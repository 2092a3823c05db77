import { queryGanetiFacts } from '../../cluster/luxid.ts';
import { settingsFromTags } from '../../cluster/rules/settings.ts';
import type { GanetiFacts } from '../../cluster/rules/snapshot.ts';
import type { Env } from '../../env/env.ts';
import { luxiSocket, withLuxi } from '../../ganeti/luxi.ts';
import { resolveName } from '../../ganeti/names.ts';
import { queryCandidatePoolSize, queryConfigValues, queryPrimaries } from '../../ganeti/queries.ts';
import { readSsconf, readSsconfLines, type Ssconf } from '../../ganeti/ssconf.ts';
import { nodesBeingMarked } from '../../nodes/rules/jobs.ts';
import type { OfflineEvent } from '../../nodes/rules/limits.ts';
import { offlineEvents } from '../../nodes/rules/offline.ts';
import { readParameters } from '../../ocf/call.ts';
import { type RoleConfiguration, roleConfiguration } from '../../pacemaker/cib.ts';
import { type CorosyncConfAnswer, readCorosyncConf } from '../../pacemaker/membership.ts';
import { defaultTokenMs } from '../pacemaker/corosync.ts';
import type { ScenarioCluster } from '../scenario/cluster.ts';

/** What only luxid on the master knows of this host's cluster. ssconf does not contain it. */
interface MasterFacts extends GanetiFacts {
  readonly candidatePoolSize: number;
  readonly instances: number;
}

type MasterAnswer =
  | { readonly kind: 'known'; readonly masterFacts: MasterFacts }
  | { readonly kind: 'unknown'; readonly why: string };

const CONNECT_TIMEOUT_MS = 1_000;

const REQUEST_TIMEOUT_MS = 5_000;

/** Asks luxid on this host for the configuration of the cluster. Asks no other node and changes nothing. */
async function askMaster(env: Env, runDir: string, ssconf: Ssconf): Promise<MasterAnswer> {
  const master = ssconf.masterNode;
  const options = {
    socket: luxiSocket(runDir),
    connectTimeoutMs: CONNECT_TIMEOUT_MS,
    requestTimeoutMs: REQUEST_TIMEOUT_MS,
  };
  const asked = await withLuxi(env, options, async (call): Promise<MasterAnswer> => {
    const config = await queryConfigValues(call);
    if (config.masterNode !== master)
      return {
        kind: 'unknown',
        why: `luxid here names ${config.masterNode} as master, but ssconf names ${master}`,
      };
    const [ganeti, primaries, candidatePoolSize] = await Promise.all([
      queryGanetiFacts(call, config, ssconf),
      queryPrimaries(call),
      queryCandidatePoolSize(call),
    ]);
    return { kind: 'known', masterFacts: { ...ganeti, candidatePoolSize, instances: primaries.size } };
  });
  if (asked.kind === 'ok') return asked.value;
  const { kind } = asked.error.failure;
  const isNotRunning = kind === 'no-socket' || kind === 'refused';
  return {
    kind: 'unknown',
    why: isNotRunning ? `only luxid on ${master} knows it` : asked.error.message,
  };
}

interface LiveFacts {
  readonly roles: RoleConfiguration | undefined;
  readonly master: MasterAnswer;
  readonly corosync: CorosyncConfAnswer;
  readonly ssconf: Ssconf;
  readonly fencingSeconds: number;
}

/** Lists what the copy leaves out or assumes. Each item is a sentence without its full stop. */
function listAssumptions({ roles, master, corosync, ssconf, fencingSeconds }: LiveFacts): readonly string[] {
  const asInReadme =
    'the resources are configured as documented, because Pacemaker has no ocf:ganeti:ganeti-node here';
  return [
    `each fencing takes ${fencingSeconds} s and succeeds`,
    ...corosyncAssumptions(corosync, ssconf.nodeList.length),
    'all daemons, disks, clocks and networks are healthy',
    'no resource has failed, is disabled or has a location rule, and there is no simulation file',
    ...(roles === undefined ? [asInReadme] : []),
    ...outOfBandAssumptions(master, ssconf),
    ...(master.kind === 'known' ? listLeftOut(master.masterFacts) : assumptionsWithoutLuxid(master.why)),
  ];
}

function corosyncAssumptions(answer: CorosyncConfAnswer, nodes: number): readonly string[] {
  if (answer.kind === 'unknown') {
    const twoNode = nodes === 2 ? 'with two_node' : 'without two_node';
    return [
      `corosync has its default token for ${nodes} nodes (${defaultTokenMs(nodes)} ms), ${twoNode}: ${answer.message}`,
    ];
  }
  const { others } = answer.conf;
  return others.length === 0 ? [] : [`these settings of corosync have no effect: ${others.join(', ')}`];
}

/** Ganeti records the power state only of nodes that have an out-of-band program. */
function outOfBandAssumptions(master: MasterAnswer, { clusterTags, nodeList }: Ssconf): readonly string[] {
  if (!settingsFromTags([...clusterTags], nodeList.length).usePoweroff) return [];
  if (master.kind === 'unknown') return ['each node has an out-of-band program that works'];
  const { nodes } = master.masterFacts;
  const without = nodes.flatMap(({ name, powered }) => (powered === undefined ? [name] : []));
  if (without.length === nodes.length) return [];
  const also = without.length === 0 ? '' : `, also on ${without.join(', ')}, for which Ganeti has none`;
  return [`the out-of-band program works on each node${also}`];
}

const REPAIRS = 'repairs are not simulated (see: gnt-ha repair --dry-run)';

function assumptionsWithoutLuxid(why: string): readonly string[] {
  return [
    `no node is drained or has tags of ganeti-ha, each can be a master candidate, and the job queue is empty and not drained: not known on this host (${why})`,
    `there are no instances: ${REPAIRS}`,
  ];
}

function listLeftOut({ jobs, instances, nodes }: MasterFacts): readonly string[] {
  const marked = nodes.flatMap(({ name, ownershipTags }) => (ownershipTags.tags.length > 0 ? [name] : []));
  return [
    ...(jobs.length === 0 ? [] : [`Ganeti's unfinished jobs (${jobs.length}) have ended`]),
    ...(instances === 0 ? [] : [`there are no instances (of ${instances}): ${REPAIRS}`]),
    ...(marked.length === 0 ? [] : [`ganeti-ha has never changed ${marked.join(', ')} before`]),
  ];
}

/** A simulated cluster with the configuration of the real cluster of this host. */
type LiveCluster =
  | {
      readonly kind: 'cluster';
      readonly cluster: ScenarioCluster;
      readonly queueDrained: boolean;
      /** Nodes that are offline in Ganeti, and since when. Undefined if this host cannot know it. */
      readonly offlinings: readonly OfflineEvent[] | undefined;
      readonly assumed: readonly string[];
    }
  | { readonly kind: 'unavailable'; readonly message: string };

const MONITOR_SECONDS = 20;

/** As documented. */
const MIGRATION_THRESHOLD = 3;

/** Pacemaker's INFINITY: failures never move the resource. */
const NEVER_MIGRATED = 1_000_000;

/** A working BMC needs about this long. */
const FENCING_SECONDS = 5;

/** Ganeti's default. */
const POOL_SIZE = 10;

/**
 * Copies the real cluster from ssconf and the configurations of Pacemaker and corosync. On the master it also asks
 * luxid, because ssconf does not list drained nodes. No other host is asked. The simulated hosts have Ganeti's names.
 */
export async function copyLiveCluster(env: Env, dataDir: string): Promise<LiveCluster> {
  const read = readSsconf(env.files, dataDir);
  if (read.kind !== 'ok') {
    const why = read.kind === 'missing' ? 'is missing' : read.message;
    return {
      kind: 'unavailable',
      message: `${read.file}: ${why}. Run this on a node of the Ganeti cluster.`,
    };
  }
  const { ssconf } = read;
  const roles = await roleConfiguration(env);
  const { runDir } = readParameters(roles?.nodeParameters ?? {}).parameters;
  const master = await askMaster(env, runDir, ssconf);
  const masterFacts = master.kind === 'known' ? master.masterFacts : undefined;
  const corosync = readCorosyncConf(env);
  const vmCapable = readSsconfLines(env.files, dataDir, 'node_vm_capable');
  const cluster = {
    ...clusterOf(ssconf, roles),
    ...nodesOf(ssconf, masterFacts),
    ...membershipOptions(ssconf, corosync),
    not_vm_capable: ssconf.nodeList.filter(
      (node) => vmCapable.kind === 'lines' && vmCapable.lines.includes(`${node}=False`),
    ),
  };
  return {
    kind: 'cluster',
    cluster,
    queueDrained: masterFacts?.queueDrained ?? false,
    offlinings: masterFacts && offlineEvents({ ganeti: masterFacts, nowMs: env.clock.now() }),
    assumed: listAssumptions({ roles, master, corosync, ssconf, fencingSeconds: FENCING_SECONDS }),
  };
}

type NodeFields = 'candidates' | 'drained' | 'offline' | 'not_master_capable' | 'candidate_pool_size' | 'oob';

type MembershipFields = 'token_seconds' | 'two_node';

function membershipOptions(
  { nodeList }: Ssconf,
  corosync: CorosyncConfAnswer,
): Pick<ScenarioCluster, MembershipFields> {
  if (corosync.kind === 'unknown') return { two_node: nodeList.length === 2 };
  const { tokenMs, twoNode } = corosync.conf;
  return { token_seconds: tokenMs / 1_000, two_node: twoNode };
}

/** The state of the nodes in Ganeti: from luxid if it answered, otherwise from ssconf. */
function nodesOf(ssconf: Ssconf, masterFacts: MasterFacts | undefined): Pick<ScenarioCluster, NodeFields> {
  if (masterFacts === undefined) {
    return {
      candidates: ssconf.masterCandidates,
      drained: [],
      offline: [...ssconf.offlineNodes],
      not_master_capable: [],
      candidate_pool_size: Math.max(POOL_SIZE, ssconf.masterCandidates.length),
      oob: true,
    };
  }
  const nodes = masterFacts.nodes.filter(({ name }) => ssconf.nodeList.includes(name));
  const those = (is: (node: (typeof nodes)[number]) => boolean): string[] =>
    nodes.filter(is).map(({ name }) => name);
  return {
    candidates: those(({ masterCandidate }) => masterCandidate),
    drained: those(({ drained }) => drained),
    // A job already marks this node offline, and the agents count it as offline, too.
    offline: those(({ name, offline }) => offline || nodesBeingMarked(masterFacts).includes(name)),
    not_master_capable: those(({ masterCapable }) => !masterCapable),
    candidate_pool_size: masterFacts.candidatePoolSize,
    oob: nodes.some(({ powered }) => powered !== undefined),
  };
}

function clusterOf(
  ssconf: Ssconf,
  roles: RoleConfiguration | undefined,
): Omit<ScenarioCluster, NodeFields | MembershipFields | 'not_vm_capable'> {
  return {
    hosts: ssconf.nodeList,
    remote: (roles?.remoteNodes ?? []).flatMap((name) => resolveName(name, ssconf.nodeList) ?? []),
    domain: '',
    master: ssconf.masterNode,
    tags: [...ssconf.clusterTags],
    group_tags: [],
    instances: [],
    node_memory: 1,
    node_disk: 1,
    iallocator: '',
    master_form: roles?.promotable === true ? 'promotable' : 'primitive',
    notify: roles?.notify ?? true,
    migration_threshold:
      roles === undefined ? MIGRATION_THRESHOLD : (roles.migrationThreshold ?? NEVER_MIGRATED),
    monitor_seconds: roles?.monitorSeconds ?? MONITOR_SECONDS,
    stonith_enabled: roles?.stonithEnabled ?? true,
    stonith_action: roles?.stonithAction ?? 'off',
    concurrent_fencing: roles?.concurrentFencing ?? true,
    fencing_seconds: FENCING_SECONDS,
    node_parameters: withoutFolders(roles?.nodeParameters),
    master_parameters: withoutFolders(roles?.masterParameters),
  };
}

/** The simulated Ganeti always uses the default folders. */
function withoutFolders({
  data_dir: _dataDir,
  run_dir: _runDir,
  ...rest
}: Readonly<Record<string, string>> = {}): Record<string, string> {
  return rest;
}
