// Pacemaker's command line programs, as the agents see them.

import type { CommandOutcome } from '../../../src/env/env.ts';
import { SCENARIO_START_MS } from '../world/process.ts';
import type { SimHost } from '../world/world.ts';
import { escapeXml, formatCib, formatCrmConfig, setProperty, writeCib } from './cib.ts';
import { changeCib } from './cib-changes.ts';
import { simulateFailure } from './crm-simulate.ts';
import {
  type Cluster,
  type Configuration,
  computeNodeFlags,
  type FencingEvent,
  getResourceRecord,
  listRunningMembers,
  type Member,
  type NodeStatus,
  type Partition,
  RESOURCES,
  type ResourceId,
} from './model.ts';
import { formatQuorumStatus, formatTimeouts } from './quorumtool.ts';
import { formatNodeStates } from './remote.ts';
import { countDevices } from './scheduler.ts';

/** Returns the output of `crm_mon --exclude=all --include=resources,bans,failcounts` (Pacemaker 2.1.5). */
function formatResourceStatus({ nodes }: Partition, configuration: Configuration): string {
  const isPromotable = configuration.masterForm === 'promotable';
  const active = (resource: ResourceId): readonly NodeStatus[] =>
    // Without fencing, Pacemaker takes the resources of a lost node for stopped (unpack.c, unpack_node_history).
    [...nodes.values()].filter(
      (status) =>
        getResourceRecord(status.history, resource).active &&
        (configuration.stonithEnabled || computeNodeFlags(status, configuration).counts),
    );
  const roleOf = ({ history }: NodeStatus): string => {
    if (!isPromotable) return 'Started';
    return getResourceRecord(history, 'ganeti-master').promoted ? 'Promoted' : 'Unpromoted';
  };

  const clones = active('ganeti-node').map((nodeStatus) =>
    formatInstance('ganeti-node', 'ganeti-node', 'Started', nodeStatus),
  );
  const agent = isPromotable ? 'ganeti-master-promotable' : 'ganeti-master';
  const disabled = configuration.disabled.has('ganeti-master') ? '" target_role="Stopped' : '';
  const stopped = formatInstance('ganeti-master', agent, `Stopped${disabled}`, undefined);
  const found = active('ganeti-master').map((nodeStatus) =>
    formatInstance('ganeti-master', agent, roleOf(nodeStatus), nodeStatus),
  );
  const masters = found.length === 0 ? [stopped] : found;

  return `<pacemaker-result api-version="2.25" request="crm_mon --one-shot --output-as=xml --exclude=all --include=resources,bans,failcounts">
  <resources>
${formatClone('ganeti-node-clone', false, clones)}
${isPromotable ? formatClone('ganeti-master-clone', true, masters) : masters.join('\n')}
  </resources>
${formatFailures([...nodes.values()], configuration)}${formatBans([...nodes.values()], configuration)}  <status code="0" message="OK"/>
</pacemaker-result>
`;
}

/**
 * Returns the bans section. The ban from the location rule on `ganeti-master-candidate` has the id of that
 * rule (observed with Pacemaker 3.0.0).
 */
function formatBans(nodes: readonly NodeStatus[], { rules }: Configuration): string {
  const banXml = (id: string, resource: string, node: string): string =>
    `    <ban id="${id}" resource="${resource}" node="${node}" weight="-1000000" promoted-only="false"/>\n`;
  const byHand = rules
    .filter(({ score }) => score === 'ban')
    .map(({ resource, node }) => banXml(`cli-ban-${resource}-on-${node}`, resource, node));
  const byRule = nodes
    .filter(({ member }) => member.attributes.get('ganeti-master-candidate') === 'false')
    .map(({ member }) => banXml('location-ganeti-master-rule', 'ganeti-master', member.name));

  return `  <bans>\n${[...byHand, ...byRule].join('')}  </bans>\n`;
}

function formatFailures(nodes: readonly NodeStatus[], { migrationThreshold }: Configuration): string {
  const lines = nodes.map(({ member, history }) => {
    const { failCount } = getResourceRecord(history, 'ganeti-master');
    const failed = `<resource_history id="ganeti-master" migration-threshold="${migrationThreshold}" fail-count="${failCount}"/>`;
    return failCount === 0 ? '' : `    <node name="${member.name}">${failed}</node>\n`;
  });

  const reasons = nodes.map(({ member, history }) => {
    const { failCount, lastFailure } = getResourceRecord(history, 'ganeti-master');
    if (failCount === 0 || lastFailure === undefined) return '';
    return `    <failure op_key="ganeti-master_${lastFailure.action}_0" node="${member.name}" exitreason="${escapeXml(lastFailure.reason)}"/>\n`;
  });

  return `  <node_history>\n${lines.join('')}  </node_history>\n  <failures>\n${reasons.join('')}  </failures>\n`;
}

function formatClone(id: string, isMultiState: boolean, instances: readonly string[]): string {
  return `    <clone id="${id}" multi_state="${isMultiState}" unique="false" managed="true" disabled="false" failed="false" failure_ignored="false">
${instances.join('\n')}
    </clone>`;
}

function formatInstance(
  id: ResourceId,
  agent: string,
  role: string,
  location: NodeStatus | undefined,
): string {
  const head = `<resource id="${id}" resource_agent="ocf:ganeti:${agent}" role="${role}" active="${location !== undefined}"`;
  const isBlocked = location !== undefined && getResourceRecord(location.history, id).stopFailed;
  const hasFailed = isBlocked || (location !== undefined && getResourceRecord(location.history, id).failed);
  const flags = `orphaned="false" blocked="${isBlocked}" managed="true" failed="${hasFailed}" failure_ignored="false" nodes_running_on`;
  if (location === undefined) return `    ${head} ${flags}="0"/>`;

  const { name, id: number } = location.member;
  return `    ${head} ${flags}="1">
      <node name="${name}" id="${number}" cached="true"/>
    </resource>`;
}

const REQUEST =
  'crm_mon --one-shot --output-as=xml --exclude=all --include=dc,options,nodes,attributes,fencing --fence-history=3';

const VERSION = '2.1.5-a3f44794f94';

const DISCONNECTED = `<pacemaker-result api-version="2.25" request="${REQUEST}">
  <status code="102" message="Not connected">
    <errors>
      <error>error: Could not connect to launcher: Connection refused</error>
      <error>crm_mon: Connection to cluster failed: Connection refused</error>
    </errors>
  </status>
</pacemaker-result>
`;

/**
 * Returns the output of crm_mon on this member (Pacemaker 2.1.5). Nodes come from the partition's status
 * section, fencing events from the member's own history.
 */
function formatNodeStatus(
  partition: Partition,
  configuration: Configuration,
  member: Member,
  nowMs: number,
): string {
  const { dc, quorate } = partition;
  const nodes = [...partition.nodes.values()];
  const currentDc =
    dc === undefined
      ? '<current_dc present="false"/>'
      : `<current_dc present="true" version="${VERSION}" name="${dc.name}" id="${dc.id}" with_quorum="${quorate}" mixed_version="false"/>`;

  return `<pacemaker-result api-version="2.25" request="${REQUEST}">
  <pacemakerd sys_from="pacemakerd" state="running" last_updated="${formatTime(SCENARIO_START_MS + nowMs)}"/>
  <summary>
    ${currentDc}
    <cluster_options stonith-enabled="${configuration.stonithEnabled}" symmetric-cluster="true" no-quorum-policy="stop" maintenance-mode="${configuration.maintenanceMode}" stop-all-resources="false" stonith-timeout-ms="60000" priority-fencing-delay-ms="0"/>
  </summary>
  <nodes>
${nodes.map((status) => formatNode(status, configuration, partition)).join('\n')}
  </nodes>
${formatAttributes(nodes, configuration)}${formatFencingHistory(member.fencings)}  <status code="0" message="OK"/>
</pacemaker-result>
`;
}

function formatNode(status: NodeStatus, configuration: Configuration, { dc, devices }: Partition): string {
  const { member, history, crmd, inCcm } = status;
  const flags = computeNodeFlags(status, configuration);
  const agents = RESOURCES.filter((resource) => getResourceRecord(history, resource).active).length;
  const active = flags.counts ? agents + countDevices(devices, member.name) : 0;
  const version = crmd ? '3.16.1' : '&lt;3.15.1';
  const featureSet = crmd || inCcm ? ` feature_set="${version}"` : '';

  return `    <node name="${member.name}" id="${member.id}" online="${flags.online || status.connecting === true}" standby="${flags.standby}" standby_onfail="false" maintenance="${flags.maintenance}" pending="${flags.pending}" unclean="${flags.unclean}" health="green"${featureSet} shutdown="${flags.shutdown}" expected_up="${flags.expectedUp}" is_dc="${member === dc}" resources_running="${active}" type="${member.isRemote ? 'remote' : 'member'}"/>`;
}

/**
 * Returns the node attributes section. crm_mon lists attributes of online nodes only, and never `standby`
 * (pe_output.c, node_attribute_list).
 */
function formatAttributes(nodes: readonly NodeStatus[], configuration: Configuration): string {
  const shown: string[] = [];
  for (const status of nodes) {
    if (!computeNodeFlags(status, configuration).online || !status.crmd) continue;

    const { member } = status;
    const permanent = configuration.permanent.get(member.name) ?? new Map<string, string>();
    const all = [...permanent, ...member.attributes].filter(([name]) => name !== 'standby').toSorted();
    if (all.length === 0) continue;

    const lines = all.map(
      ([name, value]) => `      <attribute name="${escapeXml(name)}" value="${escapeXml(value)}"/>`,
    );
    shown.push(`    <node name="${member.name}">\n${lines.join('\n')}\n    </node>`);
  }

  return shown.length === 0 ? '' : `  <node_attributes>\n${shown.join('\n')}\n  </node_attributes>\n`;
}

/** Returns the fencing history section, with pending events first and then the newest. */
function formatFencingHistory(fencings: readonly FencingEvent[]): string {
  if (fencings.length === 0) return '';
  const sorted = fencings.toReversed();
  const ordered = [
    ...sorted.filter(({ status }) => status === 'pending'),
    ...sorted.filter(({ status }) => status !== 'pending'),
  ];
  return `  <fence_history>\n${ordered.map(formatFencingEvent).join('\n')}\n  </fence_history>\n`;
}

function formatFencingEvent(event: FencingEvent): string {
  const { action, target, client, origin, status, delegate, completedMs } = event;
  const end =
    completedMs === undefined
      ? ' extended-status="0"'
      : ` delegate="${delegate}" completed="${formatTime(completedMs)}"`;
  return `    <fence_event action="${action}" target="${target}" client="${client}" origin="${origin}" status="${status}"${end}/>`;
}

function formatTime(ms: number): string {
  return `${new Date(ms).toISOString().slice(0, 19).replace('T', ' ')}Z`;
}

/** Pacemaker's exit codes CRM_EX_DISCONNECT, CRM_EX_QUORUM and CRM_EX_USAGE. */
const EXIT_DISCONNECTED = 102;

const EXIT_NO_QUORUM = 106;

const EXIT_USAGE = 64;

/** How long crm_mon takes on an idle machine. */
const CRM_MON_MS = 25;

const SMALL_PROGRAM_MS = 10;

/** Adds Pacemaker's command line programs, with the options that ganeti-ha uses. */
export function addCrmPrograms(
  cluster: Cluster,
  changed: (partition: Partition) => void,
  setPermanent: (node: string, name: string, value: string | undefined) => void,
  { cancelWaitForAll, ...resets }: ResourceResets & { cancelWaitForAll(host: SimHost): void },
): void {
  const { world, members, faults } = cluster;
  const memberOf = (host: SimHost): Member | undefined =>
    members.find((peer) => peer.host === host && peer.pacemaker === 'running');

  const addProgram = (
    name: string,
    takesMs: number,
    answer: (call: ProgramCall) => CommandOutcome | Promise<CommandOutcome>,
    disconnected = '',
  ): void => {
    world.programs.set(name, async (host, { args, input }) => {
      const fault = faults.program?.(host, name);
      if (fault === 'hang') return await new Promise<never>(() => {});
      await world.clock.sleep(takesMs);
      if (fault === 'fail') return exited(1, '', `${name}: Connection timed out`);

      const member = memberOf(host);
      if (member?.partition === undefined) {
        return exited(EXIT_DISCONNECTED, disconnected, `error: ${name}: Not connected`);
      }
      const { partition } = member;
      return answer({ cluster, changed, setPermanent, member, partition, args, input });
    });
  };

  addProgram('crm_mon', CRM_MON_MS, runCrmMon, DISCONNECTED);
  addProgram('crm_node', SMALL_PROGRAM_MS, runCrmNode);
  addProgram('corosync-quorumtool', SMALL_PROGRAM_MS, ({ partition }) =>
    exited(0, formatQuorumStatus(cluster, partition)),
  );
  addProgram('corosync-cmapctl', SMALL_PROGRAM_MS, ({ member, args }) => {
    if (args.includes('quorum.cancel_wait_for_all')) cancelWaitForAll(member.host);
    return exited(0, formatTimeouts(cluster));
  });
  addProgram('attrd_updater', SMALL_PROGRAM_MS, runAttrdUpdater);
  addProgram('crm_attribute', SMALL_PROGRAM_MS, runCrmAttribute);
  addProgram('cibadmin', SMALL_PROGRAM_MS, runCibadmin);
  addProgram('pkill', SMALL_PROGRAM_MS, ({ member, args }) => {
    if (args.includes('-PIPE') && args.includes('pacemaker-based')) member.unwrittenRun = undefined;
    return exited(0, '');
  });
  addProgram('crm_simulate', CRM_MON_MS, ({ partition, args }) =>
    exited(0, simulateFailure(cluster, partition, args)),
  );
  addProgram('crm_resource', SMALL_PROGRAM_MS, (call) => runCrmResource(call, resets));
  addProgram('crmadmin', SMALL_PROGRAM_MS, runCrmadmin);
}

/** One run of a program on a member. */
interface ProgramCall {
  readonly cluster: Cluster;
  readonly member: Member;
  readonly partition: Partition;
  readonly args: readonly string[];
  readonly input: string | undefined;
  changed(partition: Partition): void;
  setPermanent(node: string, name: string, value: string | undefined): void;
}

function runCrmMon({ cluster, member, partition, args }: ProgramCall): CommandOutcome {
  return args.some((word) => /^--include=.*\bresources/.test(word))
    ? exited(0, formatResourceStatus(partition, cluster.configuration))
    : exited(0, getCrmMonOutput(cluster, partition, member));
}

function runCrmNode({ cluster, member, partition, args }: ProgramCall): CommandOutcome {
  switch (args[0]) {
    case '--list':
    case '-l':
      return exited(
        0,
        cluster.members.map((peer) => (peer.isRemote ? '' : formatCrmNodeLine(partition, peer))).join(''),
      );
    case '--quorum':
    case '-q':
      return exited(partition.quorate ? 0 : EXIT_NO_QUORUM, partition.quorate ? '1\n' : '0\n');
    case '--name':
    case '-n':
      return exited(0, `${member.name}\n`);
    default:
      return exited(EXIT_USAGE, '', `crm_node: unknown option ${args[0] ?? ''}`);
  }
}

function runAttrdUpdater(call: ProgramCall): CommandOutcome {
  const { member, args } = call;
  const options = parseOptions(args);
  const name = options.get('--name') ?? options.get('-n');
  const node = options.get('--node') ?? options.get('-N') ?? member.name;
  const value = options.get('--update') ?? options.get('-U');
  const isDeleting = args.includes('--delete') || args.includes('-D');
  if (name === undefined || (value === undefined && !isDeleting)) return exited(EXIT_USAGE, '', 'usage');

  setAttribute(call, node, name, isDeleting ? undefined : value);
  return exited(0, '');
}

function runCrmAttribute(call: ProgramCall): CommandOutcome {
  const { cluster, member, partition, args, changed, setPermanent } = call;
  const options = parseOptions(args);
  const failed = RESOURCES.find((id) => options.get('--pattern') === `^fail-count-${id}#`);
  if (failed !== undefined) return deleteFailCount(call, failed, options.get('--node'));

  const promotion = options.get('--promotion');
  const name = promotion === undefined ? options.get('--name') : `master-${promotion}`;
  const value = options.get('--update');
  const isDeleting = args.includes('--delete');
  if (name === undefined || (value === undefined && !isDeleting)) return exited(EXIT_USAGE, '', 'usage');

  if (options.get('--type') === 'crm_config') {
    const set = options.get('--set-name') ?? 'cib-bootstrap-options';
    const currentPartition = member.partition ?? partition;
    const sharing = listRunningMembers(currentPartition, cluster.members);
    setProperty(sharing, set, name, value);
    for (const peer of sharing) writeCib(cluster, peer);
    changed(currentPartition);
  } else if (name === 'standby' && options.get('--lifetime') !== 'reboot') {
    setPermanent(options.get('--node') ?? member.name, name, value);
  } else {
    setAttribute(call, options.get('--node') ?? member.name, name, value);
  }
  return exited(0, '');
}

function deleteFailCount(
  { partition, changed }: ProgramCall,
  resource: ResourceId,
  node?: string,
): CommandOutcome {
  const history = [...partition.nodes.values()].find(({ member }) => member.name === node)?.history;
  if (history !== undefined) getResourceRecord(history, resource).failCount = 0;

  changed(partition);
  return exited(0, '');
}

function runCrmadmin({ partition: { dc, isPlanning: planning }, args }: ProgramCall): CommandOutcome {
  if (dc === undefined) return exited(1, '', 'no DC');
  if (args.includes('--dc_lookup')) return exited(0, dc.name);
  return exited(0, planning ? 'S_TRANSITION_ENGINE' : 'S_IDLE');
}

async function runChange({ cluster, member, args, input, changed }: ProgramCall): Promise<CommandOutcome> {
  const isApplied = await changeCib(cluster, member, [...args, input].join(' '), changed);
  return isApplied ? exited(0, '') : exited(EXIT_DISCONNECTED, '', 'error: cibadmin: Not connected');
}

function runCibadmin(call: ProgramCall): CommandOutcome | Promise<CommandOutcome> {
  const { cluster, member, partition, args } = call;
  if (['--modify', '--delete', '--delete-all'].some((option) => args.includes(option))) {
    return runChange(call);
  }
  if (!args.includes('--query')) return exited(EXIT_USAGE, '', 'usage');

  if (args.join() === '--query,--no-children') {
    return exited(0, `<cib admin_epoch="${member.properties.adminEpoch}"/>`);
  }
  if (args.join() === '--query' && !member.isRemote) return exited(0, formatCib(cluster, member));
  if (args.includes('--xpath')) return exited(0, formatNodeStates(partition));
  return exited(0, formatCrmConfig(cluster.configuration, member));
}

interface ResourceResets {
  cleanUp(resource: ResourceId): void;
  refresh(resource: ResourceId, node: string | undefined): void;
}

function runCrmResource(
  { args, partition }: ProgramCall,
  { cleanUp, refresh }: ResourceResets,
): CommandOutcome {
  const remoteNode = partition.nodes.get(parseOptions(args).get('--resource') ?? '');
  if (args.includes('--cleanup') && remoteNode?.member.isRemote) {
    remoteNode.isCleanedUp = true;
    return exited(0, '');
  }

  const resource = RESOURCES.find((id) => id === parseOptions(args).get('--resource'));
  if (args.includes('--refresh') && resource !== undefined) {
    refresh(resource, parseOptions(args).get('--node'));
    return exited(0, '');
  }
  if (args.includes('--cleanup') && resource !== undefined) {
    cleanUp(resource);
    return exited(0, '');
  }
  return exited(EXIT_USAGE, '', 'usage');
}

/** Sets or deletes a transient attribute. As in attrd, nodes outside this partition are ignored. */
function setAttribute(
  { cluster, partition, changed }: ProgramCall,
  node: string,
  name: string,
  value: string | undefined,
): void {
  const target = cluster.members.find((peer) => peer.name === node);
  if (target?.partition !== partition || target.attributes.get(name) === value) return;

  if (value === undefined) {
    target.attributes.delete(name);
  } else {
    target.attributes.set(name, value);
  }
  changed(partition);
}

/** Returns the output of crm_mon on this member. It is computed only once for each state of the cluster. */
export function getCrmMonOutput(cluster: Cluster, partition: Partition, member: Member): string {
  const { configuration, world } = cluster;
  const newest = member.fencings.at(-1);
  const key = `${partition.version} ${configuration.epoch} ${member.fencings.length} ${newest?.status} ${newest?.completedMs}`;

  if (partition.crmMon?.key !== key) {
    const text = formatNodeStatus(partition, configuration, member, world.clock.now());
    partition.crmMon = { key, text };
  }
  return partition.crmMon.text;
}

function formatCrmNodeLine(partition: Partition, { id, name, host }: Member): string {
  return `${id} ${name} ${partition.hosts.includes(host) ? 'member' : 'lost'}\n`;
}

/** Reads `--name value` and `--name=value`. */
function parseOptions(args: readonly string[]): ReadonlyMap<string, string> {
  const found = new Map<string, string>();
  args.forEach((word, index) => {
    const equals = word.indexOf('=');
    const next = args[index + 1];
    if (word.startsWith('--') && equals > 0) {
      found.set(word.slice(0, equals), word.slice(equals + 1));
    } else if (word.startsWith('-') && next?.startsWith('-') === false) {
      found.set(word, next);
    }
  });
  return found;
}

/** Returns the outcome of a program that exited with this code and output. */
export function exited(code: number, stdout: string, stderr = ''): CommandOutcome {
  return { kind: 'exited', code, stdout, stderr, durationMs: 0 };
}
