import { Command, InvalidArgumentError } from 'commander';
import {
  configurePacemaker,
  dissolveCluster,
  findClosedPort,
  formCluster,
  REMOTE_PORT,
  removeRoles,
  tryFenceDevice,
  waitForConnections,
  waitForMembers,
  waitForRoles,
} from '../apply/setup.ts';
import { resolveName } from '../core/names.ts';
import { isOwnCluster, isOwnClusterRunning, planMembership } from '../core/setup.ts';
import type { Membership, MembershipStep, SetupFacts } from '../core/setup-facts.ts';
import { DEFAULT_MEMBERS, isRemoteNow, planRemoteUndo } from '../core/setup-remote.ts';
import type { Env } from '../env/env.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { observeForSetup, queryConfiguration, reportHost } from '../observe/setup.ts';
import {
  type FenceDevice,
  fencingConfiguration,
  findDifferences,
  findOtherAgents,
  keepProperties,
  MEMBERS_ONLY_CONFIGURATION,
  remoteConfiguration,
} from '../pacemaker/role-configuration.ts';
import { childOf, childrenOf, describeOutcome, parseXml, type XmlElement } from '../pacemaker/tools.ts';
import { type CommandIo, dataDirOption, noClusterText, type Subcommand, USAGE_ERROR } from './shared.ts';

interface SetupOptions {
  readonly dryRun?: boolean;
  readonly yes?: boolean;
  readonly undo?: boolean;
  readonly report?: boolean;
  /** False: the administrator agreed to work without fencing. */
  readonly fencing: boolean;
  readonly fence?: string;
  readonly bmc?: string;
  readonly user?: string;
  readonly passwordFile?: string;
  readonly fenceOption: readonly string[];
  readonly members: number;
  readonly dataDir: string;
}

/** Reads ADDRESS or ADDRESS:PORT. An IPv6 address has several colons, and no port. */
function bmcOptions(address: string): Readonly<Record<string, string>> {
  const [, ip, ipport] = /^([^:]+):(\d+)$/.exec(address) ?? [];
  return ip === undefined || ipport === undefined ? { ip: address } : { ip, ipport };
}

/** Returns the fence devices, one for each node, or an error message. */
function readFenceDevices(
  { files }: Pick<Env, 'files'>,
  { fence, bmc, user, passwordFile, fenceOption }: SetupOptions,
  { nodes, self }: SetupFacts,
): readonly FenceDevice[] | string {
  if (fence === undefined) return [];
  const agent = fence === 'ganeti-oob' ? 'fence_ganeti' : fence.replace(/^(?!fence_)/, 'fence_');
  if (!/^fence_\w+$/.test(agent)) return `"${fence}" is no name of a fence agent`;
  const pairs = fenceOption.map((pair) => /^(\w+)=(.*)$/.exec(pair));
  if (pairs.includes(null)) return 'Each --fence-option needs the form NAME=VALUE';
  const common = Object.fromEntries(pairs.flatMap((pair) => (pair === null ? [] : [[pair[1], pair[2]]])));
  const password = passwordFile === undefined ? undefined : files.read(passwordFile);
  if (password !== undefined && password.kind !== 'text') return `${passwordFile} cannot be read`;
  const shared = {
    ...(agent === 'fence_ipmilan' ? { lanplus: '1' } : {}),
    ...(user === undefined ? {} : { username: user }),
    ...(password === undefined ? {} : { password: password.text.trim() }),
    ...common,
  };
  const addresses = new Map(
    (bmc ?? '').split(',').flatMap((pair) => {
      const [name = '', address = ''] = pair.split('=');
      const node = resolveName(
        name,
        nodes.map((one) => one.name),
      );
      return node === undefined || address === '' ? [] : [[node, address]];
    }),
  );
  // The name of a node that is offline is not known. If it was set up before, it keeps its device.
  const online = nodes.flatMap(({ name, report }) => (report === undefined ? [] : [{ name, ...report }]));
  const without = online.filter(({ name }) => bmc !== undefined && !addresses.has(name));
  if (without.length > 0) return `--bmc has no address for ${without.map(({ name }) => name).join(', ')}`;
  return online.map(({ name, hostname }) => {
    const address = addresses.get(name);
    // If two nodes lose contact, both fence each other at the same moment. The master gets a head start.
    const isFirst = nodes.length === 2 && name === self;
    const options = {
      ...(address === undefined ? {} : bmcOptions(address)),
      ...(isFirst ? { pcmk_delay_base: '5s' } : {}),
      ...shared,
    };
    return { node: hostname, agent, options };
  });
}

/** An answer that takes longer delays each failover. */
const SLOW_DEVICE_MS = 5_000;

/** Asks each device for the power status of its node. Returns whether all answer. */
async function tryDevices(
  env: Env,
  devices: readonly FenceDevice[],
  { print, warn }: CommandIo,
): Promise<boolean> {
  let isFine = true;
  for (const device of devices) {
    const outcome = await tryFenceDevice(env, device);
    // 2: the node is off.
    if (outcome.kind !== 'exited' || (outcome.code !== 0 && outcome.code !== 2)) {
      warn(
        `The fence device of ${device.node} does not answer: ${device.agent}: ${describeOutcome(outcome)}\n`,
      );
      isFine = false;
      continue;
    }
    const seconds = (outcome.durationMs / 1_000).toFixed(1);
    print(`The fence device of ${device.node} answers after ${seconds} s.\n`);
    if (outcome.durationMs > SLOW_DEVICE_MS)
      warn(`That is slow, and delays each failover. With fence_ipmilan try: --fence-option cipher=3\n`);
  }
  return isFine;
}

/** A part of Pacemaker's configuration. */
interface Part {
  readonly xml: string;
  /** It is added only when all remote nodes are connected. */
  readonly needsConnections: boolean;
}

interface SetupPlan {
  readonly steps: readonly MembershipStep[];
  readonly parts: readonly Part[];
  /** Pacemaker's names of the remote nodes. */
  readonly remote: readonly string[];
}

/**
 * Adds the parts that Pacemaker's configuration lacks. `devices`: undefined if the fencing stays as it is. `present`:
 * undefined if the cluster does not exist yet.
 */
async function completePlan(
  membership: Extract<Membership, { kind: 'planned' }>,
  devices: readonly FenceDevice[] | undefined,
  present: XmlElement | undefined,
  { print }: CommandIo,
): Promise<SetupPlan> {
  const others = present === undefined ? [] : findOtherAgents(present);
  if (others.length > 0)
    print(`Pacemaker already runs the agents of ganeti-ha: ${others.join(', ')}. They stay as they are.\n`);
  const roles = keepProperties(present);
  for (const text of roles.conflicts) print(`${text}\n`);
  const connections = membership.remote.map(({ name, report, addresses: [address = name] }) => ({
    name: report?.hostname ?? name,
    address,
  }));
  const remote = connections.map(({ name }) => name);
  // Pacemaker fences a new remote node that it cannot reach. So its device comes later: a firewall must not kill it.
  const late = devices?.filter(({ node }) => remote.includes(node)) ?? [];
  const first = [
    devices !== undefined && fencingConfiguration(devices.filter((device) => !late.includes(device))),
    remote.length > 0 && remoteConfiguration(connections),
  ];
  const second = [
    late.length > 0 && fencingConfiguration(late),
    ...(others.length > 0 ? [] : [roles.xml, remote.length > 0 && MEMBERS_ONLY_CONFIGURATION]),
  ];
  const parts: Part[] = [];
  for (const xml of [...first, ...second].filter((one) => one !== false)) {
    const wanted = await parseXml(xml);
    if (wanted !== undefined && findDifferences(wanted, present).length > 0)
      parts.push({ xml, needsConnections: remote.length > 0 && second.includes(xml) });
  }
  return { steps: membership.steps, parts, remote };
}

function describePlan({ steps, parts }: SetupPlan): string {
  const lines = steps.flatMap((step) =>
    'file' in step
      ? [
          `${step.file}:`,
          ...step.content
            .trimEnd()
            .split('\n')
            .map((line) => `  ${line}`),
        ]
      : [[step.program, ...step.args.map(quote)].join(' ')],
  );
  const changes = parts.map(
    ({ xml }) => `cibadmin --modify --allow-create --xml-pipe <<END\n${withoutSecrets(xml)}END`,
  );
  return `${[...lines, ...changes].join('\n')}\n`;
}

function quote(argument: string): string {
  return /^[\w./-]+$/.test(argument) ? argument : `'${argument}'`;
}

function withoutSecrets(xml: string): string {
  return xml.replaceAll(/(name="(?:password|passwd)" value=")[^"]*/g, '$1***');
}

/** Returns the exit code. */
async function setup(env: Env, options: SetupOptions, io: CommandIo): Promise<number> {
  const { print, warn } = io;
  const read = readSsconf(env.files, options.dataDir);
  if (read.kind !== 'ok') {
    warn(`${noClusterText(read)} Nothing was changed.\n`);
    return 1;
  }
  const facts = await observeForSetup(env, options.dataDir, read.ssconf, options.members);
  if (options.undo === true) return await undo(env, facts, options, io);
  const membership = planMembership(facts);
  if (membership.kind === 'refused') {
    warn(`${membership.text}. Nothing was changed.\n`);
    return 1;
  }
  const { steps } = membership;
  // A cluster that is not formed yet has no configuration that counts.
  const isFormed = steps.length === 0 || isOwnClusterRunning(facts);
  const present = isFormed ? await queryConfiguration(env) : undefined;
  if (isFormed && present === undefined) {
    warn(
      'Pacemaker does not answer, so its configuration is not known. Nothing was changed. See: crm_mon -1\n',
    );
    return 1;
  }
  const devices = await findWorkingDevices(env, options, { facts, present, steps }, io);
  if (typeof devices === 'number') return devices;
  const fencing = devices.length > 0 || !options.fencing ? devices : undefined;
  const plan = await completePlan(membership, fencing, present, io);
  if (steps.length + plan.parts.length === 0) {
    print('Everything is set up. Nothing was changed. See: gnt-ha status\n');
    return 0;
  }
  print(describePlan(plan));
  if (options.dryRun === true) return 0;
  if (options.yes !== true && !(await io.confirm('Do all this?'))) {
    warn('Nothing was changed. To do it without a question: gnt-ha setup --yes\n');
    return 1;
  }
  return await carryOut(env, facts, plan, io);
}

/** Reads the fence devices from the options, and tries each. If that fails, prints why and returns the exit code. */
async function findWorkingDevices(
  env: Env,
  options: SetupOptions,
  {
    facts,
    present,
    steps,
  }: Pick<SetupPlan, 'steps'> & { readonly facts: SetupFacts; readonly present: XmlElement | undefined },
  io: CommandIo,
): Promise<readonly FenceDevice[] | number> {
  const { warn } = io;
  const devices = readFenceDevices(env, options, facts);
  if (typeof devices === 'string') {
    warn(`${devices}. Nothing was changed. See: gnt-ha setup --help\n`);
    return USAGE_ERROR;
  }
  const hasFencing = childrenOf(childOf(present, 'resources'), 'primitive').some(
    ({ attributes }) => attributes.class === 'stonith',
  );
  if (devices.length === 0 && options.fencing && (!hasFencing || steps.length > 0)) {
    warn(`${hasFencing ? NODES_CHANGED : WITHOUT_FENCING}\nNothing was changed.\n`);
    return USAGE_ERROR;
  }
  if (!(await tryDevices(env, devices, io))) {
    warn('Nothing was changed. Correct the options of the fence devices.\n');
    return 1;
  }
  return devices;
}

const NODES_CHANGED =
  'The nodes have changed, and each needs a fence device. Give the same options for fencing as the first time.';

const WITHOUT_FENCING = `Pacemaker has no fence devices. Without them no dead node is marked offline, and nothing starts elsewhere.
Give a fence agent: --fence ipmilan --bmc NODE=ADDRESS,... --user NAME --password-file FILE
Or agree to work without: --no-fencing`;

async function carryOut(
  env: Env,
  facts: SetupFacts,
  { steps, parts, remote }: SetupPlan,
  { print, warn }: CommandIo,
): Promise<number> {
  const stopped = (problem: string): number => {
    warn(`${problem}. The steps before that were done. Correct this, then run the same command again.\n`);
    return 1;
  };
  const problem = await formCluster(env, steps, print);
  if (problem !== undefined) return stopped(problem);
  print('wait until all nodes are members\n');
  if (!(await waitForMembers(env, facts, remote)))
    return stopped('Not all nodes became members. Check: crm_mon -1');
  const closed = await findClosedPort(env, facts, remote);
  if (closed !== undefined) return stopped(`TCP port ${REMOTE_PORT} of ${closed} cannot be reached`);
  for (const { xml, needsConnections } of parts) {
    const missing = needsConnections ? await waitForConnections(env, remote) : [];
    if (missing.length > 0)
      return stopped(`No member could connect to ${missing.join(', ')}. Check: crm_mon -1`);
    const problem = await configurePacemaker(env, xml);
    if (problem !== undefined) return stopped(`cibadmin: ${problem}`);
  }
  print('wait until the agents run\n');
  if (!(await waitForRoles(env, facts))) return stopped('Not all agents started. Check: crm_mon -1');
  print('Done. See: gnt-ha status\n');
  return 0;
}

async function undo(
  env: Env,
  facts: SetupFacts,
  options: SetupOptions,
  { print, warn, confirm }: CommandIo,
): Promise<number> {
  const isOwn = facts.nodes.every(
    (node) =>
      facts.offline.includes(node.name) ||
      isOwnCluster(node.report) ||
      isRemoteNow(facts, node) ||
      node.wasMasterCapable,
  );
  print('The resources ganeti-master and ganeti-node are removed from Pacemaker.\n');
  if (isOwn)
    print('Then Pacemaker and Corosync are stopped on all nodes, and their configuration is deleted.\n');
  if (isOwn && planRemoteUndo(facts).length > 0)
    print('Pacemaker Remote is stopped, too. Nodes that were master capable before become so again.\n');
  print("Ganeti's daemons and instances go on.\n");
  if (options.dryRun === true) return 0;
  if (options.yes !== true && !(await confirm('Do all this?'))) {
    warn('Nothing was changed.\n');
    return 1;
  }
  // A cluster that does not run has no resources to stop.
  const isRunning = !isOwn || (await queryConfiguration(env)) !== undefined;
  const problem =
    (isRunning ? await removeRoles(env) : undefined) ??
    (isOwn ? await dissolveCluster(env, facts) : undefined);
  if (problem === undefined) {
    print('Done.\n');
    return 0;
  }
  warn(`${problem}. Correct this, then run the same command again.\n`);
  return 1;
}

export const setupCommand: Subcommand = {
  describe: () =>
    new Command('setup')
      .description('make this Ganeti cluster highly available: form the Pacemaker cluster, and configure it')
      .option('-n, --dry-run', 'show every file and command, and change nothing')
      .option('-y, --yes', 'do not ask')
      .option('--fence <agent>', 'fence agent for all nodes, such as ipmilan')
      .option('--bmc <list>', 'address of the fence device of each node: NODE=ADDRESS[:PORT],...')
      .option('--user <name>', 'user name for the fence devices')
      .option('--password-file <file>', 'file with the password for the fence devices')
      .option(
        '--fence-option <pair>',
        'another option of the fence agent, as NAME=VALUE; may be repeated',
        collect,
        [],
      )
      .option('--no-fencing', 'work without fencing. Then no dead node is marked offline')
      .option(
        '--members <number>',
        'how many nodes become full members; the others become remote nodes',
        parseMembers,
        DEFAULT_MEMBERS,
      )
      .option('--undo', 'remove what this command has made')
      .option('--report', 'only print what setup must know about this host')
      .addOption(dataDirOption()),
  run: async (env, command, io) => {
    const options = command.opts<SetupOptions>();
    if (options.report !== true) return await setup(env, options, io);
    io.print(`${JSON.stringify(await reportHost(env, String(command.parent?.version() ?? '')))}\n`);
    return 0;
  },
};

/** Fewer than three members have no quorum after a failure. Pacemaker supports up to 32. */
function parseMembers(text: string): number {
  const members = Number(text);
  if (Number.isInteger(members) && members >= 3 && members <= 32) return members;
  throw new InvalidArgumentError('It must be a number from 3 to 32.');
}

function collect(value: string, before: readonly string[]): readonly string[] {
  return [...before, value];
}
