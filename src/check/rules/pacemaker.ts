// The checks of `gnt-ha check` that concern Pacemaker: resources, constraints, quorum and the master role.

import { countTolerableFailures, listNodesUnderMaintenance } from '../../cluster/rules/quorum.ts';
import { isInMaintenanceMode } from '../../cluster/rules/snapshot.ts';
import { doesPacemakerAgreeOnMaster, RUN_GNT_HA_RESUME_REMEDY } from '../../cluster/rules/successors.ts';
import { formatCount, formatTruncatedList } from '../../env/format.ts';
import { DOCS_DIR } from '../../env/paths.ts';
import { COROSYNC_CONF_FILE } from '../../pacemaker/corosync-conf.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { createReasonCodeFilter } from '../../problems/reasons.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import type { PacemakerSetup } from '../read-cib.ts';
import { advisePacemakerSetting, INSPECT_COROSYNC_ADVICE, RUN_SETUP_ADVICE } from './advice.ts';
import {
  type CheckFunction,
  CIB_UNREADABLE_FINDING,
  createProblemCodePredicate,
  defineCheckThatNeedsCib,
  mergeHealthProblemsToFinding,
  reportPacemakerUnavailable,
} from './check-function.ts';
import type { CheckFacts } from './facts.ts';
import {
  critical,
  type Finding,
  mergeWorstFindings,
  ok,
  unknown,
  warning,
  warningUnlessAccepted,
} from './finding.ts';
import { assessCorosyncLinks } from './links.ts';

/** The checks of whether Pacemaker is configured as documented, and would keep quorum. */
export const PACEMAKER_CHECKS: Readonly<Record<string, CheckFunction>> = {
  agents: (facts) => findUnmanaged(facts) ?? defineCheckThatNeedsCib(assessAgents)(facts),
  'clone-notify': defineCheckThatNeedsCib(assessNotify),
  timeouts: defineCheckThatNeedsCib(assessTimeouts),
  monitors: assessMonitors,
  constraints: defineCheckThatNeedsCib(assessConstraints),
  quorum: assessQuorum,
  'two-nodes': assessTwoNodes,
  detection: assessDetection,
  links: assessCorosyncLinks,
  encryption: assessEncryption,
  names: assessNames,
  master: assessMaster,
  pause: assessPause,
};

/**
 * Reports a resource of ganeti-ha that Pacemaker does not manage. Such a resource gets no clone
 * notifications, and might not be monitored. Reports nothing in maintenance mode, which the check named
 * `pause` covers.
 */
function findUnmanaged({ placement, snapshot }: CheckFacts): Finding | undefined {
  const instance = placement?.instances.find(({ unmanaged }) => unmanaged);
  if (instance === undefined || isInMaintenanceMode(snapshot.cluster)) return undefined;

  const resource = [instance.id, ...instance.nodes].join(' on ');
  if (instance.blocked) {
    return critical(
      `the stop of ${resource} has failed`,
      advise('To try the agent again now', 'gnt-ha resume'),
    );
  }
  return critical(`Pacemaker does not manage ${resource}`, RUN_GNT_HA_RESUME_REMEDY);
}

function assessAgents({ agents }: PacemakerSetup): Finding {
  const nodes = agents.filter(({ type }) => type === 'ganeti-node');
  const masters = agents.filter(({ type }) => type.startsWith('ganeti-master'));
  const [node] = nodes;
  if (node === undefined) return critical('there is no resource ganeti-node', RUN_SETUP_ADVICE);
  if (masters.length === 0) return critical('there is no resource ganeti-master', RUN_SETUP_ADVICE);

  const duplicates = [nodes, masters].find(({ length }) => length > 1)?.map(({ id }) => id);
  if (duplicates !== undefined) {
    return critical(
      `the resources ${duplicates.join(' and ')} are duplicates`,
      advise('Delete all but one of them'),
    );
  }

  return node.cloned
    ? ok('ganeti-node and the master role are configured')
    : critical(
        `${node.id} runs on one node only`,
        advise(`Make it a clone: see ${DOCS_DIR}/how-to/pcs-crmsh.md`),
      );
}

/**
 * Checks the `notify` option of the ganeti-node clone. It should be on, except in a cluster with remote
 * nodes. `DISABLE_CLONE_NOTIFY_XML` explains why.
 */
function assessNotify({ agents, hasRemoteNodes }: PacemakerSetup): Finding {
  const nodes = agents.filter(({ type }) => type === 'ganeti-node');
  const agent = nodes.find(({ notify }) => notify) ?? nodes[0];
  const isMisconfigured = agent !== undefined && agent.notify === hasRemoteNodes;
  if (!isMisconfigured) {
    return ok(
      hasRemoteNodes ? 'no failover waits for remote nodes' : 'Pacemaker reports fenced nodes at once',
    );
  }

  const text = hasRemoteNodes
    ? `${agent.id} has notify=true. With remote nodes, this can delay a failover by two minutes`
    : `${agent.id} has no notify=true, so a dead node is marked offline up to 20 s later`;
  return warning(text, advisePacemakerSetting(`set notify=${!hasRemoteNodes}`));
}

function assessTimeouts({ agents, neverRetried }: PacemakerSetup): Finding {
  const ofAgents = agents.map(({ primitive, type, monitored, short }) => {
    if (!monitored) {
      return critical(`${primitive} has no monitor`, advisePacemakerSetting('add one with interval=20s'));
    }
    if (short.kind === 'failed') {
      return unknown(
        `the metadata of ${type} cannot be read (${short.message})`,
        advise(
          'Repeat the check when this node is less busy. If the agent is missing or damaged, install ganeti-ha again',
        ),
      );
    }

    const texts = short.value.map((op) => `${op.operation} ${op.seconds} s instead of ${op.neededSeconds} s`);
    const text = `timeouts of ${primitive} are too short: ${texts.join(', ')}`;
    return texts.length > 0 && warning(text, advisePacemakerSetting('raise them'));
  });

  const text = `Pacemaker never retries ${formatTruncatedList(neverRetried)} after a failed start`;
  const ofRetries =
    neverRetried.length > 0 && warning(text, advisePacemakerSetting('set failure-timeout=10min'));
  return mergeWorstFindings([...ofAgents, ofRetries]) ?? ok('all operations have enough time');
}

/** Matches the resource agent problems that the `monitors` check skips, because other checks report them. */
const isCoveredElsewhere = createProblemCodePredicate(
  Reason.simulated,
  Reason.internalError,
  Reason.masterDisputed,
  Reason.cloneWithoutNotify,
  Reason.clusterStateUnknown,
);

/**
 * Reports recurring monitor operations that Pacemaker has stopped running, and the problems that the resource
 * agents have found.
 */
function assessMonitors(facts: CheckFacts): Finding {
  if (facts.lostMonitors === null) return reportPacemakerUnavailable(facts);

  const isFromAgent = createReasonCodeFilter('monitor', 'action', 'event');
  const isSelected = (problem: Problem): boolean =>
    problem.code === Reason.monitorNotRunning || (isFromAgent(problem) && !isCoveredElsewhere(problem));

  return (
    mergeHealthProblemsToFinding(facts, isSelected) ??
    ok('Pacemaker has lost no monitor, and no monitor reports a problem')
  );
}

/**
 * Checks the constraints of the resource ganeti-master. The alternative agent ganeti-master-promotable needs
 * no constraints, because it steers the master role with promotion scores.
 */
function assessConstraints({ agents, constraints }: PacemakerSetup): Finding {
  const { colocation, order, candidates, manualFailover } = constraints;
  const master = agents.find(({ type }) => type === 'ganeti-master');
  const node = agents.find(({ type }) => type === 'ganeti-node');
  if (master === undefined || node === undefined) return ok('no constraints are needed');

  const gaps = [
    !colocation && `without a colocation, ${master.id} may run where ${node.id} does not`,
    !candidates && 'without the rule on ganeti-master-candidate, any node may be tried as the master',
    order === 'mandatory' && `the order is mandatory, so a failure of ${node.id} restarts the master role`,
    order === 'none' && `without an optional order, ${master.id} may start before ${node.id}`,
    !manualFailover && 'without the rule on ganeti-master-moved, Pacemaker does not follow a manual failover',
  ].filter((gap) => gap !== false);

  return gaps.length === 0
    ? ok('order, colocation and rules are as documented')
    : warning(gaps.join('; '), advisePacemakerSetting('correct the constraints'));
}

function assessQuorum(facts: CheckFacts): Finding {
  const { answer } = facts.snapshot.cluster;
  if (answer.kind === 'unavailable') return reportPacemakerUnavailable(facts);

  const { votes, snapshot } = facts;
  if (votes.kind === 'unknown') return unknown(votes.message, INSPECT_COROSYNC_ADVICE);

  const off = listNodesUnderMaintenance(snapshot);
  const down = answer.value.nodes
    .filter(({ type, online, pending }) => type === 'member' && !online && !pending)
    .map(({ name }) => name);
  const away = [...down, ...off];
  const remedy =
    away.length > 0
      ? advise(`Bring back ${away.join(', ')}`)
      : advise(`Add a node, set two_node, or start the quorum device: see ${DOCS_DIR}/how-to/two-nodes.md`);
  if (!answer.value.quorum) return critical('this partition has no quorum', remedy);

  const mayFail = countTolerableFailures(votes, snapshot.cluster, off);
  if (mayFail === null) return unknown('Corosync does not report its votes', INSPECT_COROSYNC_ADVICE);
  return mayFail === 0
    ? critical('if one more node fails, quorum is lost', remedy)
    : ok(`there is quorum, also after the loss of ${formatCount(mayFail, 'more node')}`);
}

const RUN_AS_ROOT_ADVICE = advise('Run gnt-ha as root on a cluster node');

function assessTwoNodes({ corosync, setup }: CheckFacts): Finding {
  if (corosync.kind === 'unknown') return unknown(corosync.message, RUN_AS_ROOT_ADVICE);

  const { nodes, twoNode, others } = corosync.value;
  const edit = (setting: string): Remedy =>
    advise(
      `Set ${setting} in the section quorum of ${COROSYNC_CONF_FILE} on all nodes. Then restart Corosync on one node after the other`,
    );

  if (nodes > 2 && twoNode) {
    return critical(`two_node is set, but there are ${nodes} nodes`, edit('two_node: 0'));
  }
  if (nodes !== 2) return ok('not a cluster of two nodes');
  if (setup === undefined) return CIB_UNREADABLE_FINDING;

  // sbd with a shared disk is safe with two nodes, because it does not reset the surviving node.
  const hasSbdDisk = setup.fencing.devices.some(({ agent }) => agent.endsWith('sbd'));
  if (twoNode && setup.fencing.hasWatchdog && !hasSbdDisk) {
    return critical(
      'with two_node and a watchdog, the second node resets itself when the first one dies',
      advise('Add a quorum device', 'gnt-ha setup --set corosync.qdevice=HOST'),
    );
  }

  return twoNode && others.includes('quorum.wait_for_all')
    ? warning('after a start, both nodes may fence each other', edit('wait_for_all: 1'))
    : ok('after a start, the two nodes do not fence each other');
}

function assessDetection({ detection }: CheckFacts): Finding {
  return detection.kind === 'unknown'
    ? unknown(detection.message, INSPECT_COROSYNC_ADVICE)
    : ok(`Corosync notices a dead member after ${(detection.value.detectionMs / 1000).toFixed(1)} s`);
}

function assessEncryption(facts: CheckFacts): Finding {
  const { corosync } = facts;
  if (corosync.kind === 'unknown') return unknown(corosync.message, RUN_AS_ROOT_ADVICE);

  const { security } = corosync.value;
  if (security === 'encrypted') return ok('corosync.conf enables authentication and encryption');

  const text =
    security === 'none'
      ? "Corosync uses neither authentication nor encryption, so anybody who can send from a member's address can become root on all nodes"
      : "Corosync uses no encryption, so anybody who sees its traffic can read Pacemaker's configuration";
  const remedy = advise(`Set crypto_hash and crypto_cipher: see ${DOCS_DIR}/explanation/security.md`);
  return warningUnlessAccepted(facts, 'no-encryption', text, remedy);
}

function assessNames(facts: CheckFacts): Finding {
  const { answer, states } = facts.snapshot.cluster;
  if (answer.kind === 'unavailable') return reportPacemakerUnavailable(facts);

  const wrong = states.map(({ unmapped }) => unmapped).filter((unmapped) => unmapped !== undefined);
  const [first] = wrong;
  return first === undefined
    ? ok('each Ganeti node is one node in Pacemaker')
    : critical(wrong.map(({ text }) => text).join('; '), first.remedy);
}

function assessMaster(facts: CheckFacts): Finding {
  const { ssconf, cluster } = facts.snapshot;
  const { roleHolders } = facts;
  if (roleHolders === null) return reportPacemakerUnavailable(facts);

  const areSame = doesPacemakerAgreeOnMaster(ssconf, cluster, roleHolders);
  if (areSame === null) {
    return unknown(`${ssconf.masterNode} has no name in Pacemaker`, advise('See the check "names"'));
  }

  const problem = mergeHealthProblemsToFinding(
    facts,
    createProblemCodePredicate(Reason.masterDisputed, Reason.noMaster),
    () => true,
  );
  if (problem !== undefined) return problem;

  return areSame
    ? ok(`${ssconf.masterNode} is the master in Ganeti and in Pacemaker`)
    : unknown('without quorum no node is the master', advise('See the check "quorum"'));
}

function assessPause(facts: CheckFacts): Finding {
  const { cluster, overrides } = facts.snapshot;
  if (isInMaintenanceMode(cluster)) {
    return critical(
      'the cluster is in maintenance mode, so no node is fenced',
      advise('To end it', 'gnt-ha resume'),
    );
  }

  if (overrides.kind === 'unknown') {
    return unknown(overrides.message, advise('See', 'gnt-ha resume --dry-run'));
  }

  return (
    mergeHealthProblemsToFinding(facts, createProblemCodePredicate(Reason.paused), () => true) ??
    ok('no pause, no maintenance mode')
  );
}
