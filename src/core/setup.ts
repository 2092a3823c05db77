import type { HostReport, Membership, MembershipStep, SetupFacts, SetupNode } from './setup-facts.ts';
import {
  chooseRemoteNodes,
  findMemberWithoutKey,
  findRemoteObstacle,
  forgetNode,
  isCalled,
  isRemoteNow,
  onNodes,
  planRemoteNodes,
  planRemoteRemovals,
  reportOfMaster,
  runOn,
} from './setup-remote.ts';

/** The first line of a corosync.conf that `gnt-ha setup` wrote. Only such a file is changed later. */
const HEADER = '# Written by gnt-ha setup. Run it again when Ganeti nodes were added or removed.';

/**
 * Decides how to make one Pacemaker cluster of all nodes. A cluster that an administrator made is used as it is. Debian
 * starts a cluster of one node with the packages; such a cluster without resources is replaced.
 */
export function planMembership(facts: SetupFacts): Membership {
  const online = facts.nodes.filter(({ name }) => !facts.offline.includes(name));
  const refused = findObstacle(facts, online);
  if (refused !== undefined) return { kind: 'refused', text: refused };
  if (online.some(({ report }) => report !== undefined && !isReplaceable(report)))
    return { kind: 'planned', steps: [], remote: [] };
  const own = online.find(({ name }) => name === facts.self)?.report;
  const known = isOwnCluster(own) ? memberNames(own?.corosyncConf ?? '') : [];
  const remote = chooseRemoteNodes(facts, known);
  const members = online.filter((node) => !remote.includes(node));
  const missing = findRemoteObstacle(members, remote) ?? findMemberWithoutKey(facts, known, remote);
  if (missing !== undefined) return { kind: 'refused', text: missing };
  const conf = corosyncConf({ ...facts, nodes: facts.nodes.filter((node) => !remote.includes(node)) });
  // A new member needs the key before it starts, because it may get a connection at once.
  const steps = [
    ...planRemoteNodes(facts, remote),
    ...stepsFor(facts, members, conf),
    ...planRemoteRemovals(facts),
  ];
  return { kind: 'planned', steps, remote };
}

function findObstacle(facts: SetupFacts, online: readonly SetupNode[]): string | undefined {
  const { self } = facts;
  const own = online.find(({ name }) => name === self)?.report;
  const silent = online.filter(({ report }) => report === undefined).map(({ name }) => name);
  if (own === undefined || silent.length > 0)
    return `gnt-ha does not run on ${silent.join(', ')}. Install the package ganeti-ha there`;
  const other = online.find(({ report }) => report?.version !== own.version);
  if (other !== undefined)
    return `${other.name} has ganeti-ha ${other.report?.version}, and ${self} has ${own.version}. Install the same version on all nodes`;
  const member = online.find(({ report }) => isOwnCluster(report));
  if (member !== undefined && !isOwnCluster(own))
    return `${member.name} is in a Pacemaker cluster without ${self}. First move the master role there. Run on ${member.name}: gnt-cluster master-failover`;
  const foreign = online.find(({ report }) => report !== undefined && !isReplaceable(report));
  if (foreign?.report === undefined) return undefined;
  const members = memberNames(foreign.report.corosyncConf);
  const missing = online.filter(
    (node) => !members.some((name) => isCalled(name, node)) && !isRemoteNow(facts, node),
  );
  const names = missing.map(({ name }) => name).join(', ');
  return missing.length === 0
    ? undefined
    : `${foreign.name} is in a Pacemaker cluster without ${names}. Add the missing nodes: pcs cluster node add NODE`;
}

/** Our own file may be changed. So may the cluster of one node that has no resources. */
function isReplaceable(report: HostReport): boolean {
  return isOwnCluster(report) || (report.resources === 0 && memberNames(report.corosyncConf).length < 2);
}

export function isOwnClusterRunning(facts: SetupFacts): boolean {
  const own = reportOfMaster(facts);
  return isOwnCluster(own) && own?.isRunning === true;
}

/** Whether `gnt-ha setup` made the cluster of this node. */
export function isOwnCluster(report: HostReport | undefined): boolean {
  return report?.corosyncConf.startsWith(HEADER) === true;
}

function memberNames(text: string): readonly string[] {
  const [, list = ''] = /^\s*nodelist\s*\{([\s\S]*)/m.exec(text) ?? [];
  return [...list.matchAll(/^\s*name:\s*(\S+)/gm)].map(([, name = '']) => name);
}

/**
 * Nodes keep their ids when others are added or removed: Corosync must not mix up two members. An offline node stays in
 * the list, because it may come back. If it never was in it, it is added when it is online.
 */
function corosyncConf({ clusterName, nodes, self, offline }: SetupFacts): string {
  const before = nodes.find(({ name }) => name === self)?.report?.corosyncConf ?? '';
  const known = before.startsWith(HEADER)
    ? [...before.matchAll(/name: (\S+)\n\s*nodeid: (\d+)/g)].map(([, name = '', id]) => ({
        name,
        id: Number(id),
      }))
    : [];
  let last = Math.max(0, ...known.map(({ id }) => id));
  const entries = nodes.flatMap((node) => {
    const { name, addresses, report } = node;
    const old = known.find((one) => isCalled(one.name, node));
    if (old === undefined && offline.includes(name)) return [];
    const { id } = old ?? { id: ++last };
    const links = addresses.map((address, link) => `    ring${link}_addr: ${address}\n`);
    return `  node {\n    name: ${report?.hostname ?? old?.name}\n    nodeid: ${id}\n${links.join('')}  }\n`;
  });
  // Running members reject another name, so `gnt-cluster rename` must not change it.
  const oldName = known.length > 0 ? /cluster_name: (\S+)/.exec(before)?.[1] : undefined;
  return `${HEADER}
totem {
  version: 2
  cluster_name: ${oldName ?? clusterName}
  transport: knet
  crypto_cipher: aes256
  crypto_hash: sha256
}
nodelist {
${entries.join('')}}
quorum {
  provider: corosync_votequorum
${entries.length === 2 ? '  two_node: 1\n' : ''}}
logging {
  to_syslog: yes
  to_stderr: no
}
`;
}

export const COROSYNC_KEY = '/etc/corosync/authkey';

const CONF = '/etc/corosync/corosync.conf';

/**
 * The new corosync.conf is written after the old cluster of one node has ended. So an interrupted setup does all of
 * this again.
 */
function stepsFor(
  { self, hasSystemd }: SetupFacts,
  online: readonly SetupNode[],
  conf: string,
): readonly MembershipStep[] {
  const start = hasSystemd
    ? 'systemctl enable --now corosync pacemaker'
    : 'service corosync start && service pacemaker start';
  const stop = hasSystemd
    ? 'systemctl stop pacemaker corosync'
    : 'service pacemaker stop; service corosync stop';
  const stale = online.filter(({ report }) => report?.corosyncConf !== conf);
  const alone = stale.filter(({ report }) => !isOwnCluster(report));
  const others = stale.filter(({ name }) => name !== self);
  const isNew = alone.some(({ name }) => name === self);
  const copies = [COROSYNC_KEY, CONF].map((path) => ({
    ...{ text: `copy ${path}`, program: 'gnt-cluster', args: ['copyfile', ...onNodes(others), path] },
  }));
  const own = online.find(({ name }) => name === self)?.report?.corosyncConf ?? '';
  const removed = isNew ? [] : memberNames(own).filter((name) => !memberNames(conf).includes(name));
  const isChanged = !isNew && stale.length > others.length;
  return [
    ...(isNew ? [{ text: 'make the key of the cluster', program: 'corosync-keygen', args: [] }] : []),
    ...runOn('end the clusters of one node', alone, `${stop}; rm -f /var/lib/pacemaker/cib/cib*`),
    ...(stale.length > others.length ? [{ text: `write ${CONF}`, file: CONF, content: conf }] : []),
    ...(others.length === 0 ? [] : copies),
    ...(isChanged ? [{ text: 'use the new list of nodes', program: 'corosync-cfgtool', args: ['-R'] }] : []),
    ...removed.flatMap(forgetNode),
    ...runOn(
      'start the cluster',
      online.filter((node) => alone.includes(node) || node.report?.isRunning !== true),
      start,
    ),
  ];
}
