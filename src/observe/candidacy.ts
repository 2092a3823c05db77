import { askConfigurations, askNodeRole } from '../ganeti/confd.ts';
import { isDown, probeNoded } from '../ganeti/probes.ts';
import { readSsconf, type Ssconf } from '../ganeti/ssconf.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { findOwnName, isOnRemoteNode } from './self.ts';

/** The facts behind the promotion score. */
export interface Candidacy {
  /** False for a regular, drained or offline node. */
  readonly candidate: boolean;
  /** ssconf still names this node as master, so no other node has taken the role since. */
  readonly wasMaster: boolean;
  /** Configuration serial of this node. Undefined if it is unknown. */
  readonly mySerial: number | undefined;
  /** Highest serial of the other candidates. Undefined if none of them answered. */
  readonly newestOther: number | undefined;
  /** noded works on this node. Ganeti's failover needs it. */
  readonly healthy: boolean;
}

const NO_CANDIDATE: Candidacy = {
  candidate: false,
  wasMaster: false,
  mySerial: undefined,
  newestOther: undefined,
  healthy: false,
};

/**
 * Returns how suitable this node is as the next master. ConfD reports all serials, also that of this node: this is
 * faster than reading config.data, and it tests ConfD. A node without a readable ssconf or a known name cannot take
 * the role, so it is no candidate.
 */
export async function assessCandidacy(context: ActionContext): Promise<Candidacy> {
  const { env, call, parameters, simulations } = context;
  if (simulations.active('not-candidate') !== undefined || isOnRemoteNode(env)) return NO_CANDIDATE;
  const read = readSsconf(env.files, parameters.dataDir);
  if (read.kind !== 'ok') return NO_CANDIDATE;
  const { ssconf } = read;
  const own = await findOwnName(env, call, ssconf.nodeList);
  if (own.kind === 'unknown') return NO_CANDIDATE;
  const me = own.name;
  const address = ssconf.primaryIps.get(me);
  const others = addressesOf(ssconf, me);
  const [role, mine, theirs, noded] = await Promise.all([
    // Ask the other candidates first. An offline node gets no new ssconf, so its own copy may be wrong.
    askNodeRole(env, parameters.dataDir, others, me),
    address === undefined ? [] : askConfigurations(env, parameters.dataDir, [address]),
    askConfigurations(env, parameters.dataDir, others),
    address === undefined ? { kind: 'ok' as const } : probeNoded(env, parameters, address),
  ]);
  const candidate =
    role.kind === 'known'
      ? role.role === 'master' || role.role === 'candidate'
      : ssconf.masterCandidates.includes(me) && !ssconf.offlineNodes.includes(me);
  const serials = theirs.flatMap(({ report }) => (report.kind === 'answered' ? [report.serial] : []));
  const report = mine[0]?.report;
  return {
    candidate,
    wasMaster: ssconf.masterNode === me,
    mySerial: report?.kind === 'answered' ? report.serial : undefined,
    newestOther: serials.length === 0 ? undefined : Math.max(...serials),
    healthy: !isDown(noded),
  };
}

function addressesOf(ssconf: Ssconf, me: string): readonly string[] {
  return ssconf.masterCandidates.flatMap((node) => (node === me ? [] : (ssconf.primaryIps.get(node) ?? [])));
}
