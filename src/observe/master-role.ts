import {
  checkMasterRole,
  findPossibleCandidates,
  type MasterQuestion,
  type RoleCheck,
  type RoleFacts,
} from '../core/master.ts';
import type { Env } from '../env/env.ts';
import { askConfigurations } from '../ganeti/confd.ts';
import { readOwnConfiguration } from '../ganeti/config.ts';
import { readDaemonState } from '../ganeti/daemons.ts';
import { readMasterNode, readSsconf, type Ssconf } from '../ganeti/ssconf.ts';
import type { Parameters } from '../ocf/call.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import type { Simulations } from '../ocf/simulation.ts';
import { askLuxid } from './luxid.ts';
import { askAllForMaster, pollCandidates } from './peers.ts';
import { findOwnName, ganetiPresence } from './self.ts';

interface RoleContext {
  readonly env: Env;
  readonly parameters: Parameters;
  readonly simulations: Simulations;
}

const LUXID_TIMEOUT_MS = 2_000;

/** Short, because most of these nodes are really no candidates and do not answer. */
const RECENT_CANDIDATES_TIMEOUT_MS = 400;

/**
 * Finds out whether this node is really the master, as its ssconf claims. Asks only what `checkMasterRole` needs.
 * `thorough`: luxid alone is not enough, noded of all nodes is asked too.
 */
export async function confirmMasterRole(
  context: RoleContext,
  ssconf: Ssconf,
  me: string,
  thorough = false,
): Promise<RoleCheck> {
  const { env, parameters, simulations } = context;
  const unreachable = simulations.active('votes-unreachable');
  if (unreachable !== undefined) return { kind: 'doubtful', message: unreachable };
  const { peerAnswers, mySerial } = await pollCandidates(env, parameters.dataDir, ssconf, me);
  const hasLuxidProcess = readDaemonState(env, parameters.runDir, 'ganeti-luxid').kind === 'running';
  let facts: RoleFacts = { me, ssconf, thorough, mySerial, hasLuxidProcess, candidates: peerAnswers };
  for (;;) {
    const role = checkMasterRole(facts);
    if (role.kind !== 'ask') return role;
    facts = { ...facts, ...(await answerQuestion(role.question, context, ssconf, me)) };
  }
}

async function answerQuestion(
  question: MasterQuestion,
  { env, parameters: { dataDir, runDir } }: RoleContext,
  ssconf: Ssconf,
  me: string,
): Promise<Partial<RoleFacts>> {
  switch (question) {
    case 'recent-candidates': {
      const asked = { ...ssconf, masterCandidates: findPossibleCandidates(ssconf) };
      const { peerAnswers } = await pollCandidates(env, dataDir, asked, me, RECENT_CANDIDATES_TIMEOUT_MS);
      return { recentCandidates: peerAnswers };
    }
    case 'luxid': {
      const luxid = await askLuxid(env, runDir, LUXID_TIMEOUT_MS);
      return { luxid: { masterNode: luxid.kind === 'answers' ? luxid.masterNode : undefined } };
    }
    case 'noded':
      return { noded: await askAllForMaster(env, dataDir, ssconf, me) };
    default:
      return question satisfies never;
  }
}

/** The role of this node in Ganeti, as far as it is known. */
export type Role =
  | { readonly kind: 'not-installed' }
  /** Ganeti is installed, but this node belongs to no cluster. */
  | { readonly kind: 'no-cluster' }
  /** `unreadable`: ssconf cannot be read. `name-unknown`: the Ganeti name of this node is unknown. */
  | { readonly kind: 'unreadable'; readonly message: string }
  | { readonly kind: 'name-unknown'; readonly message: string }
  | { readonly kind: 'elsewhere'; readonly me: string; readonly ssconf: Ssconf }
  /** ssconf names this node, and the other nodes or luxid confirm it. */
  | { readonly kind: 'confirmed'; readonly me: string; readonly ssconf: Ssconf; readonly by: string }
  /** ssconf names this node, but other nodes name another master. */
  | {
      readonly kind: 'stale';
      readonly me: string;
      readonly ssconf: Ssconf;
      readonly master: string;
      readonly by: readonly string[];
      readonly luxidWorks: boolean;
    }
  /** ssconf names this node, but it is neither confirmed nor contradicted. */
  | { readonly kind: 'doubtful'; readonly me: string; readonly ssconf: Ssconf; readonly message: string };

/**
 * Returns the role of this node. If ssconf names it as master, `confirmMasterRole` checks this. `thorough`: see
 * there.
 */
export async function determineRole(context: ActionContext, thorough = false): Promise<Role> {
  const { env, parameters } = context;
  const base = determineRoleWithoutName(context);
  if (base !== undefined) return base;
  const read = readSsconf(env.files, parameters.dataDir);
  if (read.kind !== 'ok') {
    const what = read.kind === 'missing' ? 'is missing' : read.message;
    return { kind: 'unreadable', message: `${read.file}: ${what}` };
  }
  const { ssconf } = read;
  const own = await findOwnName(env, context.call, ssconf.nodeList);
  if (own.kind === 'unknown') return { kind: 'name-unknown', message: own.text };
  const me = own.name;
  if (ssconf.masterNode !== me) return { kind: 'elsewhere', me, ssconf };
  const roleCheck = await confirmMasterRole(context, ssconf, me, thorough);
  switch (roleCheck.kind) {
    case 'confirmed':
      return { kind: 'confirmed', me, ssconf, by: roleCheck.by };
    case 'contradicted':
      return {
        kind: 'stale',
        me,
        ssconf,
        master: roleCheck.master,
        by: roleCheck.by,
        luxidWorks: roleCheck.luxidWorks,
      };
    case 'doubtful':
      return { kind: 'doubtful', me, ssconf, message: roleCheck.message };
    default:
      return roleCheck satisfies never;
  }
}

/** Returns the role if it is clear without the Ganeti name of this node. */
function determineRoleWithoutName({ env, parameters }: ActionContext): Role | undefined {
  const master = readMasterNode(env.files, parameters.dataDir);
  switch (master.kind) {
    case 'ok':
      return undefined;
    case 'missing': {
      const presence = ganetiPresence(env, parameters.dataDir);
      return presence === 'cluster'
        ? { kind: 'unreadable', message: 'ssconf_master_node is missing' }
        : { kind: presence };
    }
    case 'unreadable':
    case 'garbage':
      return { kind: 'unreadable', message: master.message };
    default:
      return master satisfies never;
  }
}

/** Minimum time between two jobs that send out the configuration for the same problem. */
export const REPEAT_MS = 60_000;

export interface CandidateConfiguration {
  readonly node: string;
  readonly names: string;
  readonly serial: number;
}

/** Online candidates that name another master than this node. */
export interface PeerConfigurations {
  /** Their configuration is older: they were down when the role moved. Ganeti must send them the current one. */
  readonly stale: readonly CandidateConfiguration[];
  /** Their configuration is newer than here. This master must submit no jobs, because they would undo changes. */
  readonly newer: readonly CandidateConfiguration[];
  /**
   * A candidate with a newer configuration that only names itself, while another candidate confirms this master.
   * Repairs must wait, because it may be in the middle of a failover.
   */
  readonly selfProclaimed: CandidateConfiguration | undefined;
  /** Serial of this master. Undefined if it was not needed or cannot be read. */
  readonly mySerial: number | undefined;
}

/**
 * Asks the online candidates which master they name. Ganeti sends nothing to a candidate that was down until the
 * configuration changes, so the master must refresh it. But if its configuration is newer, the role has moved, and a
 * refresh would undo changes on all nodes. A candidate that only names itself may be in a failover, or was isolated:
 * it is not refreshed.
 * Scenario: `a-candidate-that-made-itself-master-while-isolated-does-not-stop-the-master`.
 */
export async function askPeerConfigurations(
  env: Env,
  dataDir: string,
  ssconf: Ssconf,
  members: ReadonlySet<string>,
): Promise<PeerConfigurations> {
  const answered = await askCandidates(env, dataDir, ssconf, members);
  const others = answered.filter(({ names }) => names !== ssconf.masterNode);
  if (others.length === 0) return { stale: [], newer: [], selfProclaimed: undefined, mySerial: undefined };
  // config.data may have 10 MB. So it is read only if a candidate contradicts.
  const own = readOwnConfiguration(env, dataDir);
  const mySerial = own.kind === 'known' ? own.serial : undefined;
  const newer = others.filter(({ serial }) => mySerial === undefined || serial > mySerial);
  const [only, ...more] = newer;
  const confirmed = answered.length > others.length;
  const isSingleObjector = mySerial !== undefined && more.length === 0 && confirmed;
  const selfProclaimed = isSingleObjector && only?.names === only?.node ? only : undefined;
  const stale = others.filter((other) => !newer.includes(other));
  return { stale, newer: selfProclaimed === undefined ? newer : [], selfProclaimed, mySerial };
}

async function askCandidates(
  env: Env,
  dataDir: string,
  ssconf: Ssconf,
  members: ReadonlySet<string>,
): Promise<readonly CandidateConfiguration[]> {
  const asked = ssconf.masterCandidates.flatMap((node) => {
    const address = ssconf.primaryIps.get(node);
    const isAsked =
      node !== ssconf.masterNode &&
      members.has(node) &&
      !ssconf.offlineNodes.includes(node) &&
      address !== undefined;
    return isAsked ? [{ node, address }] : [];
  });
  if (asked.length === 0) return [];
  const answers = await askConfigurations(
    env,
    dataDir,
    asked.map(({ address }) => address),
  );
  return asked.flatMap(({ node, address }) => {
    const report = answers.find((answer) => answer.address === address)?.report;
    return report?.kind === 'answered' ? [{ node, names: report.master, serial: report.serial }] : [];
  });
}
