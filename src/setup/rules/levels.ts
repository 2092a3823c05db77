// Decides the fencing levels: the first device of a node, then its second devices, then its watchdog.

import { isWaitDevice, readFencingSetup, waitDeviceId } from '../../fencing/devices.ts';
import { type FenceDevice, maySwitchNode } from '../../fencing/rules.ts';
import { WATCHDOG } from '../../fencing/watchdog.ts';
import { configuredResources, parseSeconds } from '../../pacemaker/cib.ts';
import { readClusterProperties } from '../../pacemaker/cluster-properties.ts';
import { MAX_ATTEMPTS } from '../../pacemaker/holds.ts';
import type { XmlElement } from '../../pacemaker/tools.ts';
import {
  type AddedOptions,
  deviceId,
  type Level,
  levelId,
  levelsConfiguration,
  readOwnDevices,
} from '../cib.ts';
import type { SetupFacts, SetupStep } from './facts.ts';
import { isCalled } from './remote.ts';
import { deletionStep, propertyStep } from './services.ts';
import { WAIT_PROPERTY } from './watchdog.ts';

/** Each kind keeps its index, so that another kind can be added later. */
const INDEX = { first: 1, second: 2, watchdog: 3 } as const;

/**
 * Pacemaker 2.1.5 gives a whole fencing 1.2 times the timeouts of its devices, and nothing for the watchdog
 * (fenced_remote.c, get_op_total_timeout). So the wait fits in also after a device that hangs.
 */
const WAITS_PER_TIMEOUT = 6;

/** Pacemaker's default for a device. */
const SECOND_TIMEOUT_SECONDS = 60;

interface LevelFacts {
  readonly facts: SetupFacts;
  /** The devices that this run adds or changes. */
  readonly devices: readonly FenceDevice[];
  /** Undefined if the cluster does not exist yet. */
  readonly present: XmlElement | undefined;
  /** Undefined without a watchdog. */
  readonly waitSeconds: number | undefined;
  /** The configuration file lists only one device. */
  readonly dropsSecond?: boolean;
}

export interface LevelPlan {
  /** The devices of this run, with the options that their levels need. */
  readonly devices: readonly FenceDevice[];
  /** Undefined if no node needs a level, and there is no watchdog. */
  readonly xml: string | undefined;
  /** They delete our levels and second devices that are not needed any more. */
  readonly removals: readonly SetupStep[];
  /** Nodes that would need our levels, but have those of a person. They stay as they are. */
  readonly foreign: readonly string[];
}

export function planLevels({ facts, devices, present, waitSeconds, dropsSecond }: LevelFacts): LevelPlan {
  const isNode = (name: string): boolean => facts.nodes.some((node) => isCalled(name, node));
  // Also while fencing is off. Otherwise the run that arms the cluster would take our devices for those of a person.
  const old = [...readOwnDevices(present, 'first', true), ...readOwnDevices(present, 'second', true)];
  const kept = old.filter(({ node, cord }) => isNode(node) && !(dropsSecond && cord));
  const all = [...kept.filter((device) => !isReplaced(device, devices)), ...devices];
  const nodes = [...new Set(all.map(({ node }) => node))];
  const { own = [], other = [] } = Object.groupBy(
    readFencingSetup(present).levels.map(({ target }) => target),
    ({ id, target: node = '', index }) => (id === levelId({ node, index: Number(index) }) ? 'own' : 'other'),
  );
  const hasWatchdog = waitSeconds !== undefined;
  const needed = nodes.flatMap((node) =>
    listLevels(node, all, hasWatchdog, hasOtherDevice(node, old, present)),
  );
  // A level for a pattern or an attribute may be for any node.
  const levels = needed.filter(({ node }) => !other.some(({ target = node }) => target === node));
  const oldLevels = own.filter(
    ({ id, target = '' }) =>
      !isNode(target) || (nodes.includes(target) && !needed.some((level) => levelId(level) === id)),
  );
  const oldDevices = old.filter(
    (device) => device.cord && !all.some((other) => deviceId(other) === deviceId(device)),
  );
  const leveled = all.filter(({ node }) => levels.some((level) => level.node === node && level.index > 1));
  const [added, properties] = planTimes(leveled, present, waitSeconds);
  return {
    devices: devices.map((device) => ({
      ...device,
      options: { ...device.options, ...added.find(({ id }) => id === deviceId(device))?.options },
    })),
    xml: levels.length > 0 || hasWatchdog ? levelsConfiguration(levels, added, properties) : undefined,
    removals: [
      ...(hasWatchdog ? planWaitRemoval(present, levels.map(levelId)) : []),
      ...oldLevels.map(({ id = '' }) => deletionStep(`delete the fencing level ${id}`, 'fencing-level', id)),
      ...oldDevices.map(deviceId).map((id) => deletionStep(`delete the fence device ${id}`, 'primitive', id)),
    ],
    foreign: [...new Set(needed.flatMap((level) => (levels.includes(level) ? [] : [level.node])))],
  };
}

function isReplaced({ node, cord }: FenceDevice, devices: readonly FenceDevice[]): boolean {
  return devices.some(
    (device) => device.node === node && (device.cord === undefined) === (cord === undefined),
  );
}

/** With a level, Pacemaker would no longer use a device that an administrator has made for this node. */
function hasOtherDevice(node: string, own: readonly FenceDevice[], present: XmlElement | undefined): boolean {
  const ids = own.map(deviceId);
  return readFencingSetup(present).devices.some(
    (device) => !ids.includes(device.id) && maySwitchNode(device, node),
  );
}

/**
 * Takes our waiting devices out of all levels, and only then deletes them: Pacemaker skips a level with a device that
 * does not exist. `rewritten`: ids of levels that have lost them already.
 */
export function planWaitRemoval(
  present: XmlElement | undefined,
  rewritten: readonly string[] = [],
): readonly SetupStep[] {
  const { levels } = readFencingSetup(present);
  const changes = levels.flatMap(({ target: { id = '', target: node = '' }, devices }): SetupStep | [] => {
    const kept = devices.filter((device) => !isWaitDevice(device));
    if (kept.length === devices.length || rewritten.includes(id)) return [];
    const isOnlyMethod =
      id === levelId({ node, index: INDEX.first }) &&
      levels.filter(({ target }) => target.target === node).length === 1;
    if (isOnlyMethod || kept.length === 0) {
      return deletionStep(`delete the fencing level ${id}`, 'fencing-level', id);
    }
    const args = ['--modify', '--xml-text', `<fencing-level id="${id}" devices="${kept.join()}"/>`];
    return { text: `remove the delay from the fencing level ${id}`, program: 'cibadmin', args };
  });
  const devices = configuredResources(present).filter(({ id }) => isWaitDevice(id));
  if (devices.length === 0) return changes;
  return [
    ...changes,
    ...devices.map(({ id }) => deletionStep(`delete the fence device ${id}`, 'primitive', id)),
    propertyStep(`reset ${MAX_ATTEMPTS.property}`, MAX_ATTEMPTS.property, '--delete'),
  ];
}

/**
 * All cords of a node are in one level: it is off only when none of them has power. Each level begins with a waiting
 * device, because Pacemaker tries the next level after a refusal. With a watchdog there is none: a node that has lost
 * the cluster resets itself, so a wait would only keep its instances down.
 */
function listLevels(
  node: string,
  all: readonly FenceDevice[],
  hasWatchdog: boolean,
  hasOther: boolean,
): readonly Level[] {
  const own = all.filter((device) => device.node === node);
  const levels = [
    { node, index: INDEX.first, devices: own.filter(({ cord }) => cord === undefined).map(deviceId) },
    { node, index: INDEX.second, devices: own.filter(({ cord }) => cord !== undefined).map(deviceId) },
    { node, index: INDEX.watchdog, devices: hasWatchdog ? [WATCHDOG] : [] },
  ].filter(({ devices }) => devices.length > 0);
  if (hasWatchdog) return levels;
  if (hasOther && own.length === 1) return [];
  return levels.map((level) => ({ ...level, devices: [waitDeviceId(level.index), ...level.devices] }));
}

/** Returns the options and the cluster properties that let Pacemaker reach the last level. Larger values stay. */
function planTimes(
  devices: readonly FenceDevice[],
  present: XmlElement | undefined,
  waitSeconds: number | undefined,
): readonly [readonly AddedOptions[], Readonly<Record<string, string>>] {
  const properties = readClusterProperties(present);
  const action = properties['stonith-action'] ?? 'off';
  const timeout = `pcmk_${action}_timeout`;
  const retries = `pcmk_${action}_retries`;
  const configured = readFencingSetup(present).devices;
  const timed = devices.map((device) => {
    const id = deviceId(device);
    const given = { ...configured.find((known) => known.id === id)?.options, ...device.options };
    const least = device.cord === undefined ? WAITS_PER_TIMEOUT * (waitSeconds ?? 0) : 0;
    const seconds = Math.max(least, parseSeconds(given[timeout]) ?? SECOND_TIMEOUT_SECONDS);
    // A BMC without power takes 20 s for each attempt. The next level is the second attempt.
    const once = device.cord === undefined ? { [retries]: given[retries] ?? '1' } : {};
    const options = { ...once, ...(waitSeconds === undefined ? {} : { [timeout]: `${seconds}s` }) };
    return { node: device.node, id, seconds, options };
  });
  if (waitSeconds === undefined) return [timed, { [MAX_ATTEMPTS.property]: String(MAX_ATTEMPTS.value) }];
  // After `stonith-timeout` Pacemaker does not begin to wait for a watchdog (fenced_remote.c, query_timer).
  const sums = [...Map.groupBy(timed, ({ node }) => node).values()].map((own) =>
    own.reduce((sum, { seconds }) => sum + seconds, 0),
  );
  const total = Math.max(2 * waitSeconds, ...sums, parseSeconds(properties['stonith-timeout']) ?? 0);
  return [timed, { [WAIT_PROPERTY]: `${waitSeconds}s`, 'stonith-timeout': `${total}s` }];
}
