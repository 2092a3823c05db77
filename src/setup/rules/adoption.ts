// Reads the entries of the file from the fence devices of an earlier setup, which has kept no file.

import { BMC_PASSWORD_FILE } from '../../env/paths.ts';
import { needsPasswordFile } from '../../fencing/rules.ts';
import type { XmlElement } from '../../pacemaker/tools.ts';
import { readOwnDevices } from '../cib.ts';
import { formatAddress } from './devices.ts';
import { type Entries, findValueMistake, type Pairs } from './entries.ts';
import type { SetupFacts } from './facts.ts';
import { isCalled } from './remote.ts';

/** Other entries stand for these, or setup adds them by itself. */
const ADDED =
  /^(?:ip|ipport|username|ipmitool_path|password_script|pcmk_delay_base|pcmk_\w+_(?:retries|timeout))$/;

/**
 * Returns entries that describe the first devices as they are. Empty if the devices differ too much: then they stay as
 * they are. A secret, and an option that only some devices have, stay in Pacemaker alone.
 */
export function adoptDevices({ nodes }: SetupFacts, present: XmlElement | undefined): Entries {
  const devices = readOwnDevices(present).filter((device) =>
    nodes.some((node) => isCalled(device.node, node)),
  );
  const forms = devices.map((device) =>
    [device.agent, 'ip' in device.options, needsPasswordFile(device)].join(),
  );
  const [first] = devices;
  if (first === undefined || new Set(forms).size > 1) return {};
  const byNode = (read: (options: Pairs) => string | undefined): Pairs =>
    Object.fromEntries(
      devices.flatMap(({ node: name, options }) => {
        const [node, value] = [nodes.find((known) => isCalled(name, known)), read(options)];
        return node === undefined || value === undefined ? [] : [[node.name, value]];
      }),
    );
  const isCommon = (name: string): boolean =>
    devices.every(({ options }) => options[name] === first.options[name]);
  const isKept = ([name, value]: readonly [string, string]): boolean =>
    isCommon(name) &&
    !ADDED.test(name) &&
    !(first.agent === 'fence_ipmilan' && name === 'lanplus' && value === '1') &&
    findValueMistake({ fenceOption: { [name]: value } }) === undefined;
  const entries = {
    fence: first.agent === 'fence_ganeti' ? 'ganeti-oob' : first.agent.replace(/^fence_/, ''),
    bmc: byNode(formatAddress),
    ...(isCommon('username')
      ? { user: first.options.username }
      : { bmcUser: byNode(({ username }) => username) }),
    passwordFile: needsPasswordFile(first) ? BMC_PASSWORD_FILE : undefined,
    fenceOption: Object.fromEntries(Object.entries(first.options).filter(isKept)),
  };
  return findValueMistake(entries) === undefined ? entries : {};
}
