// What makes a fence device unsafe, what its trial proves, and how its secrets are kept. Setup and check use this.

import type { Outcome } from '../env/env.ts';
import { BMC_PASSWORD_SCRIPT, IPMITOOL_WRAPPER, SECOND_PASSWORD_SCRIPT } from '../env/paths.ts';
import { isSameNode } from '../ganeti/names.ts';

/** A fence device that switches one node off. */
export interface FenceDevice {
  /** Pacemaker's name of the node. */
  readonly node: string;
  /** For example `fence_ipmilan`. */
  readonly agent: string;
  readonly options: Readonly<Record<string, string>>;
  /** Only for a device of the second level: the number of the node's power cord that it switches, from 1. */
  readonly cord?: number;
}

/** `addresses`: see `resolveBmc`. Two names may lead to one BMC. */
export interface ResolvedDevice extends FenceDevice {
  readonly addresses?: readonly string[];
}

/** For example `h1:1;h2:2,3`. Pacemaker gives the agent everything after the colon as the plug. */
function readHostMap({ pcmk_host_map: map = '' }: FenceDevice['options']): ReadonlyMap<string, string> {
  return new Map(
    [...map.matchAll(/([^\s;:=]+)[:=]([^\s;]*)/g)].map(([, host = '', plug = '']) => [host, plug]),
  );
}

/** The nodes that a device's options name. */
export function listNamedNodes({ options }: Pick<FenceDevice, 'options'>): readonly string[] {
  return [...(options.pcmk_host_list?.match(/[^\s;,]+/g) ?? []), ...readHostMap(options).keys()];
}

/** Whether a device may be meant for this node. One without a list is asked for its nodes when it is needed. */
export function maySwitchNode(device: Pick<FenceDevice, 'options'>, node: string): boolean {
  const hosts = listNamedNodes(device);
  return hosts.length === 0 || hosts.some((host) => isSameNode(host, node));
}

/** The device as Pacemaker calls it for one node. A plug among its own options wins (fencing/st_actions.c, make_args). */
export function aimAt({ agent, options }: Omit<FenceDevice, 'node'>, node: string): FenceDevice {
  const mapped = [...readHostMap(options)].find(([host]) => isSameNode(host, node))?.[1];
  const plug = options.plug ?? options.port ?? mapped;
  return { node, agent, options: plug === undefined ? options : { ...options, plug } };
}

/** These agents leave the node running. A reservation protects no DRBD disk and no network address. */
const WITHOUT_POWER_CUT =
  /^fence_(?:scsi|mpath|brocade|cisco_mds|ifmib|sanbox2|kdump|heuristics_ping|dummy)$/;

export function cutsPower({ agent, options }: Pick<FenceDevice, 'agent' | 'options'>): boolean {
  const actions = [options.action, options.pcmk_off_action, options.pcmk_reboot_action];
  return (
    !WITHOUT_POWER_CUT.test(agent) &&
    maySwitch(options) &&
    !isShunProgram(options.oob_program) &&
    actions.every((action = 'off') => SWITCHES_OFF.test(action))
  );
}

/**
 * Knows `ganeti-shun` only by its name. Under another name, or behind a script, that program itself refuses a call from
 * fence_ganeti.
 */
export function isShunProgram(path = ''): boolean {
  return path.endsWith('/ganeti-shun');
}

/** With these privilege levels of IPMI a BMC tells its status, and refuses to switch. */
function maySwitch({ privlvl = '' }: FenceDevice['options']): boolean {
  return !/^(?:user|callback)$/i.test(privlvl);
}

const SWITCHES_OFF = /^(?:off|reboot)$/i;

/** These agents are `fence_ipmilan` under other names. They run `ipmitool`. */
const WITH_IPMITOOL = /^fence_(?:ipmilan(?:plus)?|idrac|imm|ilo[345])$/;

/** These agents talk to the BMC of one machine. They ignore the name of the node. */
const FOR_ONE_MACHINE =
  /^fence_(?:ipmilan(?:plus)?|idrac|imm|ilo\d?(?:_ssh|_mp)?|redfish|amt(?:_ws)?|rsa|rsb|alom)$/;

export function talksToBmc(agent: string): boolean {
  return FOR_ONE_MACHINE.test(agent);
}

/** Whether the device loses its power together with the node. The program of `fence_ganeti` asks a BMC, as a rule. */
export function isInsideNode({ agent }: Pick<FenceDevice, 'agent'>): boolean {
  return FOR_ONE_MACHINE.test(agent) || agent === 'fence_ganeti';
}

/** `option` and `operation` are old names of `action`. Pacemaker's `pcmk_monitor_action=off` would cut the power each minute. */
const CHOOSES_ACTION = /^(?:action|option|operation|pcmk_\w+_action)$/i;

/** Setup itself tells Pacemaker the node of each device. */
const CHOOSES_NODES = /^pcmk_host_(?:list|check)$/i;

/** The agent would run this program or command, or write this file, also when it is only asked. */
const DOES_MORE = /(?:_path|_script|_program)$|^(?:exec|command|cmd|ssh_options|debug|debug_file)$/i;

/** `fence_ipmilan` quotes only these. With `cipher="3 chassis power off"` a question would be a power cut. */
const MAY_HAVE_BLANKS = /^(?:password|passwd|username|login|pcmk_\w+)$/;

/** Returns why one of these devices must not even be tried. The text has no value of an option. */
export function findUnsafeDevice(devices: readonly ResolvedDevice[]): string | undefined {
  const [fault] = devices.flatMap((device) => findFault(device) ?? []);
  const levels = [...Map.groupBy(devices, ({ cord }) => cord === undefined).values()];
  return fault ?? levels.flatMap((level) => findSharedMap(level) ?? [])[0] ?? findSharedTarget(devices);
}

/** Pacemaker uses a device for each node in its map, also for one that hangs on another device. */
function findSharedMap(devices: readonly FenceDevice[]): string | undefined {
  const addresses = new Set(
    devices.map(({ options }) => `${options.ip ?? options.ipaddr}:${options.ipport}`),
  );
  return addresses.size > 1 && devices.some(({ options }) => 'pcmk_host_map' in options)
    ? 'With pcmk_host_map each of these devices would be used for the nodes of the others. Leave it out'
    : undefined;
}

/**
 * If an option is given under both its new and its old name, the fence agent takes the last one, and Pacemaker sends
 * them in any order.
 */
const OLD_NAMES = { ip: 'ipaddr', plug: 'port' } as const;

/** Returns why it is a matter of chance which machine the device switches. */
export function findAmbiguousTarget({ options }: Pick<FenceDevice, 'options'>): string | undefined {
  const names = Object.entries(OLD_NAMES).find(
    ([name, old]) => name in options && old in options && options[name] !== options[old],
  );
  return names && `The options ${names.join(' and ')} differ, so a healthy node could be switched off`;
}

function withAddress(device: ResolvedDevice): FenceDevice {
  const [ip] = device.addresses?.toSorted() ?? [];
  return ip === undefined ? device : { ...device, options: { ...device.options, ip } };
}

/** Returns which nodes have the same device and plug, by name or by address. Several devices may belong to one node. */
export function findSharedTarget(devices: readonly ResolvedDevice[]): string | undefined {
  const groups = [devices, devices.map(withAddress)].flatMap((all) => [
    ...Map.groupBy(all, describeTarget).values(),
  ]);
  const shared = groups.map((group) => new Set(group.map(({ node }) => node))).find(({ size }) => size > 1);
  const nodes = shared && [...shared].sort().join(' and ');
  return nodes && `${nodes} have the same fence device and plug, so a healthy node would be switched off`;
}

function findFault(device: FenceDevice): string | undefined {
  const { agent, options } = device;
  if (WITHOUT_POWER_CUT.test(agent)) {
    return `${agent} does not cut the power, so the instances of a fenced node could run twice`;
  }
  if (isShunProgram(options.oob_program)) {
    return 'Shunning does not cut the power, so the instances of a fenced node could run twice';
  }
  if (!maySwitch(options)) {
    return 'With this privlvl the BMC refuses to cut the power. Use operator or administrator';
  }
  const ambiguous = findAmbiguousTarget(device);
  if (ambiguous !== undefined) return `${ambiguous}. Give only the first`;
  for (const [name, value] of Object.entries(options)) {
    if (CHOOSES_NODES.test(name)) {
      return `With the option ${name} the device of one node would be used for another. Leave it out`;
    }
    if (CHOOSES_ACTION.test(name)) return `The option ${name} could switch a healthy node off. Leave it out`;
    if (isPasswordProgram(name, value)) continue;
    if (DOES_MORE.test(name)) return `With the option ${name} a trial could do more than ask. Leave it out`;
    if (/[\p{Cc}\p{Zl}\p{Zp}]/u.test(value)) {
      return `The value of ${name} has a line break or a control character`;
    }
    if (/\s/.test(value) && !MAY_HAVE_BLANKS.test(name)) {
      return `The value of ${name} has a blank, so the agent could take it for several arguments`;
    }
  }
  const exposed = findExposedSecret(device);
  return (
    exposed &&
    `${agent} passes ${exposed} to a program as an argument, which each user can read. Leave it out`
  );
}

/** The agent gives `password_script` to a shell. Its argument is the address of a BMC with a password of its own. */
function isPasswordProgram(name: string, value: string): boolean {
  const script = value.replace(/ [\w.:%[\]-]+$/, '');
  return name === 'ipmitool_path'
    ? value === IPMITOOL_WRAPPER
    : name === 'password_script' && [BMC_PASSWORD_SCRIPT, SECOND_PASSWORD_SCRIPT].includes(script);
}

/** The options with which an agent gets its password from a file on the node, and not from Pacemaker. */
export function listPasswordOptions(agent: string, script = BMC_PASSWORD_SCRIPT): FenceDevice['options'] {
  return WITH_IPMITOOL.test(agent) ? { ipmitool_path: IPMITOOL_WRAPPER } : { password_script: script };
}

export function needsPasswordFile({ options }: Pick<FenceDevice, 'options'>): boolean {
  return Object.entries(options).some(([name, value]) => isPasswordProgram(name, value));
}

/** These agents run `snmpget`, or a helper. SNMP's own `snmp.conf` can have the secrets instead. */
const WITH_OTHER_PROGRAM = /^fence_(?:\w+_snmp|ibmblade|intelmodular|ipdu|emerson|vmware|ironic)$/;

const SECRET = /^(?:passw(?:or)?d(?:_script)?|hexadecimal_kg|community|snmp_priv_passwd(?:_script)?)$/;

/** Returns the name of an option whose secret would be in the arguments of a process (fence-agents 4.12 and 4.16). */
export function findExposedSecret({
  agent,
  options,
}: Pick<FenceDevice, 'agent' | 'options'>): string | undefined {
  const secrets = Object.keys(options).filter((name) => SECRET.test(name));
  if (WITH_IPMITOOL.test(agent)) return secrets.find((name) => !/^(?:community|snmp_)/.test(name));
  return WITH_OTHER_PROGRAM.test(agent) ? secrets[0] : undefined;
}

/** The value of an option that cibsecret(8) keeps in a file on each node. */
export const IN_CIBSECRET = 'lrm://';

const NAMES_SECRET = /(?:passw(?:or)?d|token|secret(?:_key)?|api_?key|community)$/i;

/** Returns the name of an option whose secret is in Pacemaker's configuration. Pacemaker logs each change of that. */
export function findLoggedSecret({ options }: Pick<FenceDevice, 'options'>): string | undefined {
  return Object.keys(options).find((name) => NAMES_SECRET.test(name) && options[name] !== IN_CIBSECRET);
}

/** The address with which the device reaches the BMC of its node. Undefined for a device with several plugs. */
export function findBmcAddress({ agent, options }: FenceDevice): string | undefined {
  return FOR_ONE_MACHINE.test(agent) ? (options.ip ?? options.ipaddr) : undefined;
}

/** `resolved`: the IP addresses of the device's BMC. `own`: those that the node reports. Both may be unknown, so empty. */
export function findForeignBmc(
  node: string,
  resolved: readonly string[],
  own: readonly string[],
): string | undefined {
  if (resolved.length === 0 || own.length === 0 || resolved.some((address) => own.includes(address))) {
    return undefined;
  }
  return `The fence device of ${node} has the address ${resolved[0]}, but the BMC of that node has ${own.join(' and ')}`;
}

/** Two devices with the same text switch the same machine. */
function describeTarget(device: FenceDevice): string {
  const { node, agent, options } = aimAt(device, device.node);
  const { ip = options.ipaddr, ipport, target, systems_uri: system, plug } = options;
  const isForOneMachine = FOR_ONE_MACHINE.test(agent) && ip !== undefined;
  const port = ipport ?? (WITH_IPMITOOL.test(agent) ? IPMI_PORT : undefined);
  return JSON.stringify([ip?.toLowerCase(), port, target, system, isForOneMachine ? '' : (plug ?? node)]);
}

const IPMI_PORT = '623';

/** Returns the standard input of a trial. The action comes last, so that no option replaces it. */
export function formatTrial(device: FenceDevice): string {
  const { node, options } = aimAt(device, device.node);
  const { plug = node } = options;
  const given = Object.entries({ nodename: node, ...options, plug }).filter(
    ([name, value]) => !CHOOSES_ACTION.test(name) && !/[\r\n]/.test(name + value),
  );
  const pairs = [...given, ['action', 'status']];
  return pairs.map(([name, value]) => `${name}=${value}\n`).join('');
}

/** The exit code of `status` for a machine without power (ClusterLabs, FenceAgentAPI.md). */
const EXIT_OFF = 2;

/** Returns the power status that a fence agent has reported. */
export function readTrial(outcome: Outcome): 'on' | 'off' | 'no-answer' {
  if (outcome.kind !== 'exited') return 'no-answer';
  if (outcome.code === 0) return 'on';
  return outcome.code === EXIT_OFF ? 'off' : 'no-answer';
}

/** Agents have many names for secrets, such as `community` and `snmp_priv_passwd`. So only these are shown. */
const HARMLESS =
  /^(?:ip|ipaddr|ipport|plug|port|username|login|lanplus|cipher|privlvl|method|auth|target|delay|inet[46]_only|secure|ssh|ssl(?:_secure|_insecure)?|notls|(?:redfish|systems)_uri|snmp_(?:version|sec_level|\w+_prot)|ipmitool_path|password_script|pcmk_\w+|\w+_(?:timeout|wait))$/;

export function isHarmless(name: string): boolean {
  return HARMLESS.test(name);
}

/**
 * Hides secrets in an error of a fence agent, which may repeat its options. Very short values stay, because they would
 * match parts of many words.
 */
export function hideValues(text: string, { options }: FenceDevice, password = ''): string {
  const secrets = Object.entries(options).flatMap(([name, value]) => (isHarmless(name) ? [] : [value]));
  return [...secrets, password].reduce(
    (shown, secret) => (secret.length < 3 ? shown : shown.replaceAll(secret, '***')),
    text,
  );
}

/** Replaces the value of each option of a fence device in this XML, unless it is known to be harmless. */
export function hideSecrets(xml: string): string {
  return xml.replaceAll(/<primitive [^>]*class="stonith".*?<\/primitive>/gs, (device) =>
    device.replaceAll(/name="([^"]*)" value="[^"]*"/g, (pair, name: string) =>
      HARMLESS.test(name) ? pair : `name="${name}" value="***"`,
    ),
  );
}
