// Describes the state of a simulated cluster without its times and serial numbers, so that states can be compared.

import { hash } from 'node:crypto';
import { POWER_ON_WINDOW_MS } from '../../src/cluster/rules/power-history.ts';
import { CIB_FILE } from '../../src/pacemaker/cib.ts';
import type { Configuration } from '../simulator/ganeti/config.ts';
import { isUnfinished } from '../simulator/ganeti/queue.ts';
import { DATA_DIR } from '../simulator/ganeti/state.ts';
import type { SimHost } from '../simulator/world/world.ts';
import type { Run } from './run.ts';

/** The files that decide votes and the fate of mirrors after a boot. Logs and caches are no part of the state. */
const FILES = [
  `${DATA_DIR}/ssconf_master_node`,
  `${DATA_DIR}/ssconf_master_candidates_certs`,
  `${DATA_DIR}/ssconf_offline_nodes`,
  '/var/lib/ganeti-ha/drbd.json',
];

/** These tags only record repairs that have succeeded. */
const RECORD_TAG = /^ocf:repair:from:|:autorepair:result:.*:success:/;

/** Returns a hash of the cluster's own state. */
export function fingerprint(run: Run): string {
  return hash('sha1', describeState(run).join('\n'));
}

/** Describes the cluster that runs Ganeti alone. Two histories that differ only there demand different guests. */
export function describeGanetiAlone({ comparison }: Run): string {
  if (comparison === undefined) return '';

  const { world, ganeti } = comparison.alone;
  return JSON.stringify([
    world.hosts.map(({ on, name }) => [on, ganeti.isOffline(name), ganeti.daemonState(name, 'luxid')]),
    ganeti.instances().map(({ entry, runsOn }) => [entry.primary_node, entry.admin_state, runsOn]),
  ]);
}

/** Returns one line for each fact of the state. */
export function describeState(run: Run): readonly string[] {
  const { world, ganeti } = run.sim;
  const guests = ganeti.instances().map(({ entry, ...truth }) => {
    const processes = truth.processes.map(({ on, qemu }) => `${on} ${qemu.status}`);
    return `${entry.name} ${JSON.stringify({ ...truth, processes })}`;
  });

  const hosts = world.hosts.flatMap((host) => {
    const facts = { ...describeLastingState(run, host), ...(host.on ? describeServices(run, host) : {}) };
    return Object.entries(facts).map(([key, value]) => `${host.name} ${key} ${JSON.stringify(value)}`);
  });
  return [...guests, ...hosts].map(withoutNumbers);
}

function withoutNumbers(text: string): string {
  return text.replaceAll(/[0-9a-f]{8}-0000-4000-8000-[0-9a-f]{12}|\b\d[\d+]*/g, '#');
}

function readFile({ disk }: SimHost, path: string): string {
  const read = disk.read(path);
  return read.kind === 'ok' ? read.value : '';
}

function describeLastingState(run: Run, host: SimHost): object {
  const { world, ganeti, faults } = run.sim;
  const serialOf = ({ name }: SimHost): number => ganeti.configOf(name)?.serial_no ?? 0;
  const config = ganeti.configOf(host.name);

  return {
    neighbors: world.hosts.filter(({ segment }) => segment === host.segment).map(({ name }) => name),
    isUnplugged: faults.fencingFails.has(host.name),
    hasPrimaryNetwork: host.hasPrimaryNetwork,
    isBooting: host.booting !== undefined,
    // Numbers are left out of the state, so the count is spelled out.
    powerOns: run.listSwitchingsMs('on', host).map(() => 'on'),
    mayBeSwitchedOn: run.nowMs - (run.listSwitchingsMs('off', host).at(-1) ?? run.nowMs) < POWER_ON_WINDOW_MS,
    config: config && describeConfig(config),
    // The order of the serial numbers decides who may become master.
    newerConfigs: world.hosts.filter((other) => serialOf(other) > serialOf(host)).map(({ name }) => name),
    jobs: ganeti
      .jobsOn(host.name)
      .filter(isUnfinished)
      .map(({ ops }) => ops.map((op) => op.OP_ID)),
    files: FILES.map((path) => readFile(host, path)),
    properties: readFile(host, CIB_FILE)
      .match(/(?<=name="ganeti-ha-)[^>]*/g)
      ?.sort(),
  };
}

function describeConfig({ cluster, nodes, instances }: Configuration): object {
  const listTags = (tags: readonly string[]): readonly string[] =>
    tags.filter((tag) => !RECORD_TAG.test(tag)).sort();

  return [
    cluster.master_node,
    listTags(cluster.tags),
    Object.values(nodes).map((node) => [
      node.master_candidate,
      node.offline,
      node.drained,
      listTags(node.tags),
    ]),
    Object.values(instances).map((entry) => [
      entry.primary_node,
      entry.secondary_node,
      entry.admin_state,
      entry.disks_active,
      listTags(entry.tags),
    ]),
  ];
}

function describeServices({ sim: { ganeti, pacemaker }, stopping }: Run, { name }: SimHost): object {
  return {
    isStopping: stopping.has(name),
    daemons: ['noded', 'confd', 'wconfd', 'luxid'].map((daemon) => ganeti.daemonState(name, daemon)),
    hasQuorum: pacemaker.hasQuorum(name),
    resources: [pacemaker.masterOn().includes(name), pacemaker.cloneOn().includes(name)],
    members: pacemaker.crmMon(name)?.match(/\b(online|standby|unclean|shutdown)="\w+"|<attribute [^>]*/g),
  };
}
