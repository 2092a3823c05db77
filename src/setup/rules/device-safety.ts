// What makes a fence device unsafe, what its trial proves, and which of its options may be shown.

import type { Outcome } from '../../env/env.ts';
import type { FenceDevice } from '../cib.ts';

/** These agents leave the node running. A reservation protects no DRBD disk and no network address. */
const WITHOUT_POWER_CUT =
  /^fence_(?:scsi|mpath|brocade|cisco_mds|ifmib|sanbox2|kdump|heuristics_ping|dummy)$/;

/** These agents talk to the BMC of one machine. They ignore the name of the node. */
const FOR_ONE_MACHINE =
  /^fence_(?:ipmilan(?:plus)?|idrac|imm|ilo\d?(?:_ssh|_mp)?|redfish|amt(?:_ws)?|rsa|rsb|alom)$/;

/** `option` and `operation` are old names of `action`. Pacemaker's `pcmk_monitor_action=off` would cut the power each minute. */
const CHOOSES_ACTION = /^(?:action|option|operation|pcmk_\w+_action)$/i;

/** The agent would run this program or command, or write this file, also when it is only asked. */
const DOES_MORE = /(?:_path|_script|_program)$|^(?:exec|command|cmd|ssh_options|debug|debug_file)$/i;

/** `fence_ipmilan` quotes only these. With `cipher="3 chassis power off"` a question would be a power cut. */
const MAY_HAVE_BLANKS = /^(?:password|passwd|username|login|pcmk_\w+)$/;

/** Returns why one of these devices must not even be tried. The text has no value of an option. */
export function findUnsafeDevice(devices: readonly FenceDevice[]): string | undefined {
  const [fault] = devices.flatMap((device) => findFault(device) ?? []);
  if (fault !== undefined) return fault;
  const shared = [...Map.groupBy(devices, describeTarget).values()].find(({ length }) => length > 1);
  const nodes = shared?.map(({ node }) => node).join(' and ');
  return nodes && `${nodes} have the same fence device and plug, so a healthy node would be switched off`;
}

function findFault({ agent, options }: FenceDevice): string | undefined {
  if (WITHOUT_POWER_CUT.test(agent))
    return `${agent} does not cut the power, so the instances of a fenced node could run twice`;
  for (const [name, value] of Object.entries(options)) {
    if (CHOOSES_ACTION.test(name)) return `The option ${name} could switch a healthy node off. Leave it out`;
    if (DOES_MORE.test(name))
      return `With the option ${name} a trial could do more than ask. Add it after the setup, with pcs stonith update`;
    if (/[\p{Cc}\p{Zl}\p{Zp}]/u.test(value))
      return `The value of ${name} has a line break or a control character`;
    if (/\s/.test(value) && !MAY_HAVE_BLANKS.test(name))
      return `The value of ${name} has a blank, so the agent could take it for several arguments`;
  }
  return undefined;
}

/** Two devices with the same text switch the same machine. */
function describeTarget({ node, agent, options }: FenceDevice): string {
  const { ip = options.ipaddr, ipport, target, systems_uri: system, plug = options.port } = options;
  const isForOneMachine = FOR_ONE_MACHINE.test(agent) && ip !== undefined;
  const port = ipport ?? (agent.startsWith('fence_ipmilan') ? IPMI_PORT : undefined);
  return JSON.stringify([ip?.toLowerCase(), port, target, system, isForOneMachine ? '' : (plug ?? node)]);
}

const IPMI_PORT = '623';

/** Returns the standard input of a trial. The action comes last, so that no option replaces it. */
export function formatTrial({ node, options }: FenceDevice): string {
  const pairs = [...Object.entries({ nodename: node, plug: node, ...options }), ['action', 'status']];
  return pairs.map(([name, value]) => `${name}=${value}\n`).join('');
}

/** The exit code of `status` for a machine without power (ClusterLabs, FenceAgentAPI.md). */
const EXIT_OFF = 2;

/** Setup tries only the devices of nodes that have just answered. So `off` proves that a device belongs to another machine. */
export function readTrial(outcome: Outcome): 'on' | 'off' | 'no-answer' {
  if (outcome.kind !== 'exited') return 'no-answer';
  if (outcome.code === 0) return 'on';
  return outcome.code === EXIT_OFF ? 'off' : 'no-answer';
}

/** Agents have many names for secrets, such as `community` and `snmp_priv_passwd`. So only these are shown. */
const HARMLESS =
  /^(?:ip|ipaddr|ipport|plug|port|username|login|lanplus|cipher|privlvl|method|pcmk_\w+|\w+_(?:timeout|wait))$/;

/** Replaces the value of each option of a fence device in this XML, unless it is known to be harmless. */
export function hideSecrets(xml: string): string {
  return xml.replaceAll(/<primitive [^>]*class="stonith".*?<\/primitive>/gs, (device) =>
    device.replaceAll(/name="([^"]*)" value="[^"]*"/g, (pair, name: string) =>
      HARMLESS.test(name) ? pair : `name="${name}" value="***"`,
    ),
  );
}
