// Collects the facts for `gnt-ha setup`: each host reports about itself, and the master asks all of them.

import { createHash } from 'node:crypto';
import * as v from 'valibot';
import { mapLimited } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { readOwnBmcAddresses, readPasswordHash } from '../fencing/trial.ts';
import { hasSystemd } from '../ganeti/daemons.ts';
import { parseJson } from '../ganeti/json.ts';
import { readClusterName, type Ssconf } from '../ganeti/ssconf.ts';
import { describeFailureOn, runOnNode } from '../ganeti/ssh.ts';
import { CIB_FILE, configuredConnections } from '../pacemaker/cib.ts';
import { COROSYNC_CONF } from '../pacemaker/corosync-conf.ts';
import { corosyncMembers } from '../pacemaker/membership.ts';
import { childOf, childrenOf, parseXml, type XmlElement } from '../pacemaker/tools.ts';
import { OWN_CONNECTION } from './cib.ts';
import type { HostReport, SetupFacts, SetupNode } from './rules/facts.ts';
import { REMOTE_KEY, WAS_CAPABLE_TAG } from './rules/remote.ts';

const REPORT = v.object({
  version: v.string(),
  // The name becomes a part of corosync.conf and of Pacemaker's configuration.
  hostname: v.pipe(v.string(), v.regex(/^[A-Za-z0-9][A-Za-z0-9_.-]*$/)),
  corosyncConf: v.string(),
  resources: v.number(),
  isRunning: v.boolean(),
  canBeMember: v.boolean(),
  canBeRemote: v.boolean(),
  remoteKeyHash: v.string(),
  passwordHash: v.optional(v.string(), ''),
  bmcAddresses: v.optional(v.array(v.string()), []),
  members: v.array(v.string()),
  connections: v.array(v.object({ name: v.string(), isOwn: v.boolean() })),
});

/** What this host reports about itself to `gnt-ha setup` on the master. */
export async function reportHost(env: Env, version: string): Promise<HostReport> {
  const conf = env.files.read(COROSYNC_CONF);
  const cib = env.files.read(CIB_FILE);
  const configuration = cib.kind === 'text' ? childOf(await parseXml(cib.text), 'configuration') : undefined;
  const key = env.files.readBase64(REMOTE_KEY);
  return {
    version,
    hostname: env.host.nodename,
    corosyncConf: conf.kind === 'text' ? conf.text : '',
    resources: childOf(configuration, 'resources')?.children.length ?? 0,
    isRunning:
      (await isRemoteDaemonRunning(env)) || (await corosyncMembers(env, QUERY_TIMEOUT_MS)).kind === 'ok',
    canBeMember: env.files.stat('/usr/sbin/pacemakerd').kind === 'file',
    canBeRemote: env.files.stat('/usr/sbin/pacemaker-remoted').kind === 'file',
    remoteKeyHash: key.kind === 'text' ? createHash('sha256').update(key.text).digest('hex') : '',
    passwordHash: readPasswordHash(env),
    bmcAddresses: await readOwnBmcAddresses(env),
    members: childrenOf(childOf(configuration, 'nodes'), 'node').flatMap(({ attributes: { type, uname } }) =>
      type === 'remote' || !uname ? [] : [uname],
    ),
    connections: configuredConnections(configuration).map(({ id, settings }) => ({
      name: id,
      isOwn: settings.attributes.description === OWN_CONNECTION,
    })),
  };
}

/** `crm_node --list` gives no list on a remote node. */
async function isRemoteDaemonRunning(env: Env): Promise<boolean> {
  const outcome = await env.run({
    program: 'pidof',
    args: ['pacemaker-remoted'],
    timeoutMs: QUERY_TIMEOUT_MS,
  });
  return outcome.kind === 'exited' && outcome.code === 0;
}

const NODE_TIMEOUT_MS = 60_000;

/** A shell ends with this code if it does not find the program. */
const NOT_FOUND = 127;

async function askForReport(
  env: Env,
  ssh: SetupFacts['ssh'],
  node: string,
): Promise<Pick<SetupNode, 'report' | 'failure'>> {
  const words = ['/usr/sbin/gnt-ha', 'setup', '--report'];
  const outcome = await runOnNode(env, ssh.dataDir, ssh, { node, words, timeoutMs: NODE_TIMEOUT_MS });
  if (outcome.kind === 'exited' && outcome.code === NOT_FOUND)
    return {
      report: undefined,
      failure: `gnt-ha does not run on ${node}. Install the package ganeti-ha there`,
    };
  // The shell of that node may print something first.
  const line = outcome.kind === 'exited' ? outcome.stdout.trim().split('\n').at(-1) : undefined;
  const parsed = v.safeParse(REPORT, parseJson(line ?? ''));
  if (parsed.success) return { report: parsed.output };
  const failure =
    describeFailureOn(node, outcome) ??
    `The answer of ${node} cannot be read. Install the same version on all nodes`;
  return { report: undefined, failure };
}

/** Asks all nodes that are not offline, with root's ssh, as Ganeti itself does. */
export async function observeForSetup(
  env: Env,
  dataDir: string,
  ssconf: Ssconf,
  maxMembers: number,
): Promise<SetupFacts> {
  const ssh = { dataDir, sshPorts: ssconf.sshPorts };
  const answers = await mapLimited(ssconf.nodeList, 8, async (node) =>
    ssconf.offlineNodes.includes(node) ? undefined : await askForReport(env, ssh, node),
  );
  const flags = await listNodeFlags(env);
  const nodes = ssconf.nodeList.map((name, index): SetupNode => {
    const addresses = [ssconf.primaryIps, ssconf.secondaryIps].flatMap((ips) => ips.get(name) ?? []);
    const [, capable, tags = ''] = flags.find(([node]) => node === name) ?? [];
    return {
      name,
      isCandidate: ssconf.masterCandidates.includes(name),
      isMasterCapable: capable !== 'N',
      wasMasterCapable: tags.split(',').includes(WAS_CAPABLE_TAG),
      addresses: [...new Set(addresses)],
      ...(answers[index] ?? { report: undefined }),
    };
  });
  return {
    clusterName: readClusterName(env.files, dataDir) ?? 'ganeti',
    self: ssconf.masterNode,
    nodes,
    offline: ssconf.offlineNodes,
    hasSystemd: hasSystemd(env),
    ssh,
    maxMembers,
  };
}

/** Returns name, master capability and tags of each node. ssconf does not have them. */
async function listNodeFlags(env: Env): Promise<readonly (readonly string[])[]> {
  const args = ['list', '--no-headers', '--separator=|', '-o', 'name,master_capable,tags'];
  const outcome = await env.run({ program: 'gnt-node', args, timeoutMs: NODE_TIMEOUT_MS });
  return outcome.kind === 'exited' ? outcome.stdout.split('\n').map((line) => line.split('|')) : [];
}

const QUERY_TIMEOUT_MS = 10_000;

/** Returns the running Pacemaker's configuration. Undefined if Pacemaker does not answer. */
export async function queryConfiguration(env: Env): Promise<XmlElement | undefined> {
  const outcome = await env.run({ program: 'cibadmin', args: ['--query'], timeoutMs: QUERY_TIMEOUT_MS });
  if (outcome.kind !== 'exited' || outcome.code !== 0) return undefined;
  return childOf(await parseXml(outcome.stdout), 'configuration');
}
