// A simulated host for real processes: a folder with Ganeti's files, stub programs and simulated daemons.

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import {
  appendFileSync,
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import type { Server } from 'node:net';
import { hostname, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { MAINTD_HEARTBEAT_DEADLINE_FILE } from '../../src/env/paths.ts';
import { formatProcessIdentity } from '../../src/env/process.ts';
import { createRealEnv } from '../../src/env/real.ts';
import { smallConfig } from '../src/ganeti/config-data.ts';
import { type AgentRun, runAgent } from './agent-run.ts';
import { assertDecentCalls, type Call, readCalls } from './calls.ts';
import { type ConfdScript, confdServer } from './confd-server.ts';
import { type LuxidServer, luxidServer } from './luxid-server.ts';
import { type DaemonRun, runDaemon } from './maintenance-daemon.ts';
import { CERTIFICATES, type NodedScript, type NodedServer, nodedServer } from './noded-server.ts';
import { cibNodesXml, crmMonXml, formatCib, type MonNode, type MonState } from './pacemaker-xml.ts';

/** A simulated host. A folder stands for `/`, with Ganeti's files and with stubs for all programs. */
export interface World {
  readonly root: string;
  /** Ganeti's names of the nodes: `h1.lab.test` and so on. */
  readonly nodes: readonly string[];
  /** Ganeti's name of this node. */
  readonly me: string;
  put(path: string, text: string | Buffer, mode?: number): void;
  read(path: string): string | undefined;
  remove(path: string): void;
  /**
   * Makes a program behave like a file of test/stubs. Without `behaviour` it only records the call and exits with 0.
   */
  behave(program: string, behaviour: string | undefined): void;
  /**
   * Sets Pacemaker's answers, with matching members and quorum for crm_node. Nodes that are not listed are online.
   * ConfD stops answering on nodes that are not online.
   */
  pacemaker(state: Partial<MonState>): void;
  /** Starts ConfD on a node, with these answers. Most tests do not need ConfD on this node itself. */
  confd(node: string, script?: Partial<ConfdScript>): Promise<ConfdScript>;
  /** Changes the answers of ConfD on a node. Does nothing if it was not started. */
  confdNow(node: string, change: Partial<ConfdScript>): void;
  luxid(): Promise<LuxidServer>;
  /** Starts noded on a node. */
  noded(node: string, script?: Partial<NodedScript>): Promise<NodedServer>;
  /** Lets this server listen at the address of a node, until this world ends. */
  listen(server: Server, node: string, port: number): Promise<void>;
  /** Runs this when the world ends, even after a failed test. */
  atEnd(close: () => unknown): void;
  simulate(file: string, content?: string): void;
  address(node: string): string;
  /** Runs `gnt-ha` with these arguments. */
  gntHa(...words: readonly string[]): Promise<AgentRun>;
  run(agent: AgentName, action: string, options?: RunOptions): Promise<AgentRun>;
  /** Starts the real maintenance daemon in place of the pretended one. It ends with this world. */
  maintenanceDaemon(): DaemonRun;
  calls(program?: string): readonly Call[];
  close(): Promise<void>;
}

export type AgentName = 'ganeti-node' | 'ganeti-master' | 'ganeti-master-promotable';

export interface RunOptions {
  /** Cluster tags that are added to ssconf before the call, and stay. */
  readonly addTags?: readonly string[];
  /** Resource parameters, without the prefix `OCF_RESKEY_`. */
  readonly parameters?: Readonly<Record<string, string>>;
  /** Meta attributes, without the prefix `OCF_RESKEY_CRM_meta_`. */
  readonly meta?: Readonly<Record<string, string>>;
  readonly vars?: Readonly<Record<string, string>>;
  /** Sets no variable except the test root. ocf-tester or an administrator may call the agent like this. */
  readonly bare?: boolean;
  /** A command in front of the program, for example to run it as another user. */
  readonly wrapper?: readonly string[];
}

export interface WorldOptions {
  readonly size?: number;
  /** The number of this node. */
  readonly me?: number;
  /** The number of the master in ssconf. */
  readonly master?: number;
  readonly candidates?: readonly number[];
  /** `absent`: Ganeti is not installed. `unused`: it is installed, but this node is in no Ganeti cluster. */
  readonly ganeti?: 'cluster' | 'unused' | 'absent';
  readonly tags?: readonly string[];
  /**
   * Whether a maintenance daemon seems to run here. If not, a monitor of the master starts the stub `ganeti-maintd`.
   * Default: true.
   */
  readonly maintained?: boolean;
}

/** Makes the test process the owner of a file, so that the file counts as written by a living process. */
export const TEST_PROCESS = formatProcessIdentity(createRealEnv({}, () => {}));

export const MAINTD_PID_FILE = '/run/ganeti-ha/maintd.pid';

const STUBS = join(import.meta.dirname, '..', 'stubs');
const DATA = '/var/lib/ganeti';
const CIB = '/var/lib/pacemaker/cib/cib.xml';
const PROGRAMS = [
  'crm_mon',
  'crm_node',
  'corosync-quorumtool',
  'attrd_updater',
  'cibadmin',
  'crm_attribute',
  'nft',
  'ss',
  'logger',
  'ip',
  'ganeti-maintd',
];
/** What corosync-quorumtool prints if each node has one vote. */
function formatVotes(nodes: readonly MonNode[]): string {
  const rows = nodes.flatMap(({ online = true }, index) => (online ? [` ${index + 1} 1 192.0.2.1\n`] : []));
  return `Total votes: ${rows.length}\nQuorum: ${Math.floor(nodes.length / 2) + 1}\n${rows.join('')}`;
}

/** No process can have this id: the kernel's limit is 4194304. */
const NOBODY = 4_999_999;
/** The most nodes for which a world has addresses of its own. */
const SMALL_NETWORK = 10;
let worlds = 0;

/** Creates one host of a healthy cluster. Each test then breaks the part that it is about. */
export async function makeWorld(options: WorldOptions = {}): Promise<World> {
  const { size = 3, me = 1, master = 1, ganeti = 'cluster', maintained = true } = options;
  const root = mkdtempSync(join(tmpdir(), 'gha-'));
  chmodSync(root, 0o755);
  const network = size > SMALL_NETWORK ? largeNetwork : nextNetwork();
  const address = (node: string): string => network(/\d+/.exec(node)?.[0] ?? '0');
  const numbers = Array.from({ length: size }, (_, index) => index + 1);
  const nodes = numbers.map(ganetiName);
  const key = randomBytes(20).toString('hex');
  const servers: { close(): unknown }[] = [];
  const daemons: DaemonRun[] = [];
  const scripts = new Map<string, ConfdScript>();
  const world: World = {
    root,
    nodes,
    me: ganetiName(me),
    put: (path, text, mode = 0o644) => {
      mkdirSync(dirname(root + path), { recursive: true });
      writeFileSync(root + path, text);
      chmodSync(root + path, mode);
    },
    read: (path) => (existsSync(root + path) ? readFileSync(root + path, 'utf8') : undefined),
    remove: (path) => rmSync(root + path, { recursive: true, force: true }),
    behave: (program, behaviour) => {
      const folder = program.startsWith('daemon-') ? '/usr/lib/ganeti' : '/usr/sbin';
      link(join(STUBS, 'recorded'), `${root}${folder}/${program}`);
      rmSync(`${root}/behaviour/${program}`, { force: true });
      if (behaviour !== undefined) link(join(STUBS, behaviour), `${root}/behaviour/${program}`);
    },
    pacemaker: (state) => {
      const given = state.nodes ?? [];
      const all: MonNode[] = numbers.map(
        (number) => given.find(({ name }) => name === `h${number}`) ?? { name: `h${number}` },
      );
      const shown = [...all, ...given.filter(({ name }) => all.every((node) => node.name !== name))];
      world.put('/answers/crm_mon', crmMonXml({ ...state, nodes: shown }));
      for (const { name, online = true } of shown) world.confdNow(name, { unresponsive: !online });
      world.put('/answers/quorum', state.quorum === false ? '0\n' : '1\n');
      const member = ({ online = true }: MonNode): string => (online ? 'member' : 'lost');
      world.put(
        '/answers/members',
        shown.map((node, index) => `${index + 1} ${node.name} ${member(node)}\n`).join(''),
      );
      world.put('/answers/corosync-quorumtool', formatVotes(shown));
      // The membership has changed, so the next monitor must run a full pass.
      ring += 4n;
      const bytes = Buffer.alloc(8);
      bytes.writeBigUInt64LE(ring);
      world.put('/var/lib/corosync/ringid_1', bytes);
    },
    confd: async (node, script = {}) => {
      const full: ConfdScript = {
        master: ganetiName(master),
        serial: 10,
        roles: Object.fromEntries(nodes.map((name) => [name, 1])),
        ...script,
      };
      servers.push(await confdServer(address(node), key, full));
      scripts.set(node.split('.')[0] ?? node, full);
      return full;
    },
    confdNow: (node, change) => {
      Object.assign(scripts.get(node.split('.')[0] ?? node) ?? {}, change);
    },
    luxid: async () => {
      mkdirSync(`${root}/var/run/ganeti/socket`, { recursive: true });
      const folder = `${root}/var/run/ganeti/socket`;
      const master = (): string =>
        (world.read('/answers/luxid-master') ?? world.read(`${DATA}/ssconf_master_node`) ?? '').trim();
      const server = await luxidServer(`${folder}/ganeti-query`, nodes, master);
      // wconfd uses the same message format. The agents only send it an `echo`.
      servers.push(server, await luxidServer(`${folder}/ganeti-wconfd`, nodes, master));
      return server;
    },
    noded: async (node, script = {}) => {
      const server = await nodedServer(address(node), script);
      servers.push(server);
      return server;
    },
    listen: async (server, node, port) => {
      world.atEnd(() => server.close());
      server.on('connection', (socket) => world.atEnd(() => socket.destroy()));
      server.on('connection', (socket) => socket.on('error', () => {}));
      await once(server.listen(port, address(node)), 'listening');
    },
    atEnd: (close) => servers.push({ close }),
    simulate: (file, content = '') => {
      world.put(`/etc/ganeti-ha/simulate.d/${file}`, content);
      chmodSync(`${root}/etc/ganeti-ha/simulate.d`, 0o755);
    },
    address,
    run: async (agent, action, runOptions = {}) => {
      for (const tag of runOptions.addTags ?? []) {
        appendFileSync(`${root}/var/lib/ganeti/ssconf_cluster_tags`, `${tag}\n`);
      }
      const run = await runAgent(
        agent,
        [action],
        variables(agent, root, `h${me}`, runOptions),
        runOptions.wrapper,
      );
      assertDecentCalls(readCalls(root));
      return run;
    },
    gntHa: async (...words) => {
      const run = await runAgent('gnt-ha', words, { GANETI_HA_ROOT: root });
      assertDecentCalls(readCalls(root));
      return run;
    },
    maintenanceDaemon: () => {
      if (world.read(MAINTD_PID_FILE) === TEST_PROCESS) world.remove(MAINTD_PID_FILE);
      // A daemon that runs already would read the file while it is empty.
      if (daemons.length === 0) {
        world.put(CIB, (world.read(CIB) ?? '').replace('<nodes/>', cibNodesXml(hostname(), ganetiName(me))));
      }
      const daemon = runDaemon(root);
      daemons.push(daemon);
      return daemon;
    },
    calls: (program) => readCalls(root).filter((call) => program === undefined || call.program === program),
    close: async () => {
      for (const daemon of daemons) await daemon.kill();
      for (const server of servers) await server.close();
      endHanging(root);
      // A killed daemon may leave a stub that still writes for a moment.
      rmSync(root, { recursive: true, force: true, maxRetries: 5 });
    },
  };
  let ring = 100n;
  for (const program of PROGRAMS) world.behave(program, undefined);
  world.behave('crm_mon', 'prints-answer');
  world.behave('cibadmin', 'prints-answer');
  world.behave('corosync-quorumtool', 'prints-answer');
  world.put('/answers/cibadmin', '<crm_config/>');
  world.behave('crm_node', 'crm-node');
  world.pacemaker({});
  world.put(CIB, formatCib());
  if (maintained) {
    world.put(
      MAINTD_HEARTBEAT_DEADLINE_FILE,
      JSON.stringify({ owner: TEST_PROCESS, dueMs: Number.MAX_SAFE_INTEGER }),
    );
    world.put(MAINTD_PID_FILE, TEST_PROCESS);
  }
  world.put('/answers/new-master', `${ganetiName(me)}\n`);
  if (ganeti !== 'absent') {
    world.behave('gnt-cluster', 'failover-moves-exit-0');
    world.behave('daemon-util', undefined);
  }
  if (ganeti === 'cluster') {
    world.put(`${DATA}/hmac.key`, key, 0o600);
    for (const pem of ['client.pem', 'server.pem']) {
      world.put(`${DATA}/${pem}`, readFileSync(join(CERTIFICATES, pem)), 0o440);
    }
    putConfiguration(world, ganetiName(master), options.candidates?.map(ganetiName), options.tags);
    putNoded(world);
  }
  return world;
}

/** Returns the variables that Pacemaker 2.1.5 sets. The default is a recurring monitor. */
function variables(
  agent: AgentName,
  root: string,
  host: string,
  options: RunOptions,
): Record<string, string> {
  if (options.bare === true) return { GANETI_HA_ROOT: root };
  const meta = { on_node: host, timeout: '20000', interval: '20000', name: 'monitor', ...options.meta };
  const notify = String(agent === 'ganeti-node');
  const clone: Record<string, string> =
    agent === 'ganeti-master' ? {} : { clone: '0', clone_max: '3', notify };
  return {
    GANETI_HA_ROOT: root,
    OCF_ROOT: '/usr/lib/ocf',
    OCF_RESOURCE_INSTANCE: agent,
    // An administrator may have such variables in the shell. No child process may get them.
    PATH: '/evil/bin:/usr/bin:/bin',
    LANG: 'de_DE.UTF-8',
    EVIL: 'yes',
    ...prefixed('OCF_RESKEY_CRM_meta_', { ...clone, ...meta }),
    ...prefixed('OCF_RESKEY_', options.parameters ?? {}),
    ...options.vars,
  };
}

function prefixed(prefix: string, values: Readonly<Record<string, string>>): Record<string, string> {
  return Object.fromEntries(Object.entries(values).map(([name, value]) => [prefix + name, value]));
}

/**
 * Makes noded look as if it runs. The process id is above the limit of the kernel, so no signal can reach a real
 * process.
 */
function putNoded(world: World): void {
  world.put('/var/run/ganeti/ganeti-noded.pid', `${NOBODY}\n`);
  world.put(`/proc/${NOBODY}/comm`, 'ganeti-noded\n');
  world.put(`/proc/${NOBODY}/stat`, `${NOBODY} (ganeti-noded) S 1 ${NOBODY}\n`);
}

function putConfiguration(
  world: World,
  master: string,
  candidates: readonly string[] = world.nodes,
  tags: readonly string[] = [],
): void {
  const lines = (list: readonly string[]): string => list.map((line) => `${line}\n`).join('');
  const files = {
    cluster_name: ['gcluster.lab.test'],
    master_node: [master],
    node_list: world.nodes,
    master_candidates: candidates,
    master_candidates_ips: candidates.map(world.address),
    online_nodes: world.nodes,
    offline_nodes: [],
    cluster_tags: tags,
    // Every host has this address, so the master IP is only missing if a test changes it.
    master_ip: ['127.0.0.1'],
    master_netdev: ['lo'],
    node_primary_ips: world.nodes.map((node) => `${node} ${world.address(node)}`),
    node_secondary_ips: world.nodes.map((node) => `${node} ${world.address(node)}`),
  };
  for (const [name, list] of Object.entries(files)) world.put(`${DATA}/ssconf_${name}`, lines(list));
  const described = Object.fromEntries(
    world.nodes.map((name) => [
      `uuid-${name}`,
      { name, primary_ip: world.address(name), secondary_ip: world.address(name) },
    ]),
  );
  world.put(`${DATA}/config.data`, JSON.stringify(smallConfig(`uuid-${master}`, described)));
}

/**
 * Returns a function for the loopback addresses of this simulated host. They are in 127.64.0.0/10 and depend on the
 * process id. So test files can run in parallel.
 */
function nextNetwork(): (number: string) => string {
  const block = (worlds++ % 24) * SMALL_NETWORK;
  return (number) => `127.${64 + ((process.pid >> 8) & 63)}.${process.pid & 255}.${block + Number(number)}`;
}

/** The same for up to 511 nodes, in 127.1.0.0 to 127.62.255.255. A process has one such world at a time. */
function largeNetwork(number: string): string {
  const block = process.pid % (62 * 128);
  return `127.${1 + (block >> 7)}.${(block & 127) * 2 + (Number(number) >> 8)}.${Number(number) & 255}`;
}

function ganetiName(number: number): string {
  return `h${number}.lab.test`;
}

function link(target: string, path: string): void {
  mkdirSync(dirname(path), { recursive: true });
  rmSync(path, { force: true });
  symlinkSync(target, path);
}

/** Kills stubs that a failed test left behind. See hangingPids: no other process may be killed. */
function endHanging(root: string): void {
  for (const pid of hangingPids(root)) process.kill(pid, 'SIGKILL');
}

/**
 * Returns the ids of stubs and their children that still hang. The stubs wrote these ids down, but an id may belong
 * to another process by now. So the environment must contain this root.
 */
export function hangingPids(root: string): readonly number[] {
  if (!existsSync(`${root}/hanging`)) return [];
  const pids = readFileSync(`${root}/hanging`, 'utf8').trim().split('\n').map(Number);
  return pids.filter((pid) => {
    try {
      return readFileSync(`/proc/${pid}/environ`, 'utf8').includes(root);
    } catch {
      return false;
    }
  });
}
