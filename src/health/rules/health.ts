// The one answer about the cluster. Status, the page, the metrics and the notifications show it, and decide nothing.

import { activePauses, pauseText } from '../../cluster/rules/overrides.ts';
import { findFencingOff } from '../../cluster/rules/protection.ts';
import { findNodeState, nodesWithState } from '../../cluster/rules/snapshot.ts';
import { obstaclesText, type Successors } from '../../cluster/rules/successors.ts';
import { listSome } from '../../env/format.ts';
import type { ConfiguredDevice } from '../../fencing/devices.ts';
import { maySwitchNode } from '../../fencing/rules.ts';
import { isAgentSource } from '../../ganeti/jobs.ts';
import { pacemakerNameOf } from '../../ganeti/names.ts';
import { codeOfBlocker } from '../../nodes/rules/offline.ts';
import type { NodeDecision } from '../../nodes/rules/plan.ts';
import type { Reason } from '../../ocf/result.ts';
import { type RepairState, stopsRepairs } from '../../state/repair-state.ts';
import type { Inspection } from '../inspect.ts';
import { type InstanceHealth, isUnwell, type Protection } from './instances.ts';

/** `acting`: a job is unfinished, or ganeti-ha is about to act. */
export const HEALTH_STATES = ['healthy', 'degraded', 'acting', 'unknown'] as const;

export type Health = (typeof HEALTH_STATES)[number];

/** Something that lowers the health. Its text says what to do. */
export interface Problem extends Reason {
  /** The node that it is about. */
  readonly node?: string | undefined;
  /** Its text quotes no person and no script. So it may be shown without a login. */
  readonly isPublic?: true;
}

export interface ClusterHealth {
  readonly state: Health;
  /** The most urgent first. Empty if the cluster is healthy. */
  readonly problems: readonly Problem[];
  /** Null where no maintenance daemon has asked the nodes, so on each node but the master. */
  readonly instances: readonly InstanceHealth[] | null;
}

/** All that the health follows from. Null means unknown. */
export interface HealthFacts extends Pick<Inspection, 'snapshot' | 'plan'> {
  readonly isSetUp: boolean;
  /** Pacemaker's names of the nodes with the master role. */
  readonly roleHolders: readonly string[] | null;
  readonly mastersAgree: boolean | null;
  readonly successors: Successors | null;
  /** How many more nodes may fail before quorum is lost. */
  readonly mayFail: number | null;
  /** Whether this host is a remote node of Pacemaker. */
  readonly isRemote: boolean;
  readonly repairs: Pick<RepairState, 'open' | 'reasons' | 'incidents'> | undefined;
  readonly instances: readonly InstanceHealth[] | null;
  /** The fence devices that Pacemaker has stopped. */
  readonly brokenDevices: readonly Pick<ConfiguredDevice, 'id' | 'options'>[];
  /** Problems that were found without a decision, such as a missing daemon. */
  readonly found: readonly Problem[];
}

export const NOT_SET_UP: Problem = {
  code: 'GNH377',
  text: 'This cluster is not highly available yet. Run on the Ganeti master: gnt-ha setup',
  isPublic: true,
};

/** It follows from another problem, so it is named last. */
const LAST_VOTE: Problem = {
  code: 'GNH375',
  text: 'If one more node fails, quorum is lost, and no failover is possible.',
  isPublic: true,
};

const NO_LUXID: Problem = {
  code: 'GNH302',
  text: 'luxid does not answer on the master. See: gnt-cluster master-ping',
  isPublic: true,
};

const NO_VOTES: Problem = {
  code: 'GNH301',
  text: 'Corosync does not name its votes. See: corosync-quorumtool -s',
  isPublic: true,
};

/** Returns the health of the cluster, its problems, and the state and the protection of each instance. */
export function assessHealth(facts: HealthFacts): ClusterHealth {
  const { snapshot, repairs, found } = facts;
  if (!facts.isSetUp) return { state: 'unknown', problems: [NOT_SET_UP], instances: null };
  const reasons = [...found, ...(repairs?.reasons ?? [])];
  const instances = limitProtection(facts, reasons);
  // Each second of it may damage data.
  const secondCopies = reasons.filter(({ code }) => code === 'GNH430');
  const { answer } = snapshot.cluster;
  if (answer.kind === 'unavailable') {
    const text = `Pacemaker does not answer on this node: ${answer.message}. See: systemctl status pacemaker`;
    return { state: 'unknown', problems: [...secondCopies, { code: 'GNH301', text }], instances };
  }
  const ofNodes = answer.state.quorum ? listNodeProblems(facts) : [];
  // A node without fencing is the one cause of the repairs that wait for it.
  const repeated = ofNodes.some(({ code }) => code === 'GNH303') ? ['GNH430', 'GNH402'] : ['GNH430'];
  const named = [
    ...secondCopies,
    ...listRedundancyProblems(facts),
    ...listFencingProblems(facts),
    ...snapshot.ssconf.nodeList.flatMap((node) => findUnmanaged(snapshot, node) ?? []),
    ...listPauses(snapshot),
    ...ofNodes,
    ...findBlockedOfflineJobs(snapshot),
    ...reasons.filter(({ code }) => !repeated.includes(code)),
  ];
  const isLastVote = answer.state.quorum && facts.mayFail === 0;
  const problems = [...named, ...findUnwell(instances ?? [], named), ...(isLastVote ? [LAST_VOTE] : [])];
  // Repairs that cannot go on are not under way.
  const isBlocked =
    facts.plan.offline.some(({ kind }) => kind === 'blocked') ||
    reasons.some(stopsRepairs) ||
    hasLostMonitors(facts);
  if (isActing(facts) || (repairs?.open === true && !isBlocked))
    return { state: 'acting', problems, instances };
  if (problems.length > 0) return { state: 'degraded', problems, instances };
  const doubt = findDoubt(facts);
  return doubt === undefined
    ? { state: 'healthy', problems, instances }
    : { state: 'unknown', problems: [doubt], instances };
}

/** For a node that has asked the master in vain. It sees no instances, so it cannot say that all is well. */
export function withoutMaster(health: ClusterHealth, master: string): ClusterHealth {
  const text = `The master ${master} cannot be asked with ssh, so the instances are not known. Run there: gnt-ha status`;
  return {
    ...health,
    state: health.state === 'healthy' ? 'unknown' : health.state,
    problems: [...health.problems, { code: 'GNH380', text }],
  };
}

/** A remote node has no Corosync to ask, and only the master has a luxid. */
function findDoubt({ snapshot, mayFail, isRemote }: HealthFacts): Problem | undefined {
  if (snapshot.onMaster && snapshot.ganeti === undefined) return NO_LUXID;
  return mayFail === null && !isRemote ? NO_VOTES : undefined;
}

/** The repair planner assumes that the failed node gets fenced and offline. If it would not, nothing is protected. */
function limitProtection(facts: HealthFacts, reasons: readonly Reason[]): HealthFacts['instances'] {
  const common = findCommonRisk(facts, reasons);
  const apply = (line: InstanceHealth): InstanceHealth => {
    // Only the trial of `gnt-ha check` shows whether another way of fencing is left.
    const isInDoubt = hasLostMonitors(facts) || listBrokenDevices(facts, line.node).length > 0;
    const own = findUnmanaged(facts.snapshot, line.node) === undefined ? undefined : 'no-fencing';
    const limit = common ?? own ?? (isInDoubt ? 'not-checked' : undefined);
    return limit !== undefined && line.protection === 'protected' ? { ...line, protection: limit } : line;
  };
  return facts.instances?.map(apply) ?? null;
}

function findCommonRisk(
  { snapshot, mayFail }: HealthFacts,
  reasons: readonly Reason[],
): Protection | undefined {
  const { answer } = snapshot.cluster;
  if (answer.kind === 'unavailable' || mayFail === null || snapshot.ganeti === undefined)
    return 'not-checked';
  if (!answer.state.quorum || mayFail === 0) return 'no-quorum';
  if (answer.state.maintenanceMode || findFencingOff(answer, snapshot.settings.evidence).length > 0)
    return 'no-fencing';
  return reasons.some(stopsRepairs) ? 'repairs-stopped' : undefined;
}

function hasLostMonitors({ found }: HealthFacts): boolean {
  return found.some(({ code }) => code === 'GNH381');
}

/** Returns a problem if this node is in the maintenance mode of Pacemaker. */
function findUnmanaged(
  { cluster: { states, names } }: Inspection['snapshot'],
  node: string,
): Problem | undefined {
  const seen = states.find((entry) => entry.node === node);
  if (seen?.state !== 'member' || !seen.reasons.some(({ rule }) => rule === 'maintenance')) return undefined;
  const remedy = `crm_attribute --node ${pacemakerNameOf(names, node)} --name maintenance --delete`;
  const text = `${node} is in the maintenance mode of Pacemaker, so its failure would not be handled. To end it: ${remedy}`;
  return { code: 'GNH335', node, text, isPublic: true };
}

function listBrokenDevices(
  { brokenDevices, snapshot: { cluster } }: HealthFacts,
  node: string,
): readonly string[] {
  const { answer, names } = cluster;
  if (answer.kind === 'unavailable' || !answer.state.stonithEnabled) return [];
  const name = pacemakerNameOf(names, node) ?? node;
  return brokenDevices.flatMap((device) => (maySwitchNode(device, name) ? [device.id] : []));
}

/** The BMC of a node that is down may have no power either. That is no second problem. */
function listFencingProblems(facts: HealthFacts): readonly Problem[] {
  const { cluster, settings } = facts.snapshot;
  const nodes = [...nodesWithState(cluster, 'member')].filter(
    (node) => listBrokenDevices(facts, node).length > 0,
  );
  const devices = [...new Set(nodes.flatMap((node) => listBrokenDevices(facts, node)))];
  const text = `Pacemaker has stopped ${listSome(devices)}, so the fencing of ${listSome(nodes)} may fail. See: gnt-ha check`;
  const broken = nodes.length === 0 ? [] : [{ code: 'GNH379', text } as const];
  return [...findFencingOff(cluster.answer, settings.evidence), ...broken].map((problem) => ({
    ...problem,
    isPublic: true,
  }));
}

/** Without quorum that is the one cause of all these problems. */
function listRedundancyProblems(facts: HealthFacts): readonly Problem[] {
  const { snapshot, plan, mastersAgree, roleHolders, successors } = facts;
  const problem = (code: Reason['code'], text: string): Problem => ({ code, text, isPublic: true });
  const { masterNode } = snapshot.ssconf;
  const gone = plan.states.flatMap(({ node, state }) => (state === 'member' ? [] : [node]));
  if (!plan.input.quorum) {
    const remedy = gone.length === 0 ? 'See: crm_mon -1' : `Bring nodes back: ${listSome(gone)}`;
    return [problem('GNH102', `This partition has no quorum, so no node is marked offline. ${remedy}`)];
  }
  const isMasterLost = findNodeState(snapshot.cluster, masterNode) === 'lost';
  const masters =
    roleHolders?.length === 0 || isMasterLost
      ? problem(
          'GNH378',
          'Pacemaker runs the master role on no node that is up, so no instance is repaired. See: crm_mon -1',
        )
      : problem('GNH109', 'Pacemaker and Ganeti name different masters. See: crm_mon -1');
  const noSuccessor = successors?.able.length === 0 && {
    code: 'GNH347' as const,
    text: `No other node could take the master role: ${obstaclesText(successors)}. ${successors.remedy}`,
  };
  return [(mastersAgree === false || isMasterLost) && masters, noSuccessor].filter(
    (found) => found !== false,
  );
}

/** The maintenance daemon reports no reason for an instance that it may not repair. It is down all the same. */
function findUnwell(instances: readonly InstanceHealth[], named: readonly Problem[]): readonly Problem[] {
  const isLeft = ({ repair }: InstanceHealth): boolean =>
    repair === 'needs-repair-disallowed' || repair === 'suspended';
  const [first, ...others] = instances.filter(
    (line) =>
      isUnwell(line) &&
      (named.length === 0 || isLeft(line)) &&
      !named.some(({ code, text }) => code.startsWith('GNH43') && text.startsWith(`${line.instance}:`)),
  );
  if (first === undefined) return [];
  const more =
    others.length === 0 ? '' : ` Also not well: ${listSome(others.map(({ instance }) => instance))}.`;
  // What ails its node is a problem of its own.
  const cause = first.because.replace(/ \([^()]*\)/, '').replace(/\.$/, '');
  const why = cause === '' ? '' : `: ${cause}`;
  const text = `${first.instance} is ${first.state}${why}.${more} See: gnt-ha repair status`;
  return [{ code: first.state === 'unknown' ? 'GNH432' : 'GNH433', text }];
}

/** Only a pass of the agents finds out which job has the locks. Its last report counts while the offline job waits. */
function findBlockedOfflineJobs({ ganeti, entries }: Inspection['snapshot']): readonly Problem[] {
  const reports = entries.flatMap((entry) =>
    entry.event === 'problem' && entry.code === 'GNH346'
      ? [{ code: 'GNH346', text: entry.text } as const]
      : [],
  );
  return (ganeti?.jobs ?? []).flatMap(({ id, status }) =>
    status === 'running' ? [] : (reports.findLast(({ text }) => text.startsWith(`Job ${id} `)) ?? []),
  );
}

function listPauses({ overrides, nowMs }: Inspection['snapshot']): readonly Problem[] {
  if (overrides.kind === 'unknown')
    return [{ code: 'GNH321', text: `It is not known whether a pause is active: ${overrides.message}` }];
  const pauses = activePauses(overrides.pauses, nowMs);
  const text = `Paused, so nothing new is started: ${pauseText(pauses)}. To end it: gnt-ha resume --all`;
  return pauses.length === 0 ? [] : [{ code: 'GNH320', text }];
}

function listNodeProblems({ snapshot, plan, repairs, found }: HealthFacts): readonly Problem[] {
  return plan.states.flatMap(({ node, state, reasons }): readonly Problem[] => {
    const isOffline = plan.input.offlineInGaneti.includes(node);
    const fault = repairs?.incidents.find(
      (incident) => incident.node === node && incident.status === 'completed',
    );
    if (isOffline && fault !== undefined) {
      const text = `${node} has reported a fault, and is offline in Ganeti: ${fault.text}. See: gnt-ha incidents`;
      return [{ code: 'GNH420', node, text }];
    }
    if (state === 'member') {
      const text = `${node} is back, but still offline in Ganeti. When it is healthy, run on the master: gnt-ha readmit --bring-back ${node}`;
      return isOffline ? [{ code: 'GNH330', node, text, isPublic: true }] : [];
    }
    if (isOffline) {
      const text = `${node} is down, and offline in Ganeti. Repair it, switch it on, and run on the master: gnt-ha readmit --bring-back ${node}. Or remove it: gnt-node remove ${node}`;
      return [{ code: 'GNH376', node, text, isPublic: true }];
    }
    if (state === 'left') {
      const isPlanned = found.some((problem) => problem.code === 'GNH335' && problem.node === node);
      const text = `${node} was shut down, or its Pacemaker was stopped. Start it again. See: gnt-ha why ${node}`;
      return isPlanned ? [] : [{ code: 'GNH376', node, text, isPublic: true }];
    }
    const decision = plan.offline.find((entry) => entry.node === node);
    const isBlocked = decision?.kind === 'blocked';
    const why = isBlocked ? `, and not marked offline: ${decision.text}` : `: ${reasons[0]?.text ?? ''}`;
    const remedy =
      (isBlocked && decision.rule === 'evidence' && findFencingRemedy(snapshot, node)) ||
      `See: gnt-ha why ${node}`;
    const text = `${node} is ${state}${why}. ${remedy}`;
    return [{ code: isBlocked ? codeOfBlocker(decision.rule) : 'GNH376', node, text }];
  });
}

/** Only after a failed attempt. A false confirmation lets instances run twice. */
function findFencingRemedy(
  { cluster: { answer, names } }: Inspection['snapshot'],
  node: string,
): string | undefined {
  const name = pacemakerNameOf(names, node);
  const events = answer.kind === 'ok' && answer.state.stonithEnabled ? answer.state.fenceEvents : [];
  if (!events.some(({ target, status }) => target === name && status === 'failed')) return undefined;
  return `Repair its fence device. Or cut its power by hand, and only then run: stonith_admin --confirm ${name}`;
}

/** Without its monitor no agent may ever carry out the plan. */
function isActing(facts: HealthFacts): boolean {
  const { plan, snapshot } = facts;
  return (
    (plan.nodes.some(isUnderWay) && !hasLostMonitors(facts)) ||
    snapshot.ganeti?.jobs.some(({ source }) => isAgentSource(source)) === true
  );
}

function isUnderWay({ kind, ...decision }: NodeDecision): boolean {
  switch (kind) {
    case 'offline':
    case 'readmit':
    case 'drain':
    case 'undrain':
      return true;
    case 'nothing':
      return 'rule' in decision && decision.rule === 'job-pending';
    case 'blocked':
      return 'rule' in decision && decision.rule === 'fencing';
    case 'wait':
      return false;
    default:
      return kind satisfies never;
  }
}

/** The health for a rehearsal or a rolling maintenance. A guest that crashes is no reason to put them off. */
export function withoutHarmless(health: ClusterHealth): ClusterHealth {
  const problems = health.problems.filter(({ code }) => code !== 'GNH437');
  const isWell = health.state === 'degraded' && problems.length === 0;
  return { ...health, problems, state: isWell ? 'healthy' : health.state };
}
