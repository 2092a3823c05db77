// Finds the values in the configuration file that are not in force, because somebody has changed the cluster
// by hand, or because an upgrade has changed a default.

import { encodeSettingAsTags, readSetting, SETTING_KEYS } from '../../cluster/rules/setting-tags.ts';
import { hashText } from '../../env/hash.ts';
import { resolveName } from '../../ganeti/names.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import { listConfiguredAgents, readNvpairs } from '../../pacemaker/cib.ts';
import { readWatchdogSeconds } from '../../pacemaker/cluster-properties.ts';
import { parseConf, readConfValue } from '../../pacemaker/corosync-syntax.ts';
import type { XmlElement } from '../../pacemaker/xml.ts';
import { isObserveOnly } from '../../permissions/rules/observe-only.ts';
import { readManagedFenceDevices, toFenceDeviceId } from '../cib.ts';
import { FENCE_DEVICES_KEY } from './config-schema.ts';
import type { ConfigFileValues } from './config-values.ts';
import { buildFenceDevicesOfNode } from './fence-devices.ts';
import { nameReceiverScript } from './receivers.ts';
import type { DistributedFiles } from './shared-files.ts';

/** What one node sees of the cluster. */
interface FactsInForce {
  readonly ssconf: Pick<Ssconf, 'clusterTags' | 'nodeList' | 'offlineNodes'>;
  /** Pacemaker's configuration, if it can be read. */
  readonly cib: XmlElement | undefined;
  readonly corosyncConf: string;
  readonly copies: DistributedFiles;
  /** The mail addresses and URLs that the file wants notified. */
  readonly targets: readonly string[];
  /** The names of setup's notification scripts. */
  readonly receivers: readonly string[];
}

type ComparedSetting = readonly [key: string, wanted: string | undefined, inForce: string];

/** Returns a phrase for each difference, which begins with the key in the configuration file. */
export function listSettingsNotInForce(entries: ConfigFileValues, facts: FactsInForce): readonly string[] {
  const comparisons = [
    ...compareTags(entries, facts),
    ...compareCorosync(entries, facts),
    ...comparePacemaker(entries, facts),
  ];
  const differences = comparisons
    .filter(([, wanted, inForce]) => wanted !== undefined && wanted !== inForce)
    .map(([key, wanted, inForce]) => `${key} is ${inForce} instead of ${wanted}`);

  return [...differences, ...listDifferingReceivers(facts), ...listDifferingDevices(entries, facts)];
}

function compareTags(entries: ConfigFileValues, { ssconf }: FactsInForce): readonly ComparedSetting[] {
  return SETTING_KEYS.filter((key) => key in entries).map((key) => {
    const format = (tags: readonly string[]): string => String(readSetting(tags, key) ?? '') || 'unset';
    return [key, format(encodeSettingAsTags(key, entries[key])), format(ssconf.clusterTags)];
  });
}

function compareCorosync(
  entries: ConfigFileValues,
  { corosyncConf }: FactsInForce,
): readonly ComparedSetting[] {
  const conf = parseConf(corosyncConf);
  const token = entries['corosync.token'];

  return [
    ['corosync.token', token && String(Number(token)), readConfValue(conf, 'totem.token') ?? '3000'],
    [
      'corosync.qdevice',
      entries['corosync.qdevice'],
      readConfValue(conf, 'quorum.device.net.host') ?? 'none',
    ],
  ];
}

function comparePacemaker(
  entries: ConfigFileValues,
  { cib, ssconf }: FactsInForce,
): readonly ComparedSetting[] {
  if (cib === undefined) return [];

  const master = listConfiguredAgents(cib).find(({ type }) => type === 'ganeti-master');
  const { non_candidate: nonCandidate = 'stopped' } = readNvpairs(master?.settings, 'instance_attributes');
  const watchdog = isObserveOnly(ssconf.clusterTags) ? undefined : entries['fencing.watchdog'];

  return [
    ['agents.non-candidate', entries['agents.non-candidate'], nonCandidate],
    ['fencing.watchdog', watchdog, String(readWatchdogSeconds(cib) !== undefined)],
  ];
}

function listDifferingReceivers({ targets, receivers }: FactsInForce): readonly string[] {
  const wanted = new Set(targets.map((target) => nameReceiverScript({ target, hash: hashText(target) })));
  const isSame = wanted.size === receivers.length && receivers.every((name) => wanted.has(name));
  return isSame ? [] : ['notifications.receivers differs from the installed receivers'];
}

/** Compares the devices of the online nodes. Setup leaves all others alone, and all of them in observe mode. */
function listDifferingDevices(
  entries: ConfigFileValues,
  { cib, ssconf, copies }: FactsInForce,
): readonly string[] {
  const { clusterTags, nodeList, offlineNodes } = ssconf;
  if (cib === undefined || isObserveOnly(clusterTags)) return [];

  const first = readManagedFenceDevices(cib, 'first', true);
  const present = [...first, ...readManagedFenceDevices(cib, 'second', true)];
  const presentById = new Map(present.map((device) => [toFenceDeviceId(device), device]));

  // The check of fencing reports a node that has no device at all.
  const wanted = nodeList
    .filter((name) => !offlineNodes.includes(name))
    .flatMap((name) => {
      const pacemakerName = first.find(({ node }) => resolveName(node, nodeList) === name)?.node;
      if (pacemakerName === undefined) return [];

      const node = { name, pacemakerName };
      return ([0, 1] as const).flatMap((index) =>
        buildFenceDevicesOfNode({ entries, copies }, index, node, nodeList),
      );
    });

  return wanted.flatMap((device) => {
    const id = toFenceDeviceId(device);
    const old = presentById.get(id);
    const option = Object.keys(device.options).find((name) => device.options[name] !== old?.options[name]);

    if (old?.agent !== device.agent) return [`${FENCE_DEVICES_KEY} has a device ${id} that Pacemaker lacks`];
    return option === undefined ? [] : [`${FENCE_DEVICES_KEY} gives ${id} another value for ${option}`];
  });
}
