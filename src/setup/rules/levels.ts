// Decides the fencing levels: the first device of a node, then its second devices, then its watchdog.

import { formatWaitDeviceId, isWaitDevice, readFencingSetup } from '../../fencing/devices.ts';
import { type FenceDevice, mayDeviceFenceNode } from '../../fencing/rules.ts';
import { WATCHDOG_DEVICE_ID } from '../../fencing/watchdog.ts';
import { listConfiguredResources, parseSeconds } from '../../pacemaker/cib.ts';
import { readClusterProperties } from '../../pacemaker/cluster-properties.ts';
import { MAX_ATTEMPTS_SETTING } from '../../pacemaker/holds.ts';
import type { XmlElement } from '../../pacemaker/xml.ts';
import {
  buildFencingLevelsXml,
  type ExtraDeviceOptions,
  type PlannedFencingLevel,
  readManagedFenceDevices,
  toFenceDeviceId,
  toFencingLevelId,
} from '../cib.ts';
import type { SetupFacts, SetupStep } from './facts.ts';
import { isNameOfNode } from './remote.ts';
import { planCibDeletion, planPropertyChange } from './services.ts';
import { WATCHDOG_TIMEOUT_PROPERTY } from './watchdog.ts';

/** The level index of each fencing method. The indexes are fixed, so that a method can be added later. */
const INDEX = { first: 1, second: 2, watchdog: 3 } as const;

/**
 * The minimum timeout of a node's first device, as a multiple of the wait for the watchdog.
 *
 * Pacemaker 2.1.5 allows a fencing operation 1.2 times the timeouts of its devices, and nothing for the
 * watchdog (fenced_remote.c, get_op_total_timeout). With this factor, the wait still fits in after a device
 * that hangs.
 */
const WAITS_PER_TIMEOUT = 6;

/** Pacemaker's default timeout for a fence device. */
const DEFAULT_TIMEOUT_SECONDS = 60;

interface LevelFacts {
  readonly facts: SetupFacts;
  /** The devices that this run adds or changes. */
  readonly devices: readonly FenceDevice[];
  /** Pacemaker's current configuration, or undefined if the cluster does not exist yet. */
  readonly present: XmlElement | undefined;
  /** How long Pacemaker waits for a watchdog reset, or undefined without a watchdog. */
  readonly waitSeconds: number | undefined;
  /** Whether to remove the second devices, because the configuration file lists only one device. */
  readonly dropsSecond?: boolean;
}

export interface FencingLevelPlan {
  /** The devices of this run, with the options that their levels need. */
  readonly devices: readonly FenceDevice[];
  /** The XML of the levels, or undefined if no node needs a level and there is no watchdog. */
  readonly xml: string | undefined;
  /** The steps that delete our levels and second devices that are no longer needed. */
  readonly removals: readonly SetupStep[];
  /** The nodes that need our levels but have an administrator's own, which setup leaves alone. */
  readonly foreign: readonly string[];
}

/** Plans the fencing levels of all nodes, and the removal of obsolete levels and devices. */
export function planFencingLevels({
  facts,
  devices,
  present,
  waitSeconds,
  dropsSecond,
}: LevelFacts): FencingLevelPlan {
  // Read our devices even while fencing is off, or the run that arms the cluster would consider them foreign.
  const old = [
    ...readManagedFenceDevices(present, 'first', true),
    ...readManagedFenceDevices(present, 'second', true),
  ];
  const kept = old.filter(({ node, cord }) => isGanetiNode(facts, node) && !(dropsSecond && cord));
  const all = [...kept.filter((device) => !isReplaced(device, devices)), ...devices];

  const hasWatchdog = waitSeconds !== undefined;
  const nodes = [...new Set(all.map(({ node }) => node))];
  const needed = nodes.flatMap((node) =>
    listLevels(node, all, hasWatchdog, hasOtherDevice(node, old, present)),
  );

  // A level without `target` selects by pattern or attribute, so it may apply to any node.
  const configured = readFencingSetup(present).levels.map(({ target }) => target);
  const hasForeignLevel = (node: string): boolean =>
    configured.some((level) => !isOwnLevel(level) && (level.target ?? node) === node);
  const levels = needed.filter(({ node }) => !hasForeignLevel(node));
  const foreign = [...new Set(needed.map(({ node }) => node))].filter(hasForeignLevel);

  const oldLevels = configured.filter(isOwnLevel).filter(({ id, target = '' }) => {
    const isNeeded = needed.some((level) => toFencingLevelId(level) === id);
    return !isGanetiNode(facts, target) || (nodes.includes(target) && !isNeeded);
  });
  const keptIds = all.map(toFenceDeviceId);
  const oldDevices = old.filter((device) => device.cord && !keptIds.includes(toFenceDeviceId(device)));

  const withFallback = all.filter(({ node }) =>
    levels.some((level) => level.node === node && level.index > 1),
  );
  const { added, properties } = planTimeouts(withFallback, present, waitSeconds);

  return {
    devices: devices.map((device) => addOptions(device, added)),
    xml: levels.length > 0 || hasWatchdog ? buildFencingLevelsXml(levels, added, properties) : undefined,
    removals: [
      ...(hasWatchdog ? planWaitDeviceRemoval(present, levels.map(toFencingLevelId)) : []),
      ...oldLevels.map(({ id = '' }) => planLevelDeletion(id)),
      ...oldDevices.map(toFenceDeviceId).map(planDeviceDeletion),
    ],
    foreign,
  };
}

function isGanetiNode({ nodes }: SetupFacts, name: string): boolean {
  return nodes.some((node) => isNameOfNode(name, node));
}

/** Whether setup has created the fencing level with these attributes. */
function isOwnLevel({ id, target = '', index }: XmlElement['attributes']): boolean {
  return id === toFencingLevelId({ node: target, index: Number(index) });
}

function addOptions(device: FenceDevice, added: readonly ExtraDeviceOptions[]): FenceDevice {
  const extra = added.find(({ id }) => id === toFenceDeviceId(device));
  return { ...device, options: { ...device.options, ...extra?.options } };
}

function planLevelDeletion(id: string): SetupStep {
  return planCibDeletion(`delete the fencing level ${id}`, 'fencing-level', id);
}

function planDeviceDeletion(id: string): SetupStep {
  return planCibDeletion(`delete the fence device ${id}`, 'primitive', id);
}

/** Whether `devices` has a device for the same node and the same level. */
function isReplaced({ node, cord }: FenceDevice, devices: readonly FenceDevice[]): boolean {
  return devices.some(
    (device) => device.node === node && (device.cord === undefined) === (cord === undefined),
  );
}

/**
 * Whether an administrator's own device may fence the node. Our levels would keep Pacemaker from using it.
 */
function hasOtherDevice(node: string, own: readonly FenceDevice[], present: XmlElement | undefined): boolean {
  const ids = own.map(toFenceDeviceId);
  return readFencingSetup(present).devices.some(
    (device) => !ids.includes(device.id) && mayDeviceFenceNode(device, node),
  );
}

/**
 * Plans the removal of our wait devices. They are taken out of all levels before they are deleted, because
 * Pacemaker skips a level with a device that does not exist.
 *
 * @param rewritten The ids of the levels that this run already rewrites without a wait device.
 */
export function planWaitDeviceRemoval(
  present: XmlElement | undefined,
  rewritten: readonly string[] = [],
): readonly SetupStep[] {
  const { levels } = readFencingSetup(present);
  const steps: SetupStep[] = [];

  for (const level of levels) {
    const { id = '', target: node = '' } = level.target;
    const kept = level.devices.filter((device) => !isWaitDevice(device));
    if (kept.length === level.devices.length || rewritten.includes(id)) continue;

    const isOnlyMethod =
      id === toFencingLevelId({ node, index: INDEX.first }) &&
      levels.filter(({ target }) => target.target === node).length === 1;
    if (isOnlyMethod || kept.length === 0) {
      steps.push(planLevelDeletion(id));
    } else {
      const args = ['--modify', '--xml-text', `<fencing-level id="${id}" devices="${kept.join()}"/>`];
      steps.push({ text: `remove the delay from the fencing level ${id}`, program: 'cibadmin', args });
    }
  }

  const waitDevices = listConfiguredResources(present).filter(({ id }) => isWaitDevice(id));
  if (waitDevices.length === 0) return steps;

  return [
    ...steps,
    ...waitDevices.map(({ id }) => planDeviceDeletion(id)),
    planPropertyChange(`reset ${MAX_ATTEMPTS_SETTING.property}`, MAX_ATTEMPTS_SETTING.property, '--delete'),
  ];
}

/**
 * Lists the fencing levels that a node needs. All its power cords share one level, because the node is off
 * only when none of them has power.
 */
function listLevels(
  node: string,
  all: readonly FenceDevice[],
  hasWatchdog: boolean,
  hasOther: boolean,
): readonly PlannedFencingLevel[] {
  const own = all.filter((device) => device.node === node);
  const levels = [
    { node, index: INDEX.first, devices: own.filter(({ cord }) => cord === undefined).map(toFenceDeviceId) },
    { node, index: INDEX.second, devices: own.filter(({ cord }) => cord !== undefined).map(toFenceDeviceId) },
    { node, index: INDEX.watchdog, devices: hasWatchdog ? [WATCHDOG_DEVICE_ID] : [] },
  ].filter(({ devices }) => devices.length > 0);

  // With a watchdog, a node that has lost the cluster resets itself. A delay would only keep its instances
  // down.
  if (hasWatchdog) return levels;
  if (hasOther && own.length === 1) return [];

  // Every level begins with a wait device, because Pacemaker tries the next level after a refusal.
  return levels.map((level) => ({ ...level, devices: [formatWaitDeviceId(level.index), ...level.devices] }));
}

interface TimeoutPlan {
  readonly added: readonly ExtraDeviceOptions[];
  readonly properties: Readonly<Record<string, string>>;
}

/**
 * Plans the device options and cluster properties that let Pacemaker reach the last level. Lowers no timeout.
 */
function planTimeouts(
  devices: readonly FenceDevice[],
  present: XmlElement | undefined,
  waitSeconds: number | undefined,
): TimeoutPlan {
  const properties = readClusterProperties(present);
  const action = properties['stonith-action'] ?? 'off';
  const timeout = `pcmk_${action}_timeout`;
  const retries = `pcmk_${action}_retries`;
  const configured = readFencingSetup(present).devices;

  const added = devices.map((device) => {
    const id = toFenceDeviceId(device);
    const given = { ...configured.find((known) => known.id === id)?.options, ...device.options };
    const isFirst = device.cord === undefined;
    const minSeconds = isFirst ? WAITS_PER_TIMEOUT * (waitSeconds ?? 0) : 0;
    const seconds = Math.max(minSeconds, parseSeconds(given[timeout]) ?? DEFAULT_TIMEOUT_SECONDS);

    // Each attempt on a BMC without power takes 20 s, so the next level serves as the retry.
    const options: Record<string, string> = {};
    if (isFirst) options[retries] = given[retries] ?? '1';
    if (waitSeconds !== undefined) options[timeout] = `${seconds}s`;

    return { node: device.node, id, seconds, options };
  });

  if (waitSeconds === undefined) {
    return { added, properties: { [MAX_ATTEMPTS_SETTING.property]: String(MAX_ATTEMPTS_SETTING.value) } };
  }

  // Once `stonith-timeout` has passed, Pacemaker no longer starts a watchdog wait (fenced_remote.c,
  // query_timer).
  const devicesByNode = [...Map.groupBy(added, ({ node }) => node).values()];
  const sums = devicesByNode.map((group) => group.reduce((sum, { seconds }) => sum + seconds, 0));
  const total = Math.max(2 * waitSeconds, ...sums, parseSeconds(properties['stonith-timeout']) ?? 0);
  return {
    added,
    properties: { [WATCHDOG_TIMEOUT_PROPERTY]: `${waitSeconds}s`, 'stonith-timeout': `${total}s` },
  };
}
