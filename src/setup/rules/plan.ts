// Plans the steps that make one Pacemaker cluster of Ganeti's nodes.

import { DOCS_DIR } from '../../env/paths.ts';
import { redactCibSecrets } from '../../fencing/rules.ts';
import { isSameNode } from '../../ganeti/names.ts';
import {
  COROSYNC_CONF_FILE,
  isWrittenBySetup,
  WRITTEN_BY_SETUP_HEADER,
} from '../../pacemaker/corosync-conf.ts';
import { advise, formatWithRemedy } from '../../problems/remedy.ts';
import {
  doCorosyncConfsDiffer,
  explainUnusableCorosyncConf,
  hasChangedLinkAddresses,
  planCorosyncConf,
  readMembersIfWrittenBySetup,
} from './corosync.ts';
import { hasChangedStartupSettings } from './corosync-reload.ts';
import {
  FENCE_SECRET_GLOBS,
  type HostReport,
  type MembershipPlan,
  type SetupFacts,
  type SetupNode,
  type SetupStep,
} from './facts.ts';
import {
  findQdeviceObstacle,
  planQdevice,
  planQdeviceStart,
  planWaitForQdevice,
  QDEVICE_CA_FILE,
  QDEVICE_KEY_FILES,
} from './qdevice.ts';
import {
  chooseRemoteNodes,
  DEFAULT_MAX_COROSYNC_MEMBERS,
  explainMemberMissingRemoteKey,
  findMasterHostReport,
  findRemoteNodeSetupObstacle,
  isConfiguredAsRemote,
  isNameOfNode,
  listOnlineNodes,
  planCommandOnNodes,
  planCopyToNodes,
  planFenceDeviceRemoval,
  planPacemakerNodeRemoval,
  planRemoteNodeRemovals,
  planRemoteNodes,
  REMOTE_KEY_FILE,
  toPacemakerName,
} from './remote.ts';
import {
  buildClusterStartCommand,
  buildClusterStopCommand,
  planCibElementDeletion,
  planClusterStop,
  SETUP_MAINTENANCE_MODE_ID,
} from './services.ts';
import {
  computeWatchdogWaitSeconds,
  findWatchdogObstacle,
  hasQuorumDevice,
  planDisableUnusedSbd,
  planSbd,
  wantsWatchdog,
} from './watchdog.ts';

/** Formats a step as the command that an administrator would run by hand, with secrets hidden. */
export function describeSetupStep(step: SetupStep): string {
  if ('xml' in step) {
    return `cibadmin --modify --allow-create --xml-pipe <<END\n${redactCibSecrets(step.xml)}END`;
  }
  if ('until' in step) return `read -p '${step.text}, then press Enter'`;

  if ('file' in step) {
    const content = step.isSecret ? '***' : step.content;
    const indented = content.trimEnd().replace(/^/gm, '  ');
    return `${step.file}:\n${indented}`;
  }

  if ('program' in step) {
    return quoteWords(step.directory ? `${step.directory}/${step.program}` : step.program, ...step.args);
  }

  const nodes = step.nodes.flatMap((name) => ['-n', name]);
  return 'copy' in step
    ? quoteWords('gnt-cluster', 'copyfile', ...nodes, step.copy)
    : quoteWords('gnt-cluster', 'command', ...nodes, step.command);
}

function quoteWords(...words: readonly string[]): string {
  return words
    .map((word) => (/^[\w./:-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`))
    .join(' ');
}

/**
 * Plans the membership change when a Ganeti hook has started setup. No administrator reviews this plan, so it
 * is rejected unless the cluster is healthy and at most one member joins or leaves.
 */
export function planMembershipChangeFromHook(facts: SetupFacts): MembershipPlan {
  if (!isClusterCreatedBySetupRunning(facts)) {
    return { kind: 'refused', text: 'This node runs no Pacemaker cluster that setup has created' };
  }

  const masterReport = findMasterHostReport(facts);
  const before = readMemberNames(masterReport?.corosyncConf ?? '');

  // If the cluster already has remote nodes and `corosync.members` is at its default, assume that the
  // administrator wants no further full members.
  const isFull = masterReport?.connections.length !== 0 && facts.maxMembers === DEFAULT_MAX_COROSYNC_MEMBERS;
  const maxMembers = isFull ? before.length : facts.maxMembers;
  const plan = planClusterMembership({ ...facts, maxMembers });
  if (plan.kind === 'refused') return plan;

  const members = facts.nodes.filter((node) => !plan.remote.includes(node));
  const kept = members.filter((node) => before.some((name) => isNameOfNode(name, node)));
  const changedCount = members.length + before.length - 2 * kept.length;

  const doubts = facts.nodes.map((node) => findDoubt(facts, node)).filter((doubt) => doubt !== undefined);
  if (plan.isRestart === true) doubts.unshift('The cluster would have to be restarted');
  if (changedCount > 1) doubts.push('More than one member would change');

  const [doubt] = doubts;
  return doubt === undefined
    ? plan
    : {
        kind: 'refused',
        text: formatWithRemedy(doubt, advise('To review the plan, run', 'gnt-ha setup')),
      };
}

/** Returns why a node makes an unattended setup unsafe, such as "node2 is offline". */
function findDoubt(facts: SetupFacts, node: SetupNode): string | undefined {
  const { name, report, addresses } = node;
  if (report === undefined) return `${name} is offline`;
  if (!report.isRunning && (isOwnCluster(report) || isConfiguredAsRemote(facts, node))) {
    return `Pacemaker is stopped on ${name}`;
  }

  const entry = readMembersIfWrittenBySetup(report.corosyncConf).find((member) =>
    isNameOfNode(member.name, node),
  );
  const isAsWritten =
    entry?.addresses.join() === addresses.join() &&
    !doCorosyncConfsDiffer(report.corosyncConf, findMasterHostReport(facts)?.corosyncConf ?? '');
  return isOwnCluster(report) && !isAsWritten
    ? `Somebody has edited ${COROSYNC_CONF_FILE} on ${name}`
    : undefined;
}

/**
 * Plans how to form one Pacemaker cluster of all nodes. A cluster that an administrator created is used as it
 * is. The single-node cluster that Debian's packages start is replaced, unless it has resources.
 */
export function planClusterMembership(facts: SetupFacts): MembershipPlan {
  const online = listOnlineNodes(facts);
  const refused = findSetupObstacle(facts);
  if (refused !== undefined) return { kind: 'refused', text: refused };

  const isForeign = online.some(({ report }) => report !== undefined && !isReplaceable(report));
  if (isForeign) return planForeignCluster(facts);

  const oldMembers = readMemberNames(findMasterHostReport(facts)?.corosyncConf ?? '');
  const remote = chooseRemoteNodes(facts, oldMembers);
  const members = online.filter((node) => !remote.includes(node));
  const missing =
    findRemoteNodeSetupObstacle(members, remote) ?? explainMemberMissingRemoteKey(facts, oldMembers, remote);
  if (missing !== undefined) return { kind: 'refused', text: missing };

  const conf = planCorosyncConf({ ...facts, nodes: facts.nodes.filter((node) => !remote.includes(node)) });
  const obstacles = [
    [undefined, explainUnusableCorosyncConf(conf, undefined)],
    ['corosync.token', explainUnusableCorosyncConf(conf, facts.tokenMs)],
    ['fencing.watchdog', findWatchdogObstacle(facts, members, conf)],
    ['corosync.qdevice', findQdeviceObstacle(members, conf)],
    ['fencing.watchdog', wantsWatchdog(facts) && remote.length > 0 ? ONLY_MEMBERS : undefined],
  ] as const;
  const [key, unusable] = obstacles.find(([, text]) => text !== undefined) ?? [];
  if (unusable !== undefined) return { kind: 'refused', text: unusable, key };

  const { steps, last, isRestart } = planMembers(facts, members, conf);
  const risk = isRestart ? findRestartObstacle(facts, remote) : findQuorumRisk(members, oldMembers, conf);
  if (risk !== undefined) return { kind: 'refused', text: risk };

  return {
    kind: 'planned',
    // Distribute the Pacemaker Remote key before new members start, because Pacemaker may at once move the
    // connection to a remote node onto a new member.
    steps: [...planRemoteNodes(facts, remote), ...steps, ...planRemoteNodeRemovals(facts)],
    remote,
    last,
    isRestart,
    waitSeconds: wantsWatchdog(facts) ? computeWatchdogWaitSeconds(facts, conf) : undefined,
  };
}

/**
 * Returns an empty membership plan for a Pacemaker cluster that setup did not create. Fails if the
 * configuration file has settings for Corosync or sbd, which setup does not manage in such a cluster.
 */
function planForeignCluster({ tokenMs, watchdog, qdevice, maxMembers }: SetupFacts): MembershipPlan {
  const options = [
    [tokenMs, 'corosync.token'],
    [watchdog, 'fencing.watchdog'],
    [qdevice, 'corosync.qdevice'],
    [maxMembers === DEFAULT_MAX_COROSYNC_MEMBERS ? undefined : maxMembers, 'corosync.members'],
  ] as const;
  const [, key] = options.find(([value]) => value !== undefined) ?? [];

  const text =
    'not available, because gnt-ha setup did not create this Pacemaker cluster. Use the tool that created it';
  return key === undefined ? { kind: 'planned', steps: [], remote: [] } : { kind: 'refused', text, key };
}

const ONLY_MEMBERS = 'A watchdog is set up only if all nodes are full members. Raise corosync.members';

/** Returns why setup cannot restart the cluster, or undefined if it can. */
function findRestartObstacle({ offline }: SetupFacts, remote: readonly SetupNode[]): string | undefined {
  if (remote.length > 0) {
    return `This needs a restart of the cluster, which setup does not support with remote nodes. If addresses have changed, see ${DOCS_DIR}/how-to/add-remove-nodes.md`;
  }

  // All nodes must be online: an offline node would miss the change, and come back with the old quorum rules,
  // old link addresses, or without sbd.
  return offline.length === 0
    ? undefined
    : `This changes each node, but ${offline.join(', ')} is offline. Bring it back, or remove it`;
}

/**
 * Returns a message if adding the new members would make the cluster lose quorum. That can happen because
 * Corosync raises the expected votes as soon as the members are listed, before they have started.
 */
function findQuorumRisk(
  members: readonly SetupNode[],
  old: readonly string[],
  conf: string,
): string | undefined {
  const running = members.filter(isRunningMember);
  const count = readMemberNames(conf).length;
  if (running.length === 0 || count <= Math.max(2, old.length)) return undefined;

  const isVoting = running.every(({ report }) => report?.qdevice.isConnected);
  const votes = running.length + Number(isVoting);
  const expectedVotes = count + Number(hasQuorumDevice(conf));
  if (2 * votes > expectedVotes) return undefined;

  return hasQuorumDevice(conf) && !isVoting
    ? formatWithRemedy(
        'The quorum device does not vote, so the cluster would lose quorum',
        advise('See', 'systemctl status corosync-qdevice'),
      )
    : TOO_MANY_NEW;
}

function isRunningMember({ report }: Pick<SetupNode, 'report'>): boolean {
  return isOwnCluster(report) && report?.isRunning === true;
}

const TOO_MANY_NEW = formatWithRemedy(
  'With so many new members at once the cluster would lose quorum',
  advise('Leave some for the next run', 'gnt-node modify --offline=yes NODE'),
);

function listFailures({ nodes, offline }: SetupFacts): readonly string[] {
  return nodes
    .filter(({ name, report }) => report === undefined && !offline.includes(name))
    .map(({ name, failure }) => failure ?? `${name} did not answer`);
}

export const JOB_QUEUE_UNAVAILABLE_MESSAGE = formatWithRemedy(
  'Setup must submit a Ganeti job, but luxid does not answer, or its queue is drained',
  advise('See', 'gnt-cluster queue info'),
);

/**
 * Returns why `gnt-ha setup --undo` could not finish, or undefined if it can.
 *
 * @param needsJob Whether the undo has to change a tag or a parameter in Ganeti.
 */
export function findSetupUndoObstacle(facts: SetupFacts, needsJob: boolean): string | undefined {
  const report = findMasterHostReport(facts);
  const failures = listFailures(facts);
  if (report === undefined) return failures.join('. ');
  if (isOwnCluster(report) && failures.length > 0) {
    return formatWithRemedy(
      failures.join('. '),
      advise('For a node that is off', 'gnt-node modify --offline=yes NODE'),
    );
  }

  const submitsJob = needsJob || report.connections.length > 0;
  return facts.refusesJobs === true && submitsJob ? JOB_QUEUE_UNAVAILABLE_MESSAGE : undefined;
}

/** Returns a problem that blocks setup whatever the settings are, such as an unreachable node. */
export function findSetupObstacle(facts: SetupFacts): string | undefined {
  const { self } = facts;
  const online = listOnlineNodes(facts);
  const masterReport = online.find(({ name }) => name === self)?.report;
  const failures = listFailures(facts);
  if (masterReport === undefined || failures.length > 0) {
    return [...failures, 'All nodes that are online in Ganeti must be reachable'].join('. ');
  }

  const member = online.find(({ report }) => isOwnCluster(report));
  if (member !== undefined && !isOwnCluster(masterReport)) {
    const isInSameCluster = masterReport.members.some((name) => isNameOfNode(name, member));
    if (isInSameCluster) {
      return `${COROSYNC_CONF_FILE} on ${self} is missing, or lacks the line "${WRITTEN_BY_SETUP_HEADER}" Restore it from ${member.name}`;
    }

    return formatWithRemedy(
      `${member.name} is in a Pacemaker cluster without ${self}. First move the master role there`,
      advise('Run', 'gnt-cluster master-failover', member.name),
    );
  }

  const foreign = online.find(({ report }) => report !== undefined && !isReplaceable(report));
  if (foreign?.report === undefined) return undefined;

  const { members, isRunning } = foreign.report;
  if (members.length === 0 && !isRunning) {
    return `${foreign.name} has a Pacemaker cluster that has never run. Start it, or delete ${COROSYNC_CONF_FILE} on all nodes`;
  }

  const missing = online.filter(
    (node) => !members.some((name) => isNameOfNode(name, node)) && !isConfiguredAsRemote(facts, node),
  );
  const names = missing.map(({ name }) => name).join(', ');
  return missing.length === 0
    ? undefined
    : `${foreign.name} is in a Pacemaker cluster without ${names}. Add the missing nodes with the tool that made that cluster`;
}

/**
 * Whether setup may overwrite a node's Corosync and Pacemaker configuration: either setup created it, or it
 * has a single node and no resources.
 */
export function isReplaceable(report: HostReport): boolean {
  // Count the nodes in corosync.conf too, because Pacemaker knows no members before its first start.
  const listed = report.corosyncConf.match(/^[^#\n]*\bnode\s*\{/gm) ?? [];
  const nodeCount = Math.max(report.members.length, listed.length);

  return isOwnCluster(report) || (report.resources === 0 && nodeCount < 2);
}

/** Whether the master runs a Pacemaker cluster that setup has created. */
export function isClusterCreatedBySetupRunning(facts: SetupFacts): boolean {
  return isRunningMember({ report: findMasterHostReport(facts) });
}

/**
 * Whether `gnt-ha setup --undo` may remove the Pacemaker cluster. Setup must have created the cluster, and no
 * reachable node may belong to a cluster that somebody else configured.
 */
export function mayTearDownCluster(facts: SetupFacts): boolean {
  return (
    isOwnCluster(findMasterHostReport(facts)) &&
    facts.nodes.every(({ report }) => report === undefined || isReplaceable(report))
  );
}

/** Whether `gnt-ha setup` made the cluster of this node. */
function isOwnCluster(report: HostReport | undefined): boolean {
  return isWrittenBySetup(report?.corosyncConf);
}

/** Lists the members in a corosync.conf that setup wrote. For other clusters, use `HostReport.members`. */
function readMemberNames(text: string): readonly string[] {
  return readMembersIfWrittenBySetup(text).map(({ name }) => name);
}

const COROSYNC_KEY_FILE = '/etc/corosync/authkey';

/** Returns the shell command that stops the cluster on one node and deletes its files. */
export function buildLeaveClusterCommand(hasSystemd: boolean): string {
  const stop = hasSystemd
    ? 'for unit in sbd corosync-qdevice; do systemctl disable $unit 2>/dev/null; done; systemctl disable --now pacemaker corosync'
    : buildClusterStopCommand(false);
  return `${stop} && rm -f ${COROSYNC_CONF_FILE} ${COROSYNC_KEY_FILE} ${REMOTE_KEY_FILE} ${QDEVICE_CA_FILE} ${QDEVICE_KEY_FILES.join(' ')} /var/lib/pacemaker/cib/cib* ${FENCE_SECRET_GLOBS}`;
}

interface MembersPlan {
  readonly steps: readonly SetupStep[];
  readonly last: readonly SetupStep[];
  /**
   * Whether the steps restart the whole cluster, because sbd or the quorum device changes, or something that
   * Corosync cannot reload.
   */
  readonly isRestart: boolean;
}

/** Plans the steps that make all full members run with the new corosync.conf. */
function planMembers(facts: SetupFacts, online: readonly SetupNode[], conf: string): MembersPlan {
  const masterReport = isOwnCluster(findMasterHostReport(facts)) ? findMasterHostReport(facts) : undefined;
  const mode = masterReport?.maintenanceMode ?? 'off';
  const isRunning = masterReport?.isRunning ?? false;
  const { removed, isChanged } = compareMembers(masterReport, conf);
  const services = [planSbd(facts, online, conf), planQdevice(facts, online, conf)];

  const unreloadable = online.filter(({ report }) => !canReload(report?.corosyncConf ?? '', conf));
  const reconfigured = [...unreloadable, ...services.flatMap(({ changed }) => changed)];
  const isRestartInterrupted = mode === 'own' && !isRunning;
  const isRestart = isRestartInterrupted || reconfigured.some(isRunningMember);
  const isStale = online.some((node) => isRunningMember(node) && node.report?.corosyncConf !== conf);
  const needsReload = isRunning && !isRestart && (isChanged || isStale);
  const needsResume = isRestart || mode === 'own';

  // Stop what has to be stopped, and write the files.
  const ownNodes = online.filter(({ report }) => isOwnCluster(report));
  const whileStopped = services.flatMap(({ stopped }) => stopped);
  const forget = removed.flatMap((name) => [planFenceDeviceRemoval(name), planPacemakerNodeRemoval(name)]);
  const steps = [...removed.map(waitUntilStopped), ...services.flatMap(({ before }) => before)];
  if (isRestart) steps.push(...planClusterStop(facts, ownNodes, mode));
  steps.push(...planFiles(facts, online, conf, whileStopped));
  if (needsReload) steps.push(RELOAD);
  if (!needsResume) steps.push(...forget);

  // Start the cluster and the quorum device clients wherever they do not run.
  const started = online.filter((node) => isRestart || !isRunningMember(node));
  const clients = online.filter(
    (node) => hasQuorumDevice(conf) && (started.includes(node) || !node.report?.qdevice.isConnected),
  );
  steps.push(
    ...planDisableUnusedSbd(facts, started),
    ...planCommandOnNodes(
      'start the cluster',
      started,
      buildClusterStartCommand(facts.hasSystemd, wantsWatchdog(facts)),
    ),
    ...planQdeviceStart(facts, clients),
  );
  if (needsResume) steps.push(...planResume(online, forget, mode));

  return { steps, last: planWaitForQdevice(clients), isRestart };
}

function canReload(before: string, after: string): boolean {
  return !hasChangedLinkAddresses(before, after) && !hasChangedStartupSettings(before, after);
}

/** The test of the very file that is copied. Somebody may have edited it since the plan was made. */
const TEST_CONF = { text: `test ${COROSYNC_CONF_FILE}`, program: 'corosync', args: ['-t'] };

const RELOAD = { text: 'reload the Corosync configuration', program: 'corosync-cfgtool', args: ['-R'] };

/**
 * Returns a step that waits until a removed member has stopped Pacemaker and Corosync. The member would be
 * fenced if it were dropped from corosync.conf while it still runs.
 */
function waitUntilStopped(name: string): SetupStep {
  return { text: `wait until Pacemaker and Corosync are stopped on ${name}`, until: 'left', names: [name] };
}

/**
 * Plans the distribution of corosync.conf and Corosync's key.
 *
 * corosync.conf is written last, because setup treats a node with the new file as finished. After an
 * interruption, the next run thus repeats the earlier steps.
 */
function planFiles(
  { self, hasSystemd }: SetupFacts,
  online: readonly SetupNode[],
  conf: string,
  serviceSteps: readonly SetupStep[],
): readonly SetupStep[] {
  const stale = online.filter(({ report }) => report?.corosyncConf !== conf);
  const alone = stale.filter(({ report }) => !isOwnCluster(report));
  const others = stale.filter(({ name }) => name !== self);
  const isNew = alone.some(({ name }) => name === self);
  const isMasterStale = stale.length > others.length;
  const wipe = `${buildClusterStopCommand(hasSystemd)}; rm -f /var/lib/pacemaker/cib/cib*`;

  const steps: SetupStep[] = [];
  if (isNew) steps.push({ text: 'generate the Corosync key', program: 'corosync-keygen', args: [] });
  steps.push(
    ...planCommandOnNodes("stop the unused Pacemaker that Debian's package has started", alone, wipe),
  );
  steps.push(...serviceSteps);
  if (isMasterStale) {
    steps.push({ text: `write ${COROSYNC_CONF_FILE}`, file: COROSYNC_CONF_FILE, content: conf });
  }
  if (stale.length > 0) steps.push(TEST_CONF);
  steps.push(...planCopyToNodes(others, COROSYNC_KEY_FILE), ...planCopyToNodes(others, COROSYNC_CONF_FILE));

  return steps;
}

/**
 * Plans the end of maintenance mode after a restart. All nodes must be back first, or Pacemaker would fence
 * them.
 */
function planResume(
  online: readonly SetupNode[],
  forget: readonly SetupStep[],
  mode: HostReport['maintenanceMode'],
): readonly SetupStep[] {
  const joining = online.map(toPacemakerName);
  const end =
    mode === 'foreign'
      ? []
      : [planCibElementDeletion('end maintenance mode', 'nvpair', SETUP_MAINTENANCE_MODE_ID)];
  return [{ text: 'wait until all nodes are back', until: 'joined', names: joining }, ...forget, ...end];
}

/** Compares the members of the new corosync.conf with the current ones. */
function compareMembers(
  masterReport: HostReport | undefined,
  conf: string,
): { readonly removed: readonly string[]; readonly isChanged: boolean } {
  if (masterReport === undefined) return { removed: [], isChanged: false };

  // Compare with Pacemaker's node list as well as with corosync.conf. If setup was interrupted after it wrote
  // corosync.conf, only Pacemaker's list shows which nodes still have to be added or removed.
  const wanted = readMemberNames(conf);
  const configured = masterReport.isRunning ? masterReport.members : [];
  const removed = [...new Set([...readMemberNames(masterReport.corosyncConf), ...configured])].filter(
    (name) => !wanted.some((wantedName) => isSameNode(wantedName, name)),
  );

  const isBehind = configured.length > 0 && configured.length < wanted.length;
  return { removed, isChanged: masterReport.corosyncConf !== conf || removed.length > 0 || isBehind };
}
