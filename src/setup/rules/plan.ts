// Plans the steps that make one Pacemaker cluster of Ganeti's nodes.

import { DOCS_DIR } from '../../env/paths.ts';
import { hideSecrets } from '../../fencing/rules.ts';
import { isSameNode } from '../../ganeti/names.ts';
import { COROSYNC_CONF, isOwnConf } from '../../pacemaker/corosync-conf.ts';
import { findConfObstacle, hasMovedLinks, haveOtherSettings, planConf, readEntries } from './corosync.ts';
import type { HostReport, MembershipPlan, SetupFacts, SetupNode, SetupStep } from './facts.ts';
import {
  findQdeviceObstacle,
  OWN_AUTHORITY,
  planQdevice,
  QDEVICE_KEY_FILES,
  startQdevice,
  waitForQdevice,
} from './qdevice.ts';
import {
  chooseRemoteNodes,
  copyTo,
  DEFAULT_MEMBERS,
  deleteDevice,
  findMemberWithoutKey,
  findRemoteObstacle,
  forgetNode,
  isCalled,
  isRemoteNow,
  listOnlineNodes,
  planRemoteNodes,
  planRemoteRemovals,
  reportOfMaster,
  runOn,
} from './remote.ts';
import { deletionStep, OWN_MAINTENANCE, planStop, startCommand, stopCommand } from './services.ts';
import {
  findWatchdogObstacle,
  hasQuorumDevice,
  keepSbdOff,
  planSbd,
  planWaitSeconds,
  wantsWatchdog,
} from './watchdog.ts';

/** Returns the step as an administrator would do it. */
export function describeSetupStep(step: SetupStep): string {
  if ('xml' in step) return `cibadmin --modify --allow-create --xml-pipe <<END\n${hideSecrets(step.xml)}END`;
  if ('until' in step) return `read -p '${step.text}, then press Enter'`;
  if ('file' in step) {
    return `${step.file}:\n${(step.isSecret ? '***' : step.content).trimEnd().replace(/^/gm, '  ')}`;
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

/** Like `planMembership`, for a hook. Nobody reads that plan, so it changes only one member of a healthy cluster. */
export function planNodesOnly(facts: SetupFacts): MembershipPlan {
  if (!isOwnClusterRunning(facts)) {
    return { kind: 'refused', text: 'This node runs no Pacemaker cluster that setup has created' };
  }
  const masterReport = reportOfMaster(facts);
  const before = memberNames(masterReport?.corosyncConf ?? '');
  // Unless the file names a number, a cluster with remote nodes has as many members as its administrator wants.
  const isFull = masterReport?.connections.length !== 0 && facts.maxMembers === DEFAULT_MEMBERS;
  const maxMembers = isFull ? before.length : facts.maxMembers;
  const plan = planMembership({ ...facts, maxMembers });
  if (plan.kind === 'refused') return plan;
  const members = facts.nodes.filter((node) => !plan.remote.includes(node));
  const kept = members.filter((node) => before.some((name) => isCalled(name, node)));
  const doubts = facts.nodes.flatMap((node) => findDoubt(facts, node) ?? []);
  if (plan.isRestart === true) doubts.unshift('The cluster would have to be restarted');
  if (members.length + before.length - 2 * kept.length > 1) doubts.push('More than one member would change');
  return doubts.length === 0
    ? plan
    : { kind: 'refused', text: `${doubts[0]}. To review the plan, run: gnt-ha setup` };
}

function findDoubt(facts: SetupFacts, node: SetupNode): string | undefined {
  const { name, report, addresses } = node;
  if (report === undefined) return `${name} is offline`;
  if (!report.isRunning && (isOwnCluster(report) || isRemoteNow(facts, node))) {
    return `Pacemaker is stopped on ${name}`;
  }
  const entry = readEntries(report.corosyncConf).find((member) => isCalled(member.name, node));
  const isAsWritten =
    entry?.addresses.join() === addresses.join() &&
    !haveOtherSettings(report.corosyncConf, reportOfMaster(facts)?.corosyncConf ?? '');
  return isOwnCluster(report) && !isAsWritten ? `Somebody has edited ${COROSYNC_CONF} on ${name}` : undefined;
}

/**
 * Decides how to make one Pacemaker cluster of all nodes. A cluster that an administrator made is used as it is. Debian
 * starts a cluster of one node with the packages; such a cluster without resources is replaced.
 */
export function planMembership(facts: SetupFacts): MembershipPlan {
  const online = listOnlineNodes(facts);
  const refused = findObstacle(facts);
  if (refused !== undefined) return { kind: 'refused', text: refused };
  if (online.some(({ report }) => report !== undefined && !isReplaceable(report))) {
    return planForeignCluster(facts);
  }
  const oldMembers = memberNames(reportOfMaster(facts)?.corosyncConf ?? '');
  const remote = chooseRemoteNodes(facts, oldMembers);
  const members = online.filter((node) => !remote.includes(node));
  const missing = findRemoteObstacle(members, remote) ?? findMemberWithoutKey(facts, oldMembers, remote);
  if (missing !== undefined) return { kind: 'refused', text: missing };
  const conf = planConf({ ...facts, nodes: facts.nodes.filter((node) => !remote.includes(node)) });
  const obstacles = [
    [undefined, findConfObstacle(conf, undefined)],
    ['corosync.token', findConfObstacle(conf, facts.tokenMs)],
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
    // A new member needs the key before it starts, because it may get a connection at once.
    steps: [...planRemoteNodes(facts, remote), ...steps, ...planRemoteRemovals(facts)],
    remote,
    last,
    isRestart,
    waitSeconds: wantsWatchdog(facts) ? planWaitSeconds(facts, conf) : undefined,
  };
}

/** Setup changes nothing below Pacemaker in a cluster that an administrator has made. */
function planForeignCluster({ tokenMs, watchdog, qdevice, maxMembers }: SetupFacts): MembershipPlan {
  const options = [
    [tokenMs, 'corosync.token'],
    [watchdog, 'fencing.watchdog'],
    [qdevice, 'corosync.qdevice'],
    [maxMembers === DEFAULT_MEMBERS ? undefined : maxMembers, 'corosync.members'],
  ] as const;
  const [, key] = options.find(([value]) => value !== undefined) ?? [];
  const text =
    'not available, because gnt-ha setup did not create this Pacemaker cluster. Use the tool that created it';
  return key === undefined ? { kind: 'planned', steps: [], remote: [] } : { kind: 'refused', text, key };
}

const ONLY_MEMBERS = 'A watchdog is set up only if all nodes are full members. Raise corosync.members';

/** A node that is away would come back with other rules for the quorum, with old links, or without sbd. */
function findRestartObstacle({ offline }: SetupFacts, remote: readonly SetupNode[]): string | undefined {
  if (remote.length > 0) {
    return `This needs a restart of the cluster, which setup does not support with remote nodes. If addresses have changed, see ${DOCS_DIR}/how-to/add-remove-nodes.md`;
  }
  return offline.length === 0
    ? undefined
    : `This changes each node, but ${offline.join(', ')} is offline. Bring it back, or remove it`;
}

function findQuorumRisk(
  members: readonly SetupNode[],
  old: readonly string[],
  conf: string,
): string | undefined {
  const running = members.filter(isRunningMember);
  const count = memberNames(conf).length;
  if (running.length === 0 || count <= Math.max(2, old.length)) return undefined;
  const isVoting = running.every(({ report }) => report?.qdevice.isConnected);
  if (2 * (running.length + Number(isVoting)) > count + Number(hasQuorumDevice(conf))) return undefined;
  return hasQuorumDevice(conf) && !isVoting
    ? 'The quorum device does not vote, so the cluster would lose quorum. See: systemctl status corosync-qdevice'
    : TOO_MANY_NEW;
}

function isRunningMember({ report }: Pick<SetupNode, 'report'>): boolean {
  return isOwnCluster(report) && report?.isRunning === true;
}

/** New members count for the quorum before they run. */
const TOO_MANY_NEW =
  'With so many new members at once the cluster would lose quorum. Leave some for the next run: gnt-node modify --offline=yes NODE';

function listFailures({ nodes, offline }: SetupFacts): readonly string[] {
  return nodes.flatMap(({ name, report, failure }) =>
    report === undefined && !offline.includes(name) ? [failure ?? `${name} did not answer`] : [],
  );
}

export const NO_JOBS =
  'Setup must submit a Ganeti job, but luxid does not answer, or its queue is drained. See: gnt-cluster queue info';

/** Returns why `--undo` could not be finished. `needsJob`: it has to change a tag or a parameter of Ganeti. */
export function findUndoObstacle(facts: SetupFacts, needsJob: boolean): string | undefined {
  const report = reportOfMaster(facts);
  const failures = listFailures(facts);
  if (report === undefined) return failures.join('. ');
  if (isOwnCluster(report) && failures.length > 0) {
    return `${failures.join('. ')}. For a node that is off: gnt-node modify --offline=yes NODE`;
  }
  return facts.refusesJobs === true && (needsJob || report.connections.length > 0) ? NO_JOBS : undefined;
}

/** Returns why no plan can be made, whatever the settings are. */
export function findObstacle(facts: SetupFacts): string | undefined {
  const { self } = facts;
  const online = listOnlineNodes(facts);
  const masterReport = online.find(({ name }) => name === self)?.report;
  const failures = listFailures(facts);
  if (masterReport === undefined || failures.length > 0) {
    return [...failures, 'All nodes that are online in Ganeti must be reachable'].join('. ');
  }
  const member = online.find(({ report }) => isOwnCluster(report));
  if (member !== undefined && !isOwnCluster(masterReport)) {
    return `${member.name} is in a Pacemaker cluster without ${self}. First move the master role there. Run on ${member.name}: gnt-cluster master-failover`;
  }
  const foreign = online.find(({ report }) => report !== undefined && !isReplaceable(report));
  if (foreign?.report === undefined) return undefined;
  const { members, isRunning } = foreign.report;
  if (members.length === 0 && !isRunning) {
    return `${foreign.name} has a Pacemaker cluster that has never run. Start it, or delete ${COROSYNC_CONF} on all nodes`;
  }
  const missing = online.filter(
    (node) => !members.some((name) => isCalled(name, node)) && !isRemoteNow(facts, node),
  );
  const names = missing.map(({ name }) => name).join(', ');
  return missing.length === 0
    ? undefined
    : `${foreign.name} is in a Pacemaker cluster without ${names}. Add the missing nodes with the tool that made that cluster`;
}

/** Our own file may be changed. So may the cluster of one node that has no resources. */
function isReplaceable(report: HostReport): boolean {
  // Pacemaker knows no members before its first start.
  const listed = report.corosyncConf.match(/^[^#\n]*\bnode\s*\{/gm) ?? [];
  return (
    isOwnCluster(report) || (report.resources === 0 && Math.max(report.members.length, listed.length) < 2)
  );
}

export function isOwnClusterRunning(facts: SetupFacts): boolean {
  return isRunningMember({ report: reportOfMaster(facts) });
}

/** Only then does `--undo` end the whole cluster. A node may be offline, new, or done by an interrupted undo. */
export function areAllNodesOwn(facts: SetupFacts): boolean {
  return (
    isOwnCluster(reportOfMaster(facts)) &&
    facts.nodes.every(({ report }) => report === undefined || isReplaceable(report))
  );
}

/** Whether `gnt-ha setup` made the cluster of this node. */
function isOwnCluster(report: HostReport | undefined): boolean {
  return isOwnConf(report?.corosyncConf);
}

/** Only for a file that `gnt-ha setup` wrote. Another one need not have names: see `HostReport.members`. */
function memberNames(text: string): readonly string[] {
  return readEntries(text).map(({ name }) => name);
}

const COROSYNC_KEY = '/etc/corosync/authkey';

/** Returns the shell line that ends the cluster on one node, and deletes its files. */
export function leaveCommand(hasSystemd: boolean): string {
  const stop = hasSystemd
    ? 'for unit in sbd corosync-qdevice; do systemctl disable $unit 2>/dev/null; done; systemctl disable --now pacemaker corosync'
    : stopCommand(false);
  return `${stop} && rm -f ${COROSYNC_CONF} ${COROSYNC_KEY} ${OWN_AUTHORITY} ${QDEVICE_KEY_FILES.join(' ')} /var/lib/pacemaker/cib/cib*`;
}

/** `isRestart`: sbd, the quorum device or the address of a link changes, so the steps stop the cluster on all nodes. */
function planMembers(facts: SetupFacts, online: readonly SetupNode[], conf: string) {
  const masterReport = isOwnCluster(reportOfMaster(facts)) ? reportOfMaster(facts) : undefined;
  const { maintenanceMode: mode = 'off', isRunning = false } = masterReport ?? {};
  const { removed, isChanged } = compareMembers(masterReport, conf);
  const services = [planSbd(facts, online, conf), planQdevice(facts, online, conf)];
  const relinked = online.filter(({ report }) => hasMovedLinks(report?.corosyncConf ?? '', conf));
  const isRestart =
    (mode === 'own' && !isRunning) ||
    [...relinked, ...services.flatMap(({ changed }) => changed)].some(isRunningMember);
  const started = online.filter((node) => isRestart || !isRunningMember(node));
  const isStale = online.some((node) => isRunningMember(node) && node.report?.corosyncConf !== conf);
  const clients = online.filter(
    (node) => hasQuorumDevice(conf) && (started.includes(node) || !node.report?.qdevice.isConnected),
  );
  const forget = removed.flatMap((name) => [deleteDevice(name), forgetNode(name)]);
  const own = online.filter(({ report }) => isOwnCluster(report));
  const whileStopped = services.flatMap(({ stopped }) => stopped);
  const isResumed = isRestart || mode === 'own';
  const steps: readonly SetupStep[] = [
    ...removed.map(waitUntilStopped),
    ...services.flatMap(({ before }) => before),
    ...(isRestart ? planStop(facts, own, mode) : []),
    ...planFiles(facts, online, conf, whileStopped),
    ...(isRunning && !isRestart && (isChanged || isStale) ? [RELOAD] : []),
    ...(isResumed ? [] : forget),
    ...keepSbdOff(facts, started),
    ...runOn('start the cluster', started, startCommand(facts.hasSystemd, wantsWatchdog(facts))),
    ...startQdevice(facts, clients),
    ...(isResumed ? planResume(online, forget, mode) : []),
  ];
  return { steps, last: waitForQdevice(clients), isRestart };
}

const RELOAD = { text: 'reload the Corosync configuration', program: 'corosync-cfgtool', args: ['-R'] };

/** A running member that is dropped from the list looks like a failed one, and is fenced. */
function waitUntilStopped(name: string): SetupStep {
  return { text: `wait until Pacemaker and Corosync are stopped on ${name}`, until: 'left', names: [name] };
}

/**
 * The new corosync.conf is written after the old cluster of one node has ended, and after `ofServices`. So an
 * interrupted setup does all of this again.
 */
function planFiles(
  { self, hasSystemd }: SetupFacts,
  online: readonly SetupNode[],
  conf: string,
  ofServices: readonly SetupStep[],
): readonly SetupStep[] {
  const stale = online.filter(({ report }) => report?.corosyncConf !== conf);
  const alone = stale.filter(({ report }) => !isOwnCluster(report));
  const others = stale.filter(({ name }) => name !== self);
  const isNew = alone.some(({ name }) => name === self);
  const end = `${stopCommand(hasSystemd)}; rm -f /var/lib/pacemaker/cib/cib*`;
  return [
    ...(isNew ? [{ text: 'generate the Corosync key', program: 'corosync-keygen', args: [] }] : []),
    ...runOn("stop the unused Pacemaker that Debian's package has started", alone, end),
    ...ofServices,
    ...(stale.length > others.length
      ? [{ text: `write ${COROSYNC_CONF}`, file: COROSYNC_CONF, content: conf }]
      : []),
    ...[COROSYNC_KEY, COROSYNC_CONF].flatMap((path) => copyTo(others, path)),
  ];
}

/** Ends the maintenance mode of a restart. Before that all nodes must be back, or Pacemaker would fence them. */
function planResume(
  online: readonly SetupNode[],
  forget: readonly SetupStep[],
  mode: HostReport['maintenanceMode'],
): readonly SetupStep[] {
  const joining = online.map(({ name, report }) => report?.hostname ?? name);
  const end = mode === 'foreign' ? [] : [deletionStep('end maintenance mode', 'nvpair', OWN_MAINTENANCE)];
  return [{ text: 'wait until all nodes are back', until: 'joined', names: joining }, ...forget, ...end];
}

/** Compares with Pacemaker's nodes, too. After an interruption only they show what is left to do. */
function compareMembers(
  masterReport: HostReport | undefined,
  conf: string,
): { readonly removed: readonly string[]; readonly isChanged: boolean } {
  if (masterReport === undefined) return { removed: [], isChanged: false };
  const wanted = memberNames(conf);
  const configured = masterReport.isRunning ? masterReport.members : [];
  const removed = [...new Set([...memberNames(masterReport.corosyncConf), ...configured])].filter(
    (name) => !wanted.some((wantedName) => isSameNode(wantedName, name)),
  );
  const isBehind = configured.length > 0 && configured.length < wanted.length;
  return { removed, isChanged: masterReport.corosyncConf !== conf || removed.length > 0 || isBehind };
}
