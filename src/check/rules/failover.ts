// The checks of `gnt-ha check` that predict the recovery from each node's failure.

import { areRepairsLeftToHarep } from '../../cluster/rules/protection.ts';
import { findMasterSuccessors } from '../../cluster/rules/successors.ts';
import { formatCount, formatTruncatedList } from '../../env/format.ts';
import { shell } from '../../env/quote.ts';
import { hasUnacceptedFailoverRisk } from '../../health/rules/instances.ts';
import { isGuestAbsent } from '../../instances/rules/health.ts';
import { Reason } from '../../problems/codes.ts';
import { advise, formatRemedy, type Remedy } from '../../problems/remedy.ts';
import type { RepairFacts } from '../../repair/facts.ts';
import { lacksFailoverPolicy, readRepairPolicyFromTags } from '../../repair/rules/policy.ts';
import {
  createUnprotectedTagMatcher,
  type FailoverRisk,
  type InstanceFailoverPrediction,
  mayFailOverDespiteRisk,
} from '../../repair/rules/prediction.ts';
import { CLUSTER_POLICY_SOURCE, UNPROTECTED_INSTANCE_TAG } from '../../repair/tags.ts';
import { INSPECT_PACEMAKER_ADVICE, PING_LUXID_ADVICE } from './advice.ts';
import {
  type CheckFunction,
  createProblemCodePredicate,
  defineMasterOnlyCheck,
  GANETI_CONFIG_UNREADABLE_FINDING,
  mergeHealthProblemsToFinding,
  reportPacemakerUnavailable,
  splitNodesByResponsiveness,
} from './check-function.ts';
import type { CheckFacts, CheckFactsOnMaster } from './facts.ts';
import { critical, type Finding, mergeWorstFindings, ok, unknown, warning } from './finding.ts';
import {
  assessMasterCandidate,
  type FailureHandlingPrediction,
  predictInstanceRepairs,
  predictNodeFailureHandling,
  predictRecovery,
} from './prediction.ts';
import { nameUnexaminedStorage } from './takeover.ts';

/** The checks of what Pacemaker, the agents and the repair planner would do after a failure. */
export const FAILOVER_CHECKS: Readonly<Record<string, CheckFunction>> = {
  failover: withPredictions(assessFailover),
  offline: withPredictions(assessOffline),
  isolation: assessIsolation,
  successor: defineMasterOnlyCheck(assessSuccessors),
  instances: defineMasterOnlyCheck(assessInstances),
  maintenance: defineMasterOnlyCheck(assessMaintenance),
  simulations: defineMasterOnlyCheck(assessSimulations),
};

function withPredictions(
  assess: (predictions: readonly FailureHandlingPrediction[]) => Finding,
): CheckFunction {
  return defineMasterOnlyCheck((facts) => {
    if (facts.snapshot.cluster.answer.kind === 'unavailable') return reportPacemakerUnavailable(facts);
    return assess(facts.schedules.map((failure) => predictNodeFailureHandling(facts, failure)));
  });
}

function assessFailover(predictions: readonly FailureHandlingPrediction[]): Finding {
  const worst = mergeWorstFindings(predictions.map(({ problem }) => problem));
  if (worst !== undefined) return worst;

  const usesFencing = predictions.some(({ nodes }) => nodes.some(({ fencedBy }) => fencedBy.length > 0));
  return usesFencing
    ? ok('Pacemaker would fence each failed node, and there would be a master')
    : ok('the cluster would still have a master after a failure; fencing would not be used');
}

function assessOffline(predictions: readonly FailureHandlingPrediction[]): Finding {
  const nodes = predictions.flatMap((prediction) => prediction.nodes);
  const remedy = advise('See the offline limit and the pauses in', 'gnt-ha status');
  const findings = nodes.map(({ node, blocked }) =>
    blocked === undefined
      ? undefined
      : { ...critical(blocked, remedy), cause: { key: 'blocked', subject: node } },
  );
  const worst = mergeWorstFindings(findings);
  if (worst !== undefined) return worst;

  return predictions.some(({ problem }) => problem?.status === 'unknown')
    ? unknown('it is not known whether each failed node would be fenced', advise('See the check "failover"'))
    : ok('a fenced node would be marked offline in Ganeti without delay');
}

function assessIsolation({ isolated }: CheckFacts): Finding {
  if (isolated.kind === 'unknown') return unknown(isolated.message, INSPECT_PACEMAKER_ADVICE);

  return isolated.value.fenced.length === 0
    ? ok('a node without quorum would fence no other node')
    : warning(
        'a node that loses its network would try to fence the healthy nodes',
        advise('To set no-quorum-policy=stop again', 'gnt-ha resume'),
      );
}

/**
 * Checks every node that could become the next master. The check named `failover` examines only the node that
 * Pacemaker would choose now, and that choice can change before a real failure.
 */
function assessSuccessors(facts: CheckFactsOnMaster): Finding {
  const { snapshot, placement } = facts;
  const { ssconf, cluster } = snapshot;
  if (cluster.answer.kind === 'unavailable' || placement === undefined) {
    return reportPacemakerUnavailable(facts);
  }

  const able = findMasterSuccessors(ssconf, cluster, placement)?.able ?? [];
  const candidates = able.map((node) => assessMasterCandidate(facts, node));
  const worst = mergeWorstFindings(candidates);
  const isOneFit = candidates.includes(undefined);
  const remote = cluster.states
    .filter(({ node, pacemaker }) => pacemaker?.type === 'remote' && ssconf.masterCandidates.includes(node))
    .map(({ pacemaker }) => pacemaker?.name);

  return (
    mergeWorstFindings([
      assessMasterCandidate(facts, ssconf.masterNode),
      able.length === 0 &&
        critical('no other node could take the master role', advise('For the cause, run', 'gnt-ha status')),
      worst?.status === 'critical' && isOneFit ? { ...worst, status: 'warning' } : worst,
      remote.length > 0 &&
        warning(
          `remote nodes are master candidates, but never take the role: ${remote.join(', ')}`,
          advise('Run for each', 'gnt-node modify --master-capable=no --auto-promote NODE'),
        ),
    ]) ?? ok(`the master role could move to ${able.join(', ')}`)
  );
}

const ALLOW_FAILOVER = 'gnt-ha setup --autorepair failover';

/** The advice for each reason why an instance would not be restarted after its node fails. */
export const REMEDY_BY_FAILOVER_RISK: Readonly<Record<FailoverRisk, Remedy>> = {
  'local-disks': advise(
    'Use DRBD or shared storage. To accept the risk',
    shell`gnt-instance add-tags INSTANCE ${UNPROTECTED_INSTANCE_TAG}`,
  ),
  'undeclared-storage': [
    ...advise('If all nodes reach the same volumes', 'gnt-ha setup --set repairs.storage+=PROVIDER:shared'),
    ...advise('If each node has its own, use PROVIDER:local'),
  ],
  'no-tag': advise('Run', ALLOW_FAILOVER),
  suspended: advise(
    'Remove the tag ganeti:watcher:autorepair:suspend from the instance, its group or the cluster',
  ),
  'mirror-behind': advise('Wait for the resync. If there is none, run', 'gnt-ha why INSTANCE'),
  'needs-consent': advise(
    'That ends within 20 seconds after planned work. Otherwise see the checks "drbd" and "pause"',
  ),
  'new-mirror': advise('Wait for the copy. See', 'gnt-job list --running'),
  'no-secondary': advise('Bring the secondary node back', 'gnt-ha readmit --bring-back NODE'),
  'repair-failed': advise('For the error and its remedy, run', 'gnt-ha why INSTANCE'),
  'no-room': advise('Free some memory, or balance the cluster', 'hbal -L -C'),
  'repairs-stopped': advise('See the checks "maintenance-daemon", "pause" and "job-queue"'),
  'node-lacks': advise('Add what is missing on the other nodes. See', 'gnt-ha check --fail NODE'),
  'no-takeover': advise('For the Ceph key or the mount option to change, run', 'gnt-ha check'),
  'backup-runs': advise('Wait for the backup to finish. See', 'gnt-job list --running'),
  blocked: advise('See', 'gnt-ha check --fail NODE'),
  unknown: advise('Check that all nodes answer', 'gnt-node list'),
};

function assessInstances(facts: CheckFactsOnMaster): Finding {
  const { repairs } = facts.master;
  if (repairs.kind === 'unknown') return unknown(repairs.message, advise('See', 'gnt-ha status --all'));
  if (facts.snapshot.cluster.answer.kind === 'unavailable') return reportPacemakerUnavailable(facts);

  const lists = facts.schedules.map(({ failed: nodes }) => predictInstanceRepairs(facts, nodes));
  if (lists.includes(undefined)) return GANETI_CONFIG_UNREADABLE_FINDING;

  const all = lists.filter((list) => list !== undefined).flat();
  const down = all.filter((prediction) => prediction.kind === 'stays-down');
  const isAccepted = createUnprotectedTagMatcher(repairs.value);
  const unaccepted = down.filter((prediction) => !isAccepted(prediction));
  const problem = describeUnprotected(unaccepted) ?? findExposed(facts) ?? findStranded(repairs.value, all);
  if (problem !== undefined) return problem;

  const accepted = down.length === 0 ? '' : `; ${down.length} would not, as you have accepted`;
  if (all.length > 0) {
    const starting = formatCount(all.length - down.length, 'instance');
    const proviso = areRepairsLeftToHarep(repairs.value.clusterTags) ? ' if harep runs' : '';
    const notes = describeUnexaminedLocks(facts, all) + describeForbiddenCephShortcut(facts);
    return ok(`${starting} would start on another node${proviso}${accepted}${notes}`);
  }

  const isUntagged = lacksFailoverPolicy(
    readRepairPolicyFromTags(repairs.value.clusterTags, CLUSTER_POLICY_SOURCE, repairs.value.nowMs),
  );
  return isUntagged
    ? ok(`no instance runs. A new one would not start on another node without: ${ALLOW_FAILOVER}`)
    : ok('no instance runs');
}

/** Returns a note on the storage of predicted failovers whose locks were not examined, or an empty text. */
function describeUnexaminedLocks(
  { master }: CheckFactsOnMaster,
  predictions: readonly InstanceFailoverPrediction[],
): string {
  const names = predictions
    .filter(({ kind }) => kind === 'fails-over')
    .flatMap(({ instance, from }) => {
      const disks = master.needs?.sharedDisks.byInstance.get(instance) ?? [];
      return disks.map((disk) => nameUnexaminedStorage(disk, master.readiness.get(from)?.value ?? {}));
    })
    .filter((name) => name !== undefined);
  if (names.length === 0) return '';

  return `; only a power cut can test the locks of ${formatTruncatedList([...new Set(names)])}`;
}

/** Returns a note on the master candidates whose Ceph key may not mark OSDs down, or an empty text. */
function describeForbiddenCephShortcut({ master, snapshot }: CheckFactsOnMaster): string {
  const nodes = snapshot.ssconf.masterCandidates.filter((node) =>
    master.readiness.get(node)?.value?.pools?.some(({ mayMarkOsdsDown }) => mayMarkOsdsDown === false),
  );
  if (nodes.length === 0) return '';

  return `; the Ceph key on ${formatTruncatedList(nodes)} may not mark OSDs down, so Ceph would wait for its own timeout if a node with OSDs failed`;
}

/**
 * Reports the instances whose failover would not even begin, for example because their node could not be
 * fenced or marked offline.
 */
function findExposed(facts: CheckFactsOnMaster): Finding | undefined {
  const recoveries = facts.schedules.flatMap((failure) => predictRecovery(facts, failure).instances ?? []);
  const exposed = recoveries.filter(({ protection }) => hasUnacceptedFailoverRisk(protection));
  const [first] = exposed;
  if (first === undefined) return undefined;

  const toFinding = exposed.every(({ protection }) => protection === 'unknown') ? unknown : warning;
  const names = formatTruncatedList(exposed.map(({ instance }) => instance));
  const text = `instances that may stay down: ${names} (${first.because})`;
  return { ...toFinding(text, advise('See', 'gnt-ha check --fail NODE')), isConsequence: true };
}

/**
 * Reports instances that should be running but are already down, for example on an offline node. Instances
 * that appear in a failover prediction are left out.
 */
function findStranded(
  { instances }: RepairFacts,
  all: readonly InstanceFailoverPrediction[],
): Finding | undefined {
  const predicted = new Set(all.map(({ instance }) => instance));
  const absent = instances
    .filter(({ adminState, observed }) => adminState === 'up' && isGuestAbsent(observed.state))
    .map(({ name }) => name)
    .filter((name) => !predicted.has(name));
  if (absent.length === 0) return undefined;

  const text = `instances that should run, but were not seen running: ${formatTruncatedList(absent)}`;
  return { ...warning(text, advise('Run', 'gnt-ha why INSTANCE')), isConsequence: true };
}

function describeUnprotected(
  down: readonly Extract<InstanceFailoverPrediction, { kind: 'stays-down' }>[],
): Finding | undefined {
  const known = down.filter(({ risk }) => risk !== 'unknown');
  const verb = known.some(({ risk }) => !mayFailOverDespiteRisk(risk)) ? 'would' : 'may';
  const first = known[0] ?? down[0];
  if (first === undefined) return undefined;

  const groups = [...Map.groupBy(down, ({ because }) => because)].map(([because, group]) => {
    const names = formatTruncatedList(group.map(({ instance }) => instance));
    return `${names} (${because})`;
  });
  const text = formatTruncatedList(groups, '; ');

  // No other command shows the exact remedies for storage, so none of them is left out.
  const remedies = [
    first.remedy ?? REMEDY_BY_FAILOVER_RISK[first.risk],
    ...down.map(({ remedy = [] }) => remedy),
  ];
  const distinct = new Map(remedies.map((remedy) => [formatRemedy(remedy), remedy]));

  const toFinding = known.length === 0 ? unknown : warning;
  return toFinding(`instances that ${verb} stay down: ${text}`, [...distinct.values()].flat());
}

function assessMaintenance(facts: CheckFactsOnMaster): Finding {
  if (facts.snapshot.ganeti === undefined) return unknown('luxid does not list the nodes', PING_LUXID_ADVICE);
  return (
    mergeHealthProblemsToFinding(facts, createProblemCodePredicate(Reason.nodeInMaintenance)) ??
    ok('no node is in maintenance or in a rehearsal')
  );
}

function assessSimulations({ master: { readiness } }: CheckFactsOnMaster): Finding {
  const { known, unresponsive } = splitNodesByResponsiveness(readiness);
  const files = known.flatMap(({ node, simulations }) => simulations.map((text) => `${node}: ${text}`));
  if (files.length > 0) {
    return critical(formatTruncatedList(files, '; '), advise('Remove the simulation file'));
  }
  return unresponsive ?? ok('no node has a simulation file');
}
