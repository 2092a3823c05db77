// Decides which nodes become Pacemaker Remote nodes, and plans the steps that add and remove them.

import { isSameNode, resolveName } from '../../ganeti/names.ts';
import type { SetupFacts, SetupNode, SetupStep } from './facts.ts';

/** Corosync needs longer to notice a failure with each member. Further nodes become Pacemaker Remote nodes. */
export const DEFAULT_MEMBERS = 16;

/** The TCP port of Pacemaker Remote. */
export const REMOTE_PORT = 3121;

/** Members and remote nodes prove themselves to each other with this key. */
export const REMOTE_KEY = '/etc/pacemaker/authkey';

/** On a node that was master capable before it became a remote node. `--undo` needs to know this. */
export const WAS_CAPABLE_TAG = 'ocf:setup:was-master-capable';

/** Pacemaker may have the short name of the node, or the full one. */
export function isCalled(name: string, { name: ganetiName, report }: SetupNode): boolean {
  return isSameNode(name, report?.hostname ?? '') || resolveName(name, [ganetiName]) !== undefined;
}

export function reportOfMaster({ nodes, self }: SetupFacts): SetupNode['report'] {
  return nodes.find(({ name }) => name === self)?.report;
}

export function listOnlineNodes({ nodes, offline }: SetupFacts): readonly SetupNode[] {
  return nodes.filter(({ name }) => !offline.includes(name));
}

/** Whether Pacemaker has this node as a remote node already. */
export function isRemoteNow(facts: SetupFacts, node: SetupNode): boolean {
  return reportOfMaster(facts)?.connections.some(({ name }) => isCalled(name, node)) === true;
}

/**
 * Chooses the remote nodes among the nodes that are online. A node in the cluster keeps its kind, because a change
 * would stop Pacemaker there. `memberNames`: the members so far.
 */
export function chooseRemoteNodes(facts: SetupFacts, memberNames: readonly string[]): readonly SetupNode[] {
  const online = listOnlineNodes(facts);
  const members = facts.nodes.filter((node) => memberNames.some((name) => isCalled(name, node)));
  const fresh = online.filter((node) => !members.includes(node) && !isRemoteNow(facts, node));
  // Candidates come first. Then come nodes that need no other package, and nodes that Ganeti can make candidates.
  const rank = ({ isCandidate, isMasterCapable, report }: SetupNode): number =>
    isCandidate ? 0 : (report?.canBeMember === true ? 1 : 3) + (isMasterCapable ? 0 : 1);
  const free = Math.max(0, facts.maxMembers - members.length);
  const rest = fresh.toSorted((a, b) => rank(a) - rank(b)).slice(free);
  return online.filter((node) => rest.includes(node) || isRemoteNow(facts, node));
}

/**
 * Returns what an administrator has to do first. Debian's packages pacemaker and pacemaker-remote exclude each other.
 */
export function findRemoteObstacle(
  members: readonly SetupNode[],
  remote: readonly SetupNode[],
): string | undefined {
  const names = (nodes: readonly SetupNode[]): string => nodes.map(({ name }) => name).join(', ');
  const install = (nodes: readonly SetupNode[], name: string): string =>
    `The package ${name} is missing on ${names(nodes)}. Run: gnt-cluster command ${onNodes(nodes).join(' ')} 'apt-get install -y ${name}'`;
  const candidates = remote.filter(({ isCandidate }) => isCandidate);
  if (candidates.length > 0) {
    return `A master candidate cannot be a remote node: ${names(candidates)}. Raise corosync.members. Or lower Ganeti's --candidate-pool-size, and run: gnt-node modify -C no NODE`;
  }
  const noMembers = members.filter(({ report }) => report?.canBeMember !== true);
  if (noMembers.length > 0) return install(noMembers, 'pacemaker');
  const noRemotes = remote.filter(({ report }) => report?.canBeRemote !== true);
  return noRemotes.length > 0 ? install(noRemotes, 'pacemaker-remote') : undefined;
}

/** The key is made with the first remote nodes. A member without it cannot connect, and fences a healthy node. */
export function findMemberWithoutKey(
  facts: SetupFacts,
  memberNames: readonly string[],
  remote: readonly SetupNode[],
): string | undefined {
  if (remote.length === 0 || remote.some((node) => isRemoteNow(facts, node))) return undefined;
  const offline = facts.nodes.filter(({ name }) => facts.offline.includes(name));
  const member = offline.find((node) => memberNames.some((name) => isCalled(name, node)));
  return (
    member &&
    `${member.name} is offline, so it cannot get the key for remote nodes. Bring it back, or remove it`
  );
}

function onNodes(nodes: readonly SetupNode[]): readonly string[] {
  return nodes.flatMap(({ name }) => ['-n', name]);
}

export function runOn(text: string, nodes: readonly SetupNode[], command: string): readonly SetupStep[] {
  if (nodes.length === 0) return [];
  return [{ text, nodes: nodes.map(({ name }) => name), command }];
}

export function copyTo(nodes: readonly SetupNode[], path: string): readonly SetupStep[] {
  return nodes.length === 0
    ? []
    : [{ text: `copy ${path}`, nodes: nodes.map(({ name }) => name), copy: path }];
}

/** Makes the remote nodes ready for the connection from a member. */
export function planRemoteNodes(facts: SetupFacts, remote: readonly SetupNode[]): readonly SetupStep[] {
  if (remote.length === 0) return [];
  const key = reportOfMaster(facts)?.remoteKeyHash;
  const keyless = facts.nodes.filter(
    ({ report }) => report !== undefined && (key === '' || report.remoteKeyHash !== key),
  );
  const fresh = remote.filter((node) => !isRemoteNow(facts, node));
  const down = remote.filter((node) => !fresh.includes(node) && node.report?.isRunning !== true);
  const stop = facts.hasSystemd
    ? 'systemctl disable --now pacemaker; systemctl disable --now corosync'
    : 'service pacemaker stop; service corosync stop';
  const daemon = (action: string): string =>
    facts.hasSystemd
      ? `systemctl enable pacemaker_remote && systemctl ${action} pacemaker_remote`
      : `service pacemaker_remote ${action}`;
  const files = '/etc/corosync/corosync.conf /var/lib/pacemaker/cib/cib*';
  return [
    ...remote.filter(({ isMasterCapable }) => isMasterCapable).flatMap(forbidCandidacy),
    ...shareKey(keyless, facts.self),
    ...runOn('stop Corosync on the remote nodes', fresh, `${stop}; rm -f ${files}`),
    // Only new nodes get a restart, for the new key. A connected node might be fenced for it.
    ...runOn('start Pacemaker Remote', fresh, daemon('restart')),
    ...runOn('start Pacemaker Remote again', down, daemon('start')),
  ];
}

/** Ganeti replaces a dead candidate by any master capable node. In the end no member would be a candidate. */
function forbidCandidacy({ name }: SetupNode): readonly SetupStep[] {
  const program = 'gnt-node';
  return [
    { text: `note that ${name} was master capable`, program, args: ['add-tags', name, WAS_CAPABLE_TAG] },
    { text: `mark ${name} as not master capable`, program, args: ['modify', '--master-capable=no', name] },
  ];
}

/** The file is made before the copy, so that it has the group that Pacemaker's controller needs. */
function shareKey(keyless: readonly SetupNode[], self: string): readonly SetupStep[] {
  const others = keyless.filter(({ name }) => name !== self);
  const make = `head -c 4096 /dev/urandom | install -D -m 640 -g haclient /dev/stdin ${REMOTE_KEY}`;
  return [...runOn(`make ${REMOTE_KEY}`, keyless, make), ...copyTo(others, REMOTE_KEY)];
}

/** Ends connections cleanly. Pacemaker 2.1.5 fences a connected node even if its daemon is stopped in the normal way. */
function disconnect(names: readonly string[]): readonly SetupStep[] {
  if (names.length === 0) return [];
  const program = 'crm_resource';
  const stopped = ['--meta', '-p', 'target-role', '-v', 'Stopped'];
  return [
    ...names.map((name) => ({ text: `disconnect ${name}`, program, args: ['-r', name, ...stopped] })),
    { text: 'wait until the connections have ended', until: 'left', names: names },
  ];
}

/** Forgets our remote nodes that were removed from Ganeti. */
export function planRemoteRemovals(facts: SetupFacts): readonly SetupStep[] {
  const removed = (reportOfMaster(facts)?.connections ?? []).filter(
    ({ name, isOwn }) => isOwn && !facts.nodes.some((node) => isCalled(name, node)),
  );
  const program = 'crm_resource';
  return removed.flatMap(({ name }) => [
    ...disconnect([name]),
    deleteDevice(name),
    { text: `delete the connection to ${name}`, program, args: ['--delete', '-r', name, '-t', 'primitive'] },
    forgetNode(name),
  ]);
}

/** The fence device goes, too. It would fail for ever, or switch off a machine that has another use now. */
export function deleteDevice(name: string): SetupStep {
  const args = ['--delete', '--xml-text', `<primitive id="fence-${name}"/>`];
  return { text: `delete the fence device of ${name}`, program: 'cibadmin', args };
}

export function forgetNode(name: string): SetupStep {
  return { text: `forget ${name}`, program: 'crm_node', args: ['--force', '--remove', name] };
}

/** Undoes `planRemoteNodes`. Offline nodes are left out: Ganeti might make them candidates, and so set them online. */
export function planRemoteUndo(facts: SetupFacts): readonly SetupStep[] {
  const online = listOnlineNodes(facts);
  const remote = online.filter((node) => isRemoteNow(facts, node));
  const stop = facts.hasSystemd
    ? 'systemctl disable --now pacemaker_remote'
    : 'service pacemaker_remote stop';
  const program = 'gnt-node';
  const restore = ({ name }: SetupNode): readonly SetupStep[] => [
    { text: `make ${name} master capable`, program, args: ['modify', '--master-capable=yes', name] },
    { text: `remove the tag of ${name}`, program, args: ['remove-tags', name, WAS_CAPABLE_TAG] },
  ];
  const masterReport = reportOfMaster(facts);
  return [
    ...disconnect(masterReport?.isRunning === true ? masterReport.connections.map(({ name }) => name) : []),
    ...runOn('stop Pacemaker Remote', remote, stop),
    ...online.filter(({ wasMasterCapable }) => wasMasterCapable).flatMap(restore),
  ];
}
