// The questions of `gnt-ha check` about Pacemaker: resources, constraints, quorum and the master role.

import { countTolerableFailures, listMayBeOff } from '../../cluster/rules/quorum.ts';
import { isInMaintenanceMode } from '../../cluster/rules/snapshot.ts';
import { areMastersSame, RUN_CLEANUP } from '../../cluster/rules/successors.ts';
import { listSome } from '../../env/format.ts';
import { DOCS_DIR } from '../../env/paths.ts';
import { is } from '../../ocf/reasons.ts';
import type { Problem } from '../../ocf/result.ts';
import { COROSYNC_CONF } from '../../pacemaker/corosync-conf.ts';
import type { AgentSetup } from '../read-cib.ts';
import {
  adviseSetting,
  type CheckFacts,
  CONFIGURATION_UNREADABLE,
  type Finding,
  failed,
  findWorst,
  hasCode,
  ok,
  pacemakerUnavailable,
  type Question,
  selectProblems,
  unknown,
  warning,
} from './finding.ts';
import { assessLinks } from './links.ts';

/** Is Pacemaker configured as documented, and would it have quorum? */
export const PACEMAKER_QUESTIONS: Readonly<Record<string, Question>> = {
  agents: (facts) => findUnmanaged(facts) ?? withSetup(facts, findWrongAgents),
  notify: (facts) => withSetup(facts, facts.setup?.hasRemoteNodes === true ? assessNoNotify : assessNotify),
  timeouts: (facts) =>
    findWorst([withSetup(facts, findShortTimeouts), findNeverRetried(facts)]) ?? ENOUGH_TIME,
  monitors: assessMonitors,
  constraints: assessConstraints,
  quorum: assessQuorum,
  'two-nodes': assessTwoNodes,
  detection: assessDetection,
  links: assessLinks,
  names: assessNames,
  master: assessMaster,
  pause: assessPause,
};

function withSetup({ setup }: CheckFacts, assess: (agents: readonly AgentSetup[]) => Finding): Finding {
  return setup === undefined ? CONFIGURATION_UNREADABLE : assess(setup.agents);
}

const SETUP = 'Run: gnt-ha setup';

/** Pacemaker sends such a resource no notification, and may not monitor it. The line `pause` has the maintenance mode. */
function findUnmanaged({ placement, snapshot }: CheckFacts): Finding | undefined {
  const instance = placement?.instances.find(({ unmanaged }) => unmanaged);
  if (instance === undefined || isInMaintenanceMode(snapshot.cluster)) return undefined;
  const { id, nodes } = instance;
  if (instance.blocked)
    return failed(
      `the stop of ${[id, ...nodes].join(' on ')} has failed`,
      'To try the agent again now: gnt-ha cleanup',
    );
  return failed(`Pacemaker does not manage ${[id, ...nodes].join(' on ')}`, RUN_CLEANUP);
}

function findWrongAgents(agents: readonly AgentSetup[]): Finding {
  const nodes = agents.filter(({ type }) => type === 'ganeti-node');
  const masters = agents.filter(({ type }) => type.startsWith('ganeti-master'));
  const [node] = nodes;
  if (node === undefined) return failed('there is no resource ganeti-node', SETUP);
  if (masters.length === 0) return failed('there is no resource ganeti-master, so no new master', SETUP);
  for (const resources of [nodes, masters])
    if (resources.length > 1) {
      const ids = resources.map(({ id }) => id);
      return failed(
        `${ids.join(' and ')} do the same, and disturb each other`,
        'Delete all but one, with the tool that made them',
      );
    }
  if (!node.cloned)
    return failed(
      `${node.id} is no clone, so it runs on one node only`,
      `Make it a clone, with the tool that made it: see ${DOCS_DIR}/configure.md`,
    );
  return ok('ganeti-node and the master role are configured');
}

function assessNotify(agents: readonly AgentSetup[]): Finding {
  const nodes = agents.filter(({ type }) => type === 'ganeti-node');
  const [first] = nodes;
  return first === undefined || nodes.some(({ notify }) => notify)
    ? ok('Pacemaker reports fenced nodes at once')
    : warning(
        `${first.id} has no notify=true, so a dead node is marked offline up to 20 s later`,
        adviseSetting('Set notify=true'),
      );
}

/** For a cluster with remote nodes. `NO_NOTIFY_CONFIGURATION` says why. */
function assessNoNotify(agents: readonly AgentSetup[]): Finding {
  const notified = agents.find(({ type, notify }) => type === 'ganeti-node' && notify);
  return notified === undefined
    ? ok('no failover waits for a notification of a remote node')
    : warning(
        `${notified.id} has notify=true. With remote nodes, this can delay a failover by two minutes`,
        adviseSetting('Set notify=false'),
      );
}

const ENOUGH_TIME = ok('all operations have enough time');

function findNeverRetried({ setup }: CheckFacts): Finding | undefined {
  const ids = setup?.neverRetried ?? [];
  if (ids.length === 0) return undefined;
  return warning(
    `Pacemaker never tries ${listSome(ids)} again after a failed start, because failure-timeout is not set`,
    adviseSetting('Set failure-timeout=10min'),
  );
}

function findShortTimeouts(agents: readonly AgentSetup[]): Finding {
  const unwatched = agents.find(({ monitored }) => !monitored);
  if (unwatched !== undefined)
    return failed(
      `${unwatched.primitive} has no monitor`,
      adviseSetting('Add one with interval=20s and timeout=30s'),
    );
  const short = agents.flatMap(({ primitive, short: timeouts }) =>
    (timeouts ?? []).map((timeout) => ({ primitive, ...timeout })),
  );
  if (short.length > 0) {
    const texts = short.map(
      ({ primitive, operation, seconds, neededSeconds }) =>
        `${primitive} ${operation} ${seconds} s instead of ${neededSeconds} s`,
    );
    return warning(`too short: ${texts.join(', ')}`, adviseSetting('Raise these timeouts'));
  }
  const withoutTimeouts = agents.find(({ short: timeouts }) => timeouts === undefined);
  return withoutTimeouts === undefined
    ? ENOUGH_TIME
    : unknown(
        `${withoutTimeouts.type} does not say how much time it needs`,
        'Install the package ganeti-ha again',
      );
}

/** What the agents have published. Other lines have the codes that are left out here. */
function assessMonitors(facts: CheckFacts): Finding {
  const isSelected = (problem: Problem): boolean =>
    problem.code === 'GNH381' ||
    (is('monitor', 'action', 'event')(problem) &&
      !hasCode('GNH009', 'GNH011', 'GNH109', 'GNH204', 'GNH301')(problem));
  if (facts.lostMonitors === null) return pacemakerUnavailable(facts);
  return (
    selectProblems(facts, isSelected) ?? ok('Pacemaker has lost no monitor, and no monitor reports a problem')
  );
}

/** The promotable form needs no constraints: its scores do the same. */
function assessConstraints({ setup }: CheckFacts): Finding {
  if (setup === undefined) return CONFIGURATION_UNREADABLE;
  const { colocation, order, candidates, manualFailover } = setup.constraints;
  const master = setup.agents.find(({ type }) => type === 'ganeti-master');
  const node = setup.agents.find(({ type }) => type === 'ganeti-node');
  if (master === undefined || node === undefined) return ok('none are needed');
  if (!colocation)
    return warning(`${master.id} may run where ${node.id} does not`, adviseSetting('Add the colocation'));
  if (!candidates)
    return warning(
      'Pacemaker may try the master role on nodes that are no master candidates',
      adviseSetting('Add the rule on ganeti-master-candidate'),
    );
  if (order === 'mandatory')
    return warning(
      `the order is mandatory, so a failed monitor of ${node.id} restarts the master role`,
      adviseSetting('Give the order kind=Optional'),
    );
  if (order === 'none')
    return warning(
      `${master.id} may start before ${node.id}`,
      adviseSetting('Add an order with kind=Optional'),
    );
  if (!manualFailover)
    return warning(
      'Pacemaker does not follow a manual gnt-cluster master-failover',
      adviseSetting('Add the rule on ganeti-master-moved'),
    );
  return ok('order, colocation and rules are as documented');
}

function assessQuorum(facts: CheckFacts): Finding {
  const { answer } = facts.snapshot.cluster;
  if (answer.kind === 'unavailable') return pacemakerUnavailable(facts);
  const { votes, snapshot } = facts;
  if (votes.kind === 'unknown') return unknown(votes.message, 'See: systemctl status corosync');
  const off = listMayBeOff(snapshot);
  const down = answer.state.nodes
    .filter(({ type, online, pending }) => type === 'member' && !online && !pending)
    .map(({ name }) => name);
  const away = [...down, ...off];
  const remedy =
    away.length > 0
      ? `Bring back ${away.join(', ')}`
      : `Add a node, set two_node, or start the quorum device: see ${DOCS_DIR}/two-nodes.md`;
  if (!answer.state.quorum) return failed('this partition has no quorum', remedy);
  const mayFail = countTolerableFailures(votes, snapshot.cluster, off);
  return mayFail === 0
    ? failed('if one more node fails, quorum is lost', remedy)
    : ok(`there is quorum, also after the loss of ${mayFail} more`);
}

function assessTwoNodes({ corosync, setup }: CheckFacts): Finding {
  if (corosync.kind === 'unknown') return unknown(corosync.message, 'Run gnt-ha as root on a cluster node');
  const { nodes, twoNode, others } = corosync.conf;
  const edit = (setting: string): string =>
    `Set ${setting} in the section quorum of ${COROSYNC_CONF} on all nodes. Then restart Corosync on one node after the other`;
  if (nodes > 2 && twoNode)
    return failed(`two_node is set, but there are ${nodes} nodes`, edit('two_node: 0'));
  if (nodes !== 2) return ok('not a cluster of two nodes');
  if (setup === undefined) return CONFIGURATION_UNREADABLE;
  if (twoNode && setup.fencing.hasWatchdog && !hasSbdDisk(setup))
    return failed(
      'with two_node and a watchdog, the second node resets itself when the first one dies',
      'Add a quorum device: gnt-ha setup --qdevice HOST',
    );
  return twoNode && others.includes('quorum.wait_for_all')
    ? warning('after a start, both nodes may fence each other', edit('wait_for_all: 1'))
    : ok('after a start, the two nodes do not fence each other');
}

function assessDetection({ detection }: CheckFacts): Finding {
  return detection.kind === 'unknown'
    ? unknown(detection.message, 'See: systemctl status corosync')
    : ok(`Corosync notices a dead member after ${(detection.detectionMs / 1000).toFixed(1)} s`);
}

/** With a shared disk, sbd does not reset a single node. */
function hasSbdDisk({ fencing }: NonNullable<CheckFacts['setup']>): boolean {
  return fencing.devices.some(({ agent }) => agent.endsWith('sbd'));
}

function assessNames(facts: CheckFacts): Finding {
  const { answer, states } = facts.snapshot.cluster;
  if (answer.kind === 'unavailable') return pacemakerUnavailable(facts);
  const wrong = states.flatMap(({ unmapped }) => unmapped ?? []);
  const [first] = wrong;
  return first === undefined
    ? ok('each Ganeti node is one node in Pacemaker')
    : failed(wrong.map(({ text }) => text).join('; '), first.remedy);
}

function assessMaster(facts: CheckFacts): Finding {
  const { ssconf, cluster } = facts.snapshot;
  const { roleHolders } = facts;
  if (roleHolders === null) return pacemakerUnavailable(facts);
  const areSame = areMastersSame(ssconf, cluster, roleHolders);
  if (areSame === null) return unknown(`${ssconf.masterNode} has no name in Pacemaker`, 'See the line names');
  return (
    selectProblems(facts, hasCode('GNH109', 'GNH378'), () => true) ??
    (areSame
      ? ok(`${ssconf.masterNode} is the master in Ganeti and in Pacemaker`)
      : unknown('without quorum no node is the master', 'See the line quorum'))
  );
}

function assessPause(facts: CheckFacts): Finding {
  const { cluster, overrides } = facts.snapshot;
  if (isInMaintenanceMode(cluster))
    return failed('the cluster is in maintenance mode, so no node is fenced', 'To end it: gnt-ha cleanup');
  if (overrides.kind === 'unknown') return unknown(overrides.message, 'See: gnt-ha pause --list');
  return (
    selectProblems(facts, hasCode('GNH320'), () => true) ?? ok('no pause, no maintenance mode')
  );
}
