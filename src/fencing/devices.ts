// Reads the fence devices and the fencing levels from Pacemaker's configuration.

import {
  type ConfiguredResource,
  configuredAgents,
  configuredResources,
  isTrue,
  pairsOf,
  parseSeconds,
} from '../pacemaker/cib.ts';
import { readClusterProperties, readWatchdogSeconds } from '../pacemaker/cluster-properties.ts';
import { childOf, childrenOf, type XmlElement } from '../pacemaker/tools.ts';
import type { FenceDevice } from './rules.ts';

/** A fence device as it is configured. It may switch several nodes. */
export interface ConfiguredDevice extends Omit<FenceDevice, 'node'> {
  readonly id: string;
  /** How long Pacemaker waits for a fencing with it. */
  readonly timeoutSeconds: number;
}

/** Pacemaker tries the levels of a node in their order. All devices of a level must succeed. */
export interface FencingLevel {
  /** The attributes of the element `fencing-level`. */
  readonly target: Readonly<Record<string, string>>;
  readonly devices: readonly string[];
}

export interface FencingSetup {
  readonly devices: readonly ConfiguredDevice[];
  readonly levels: readonly FencingLevel[];
  /** sbd resets a lost node by its watchdog, and Pacemaker relies on that. */
  readonly hasWatchdog: boolean;
}

const DEFAULT_TIMEOUT_SECONDS = 60;

/** Our agent that stands before the real device of a level, and can hold a fencing back. It switches nothing. */
export const WAIT_AGENT = 'fence_ganeti_wait';

/** Each level needs a device of its own, because a member runs a device only once in a fencing. */
export function waitDeviceId(index: number): string {
  return `ganeti-wait-${index}`;
}

export function isWaitDevice(id: string): boolean {
  return /^ganeti-wait-\d+$/.test(id);
}

/** Without the devices of `WAIT_AGENT`. */
export function listFenceResources(configuration: XmlElement | undefined): readonly ConfiguredResource[] {
  return configuredResources(configuration).filter(
    ({ type, settings }) => settings.attributes.class === 'stonith' && type !== WAIT_AGENT,
  );
}

/** Returns the ids of the fence devices and of our agents whose failures Pacemaker never forgets. */
export function listNeverRetried(configuration: XmlElement | undefined): readonly string[] {
  const defaults = childOf(configuration, 'rsc_defaults');
  const isRetried = ({ settings, containers }: ConfiguredResource): boolean => {
    const [timeout = '0'] = [settings, ...containers.toReversed(), defaults].flatMap(
      (element) => pairsOf(element, 'meta_attributes')['failure-timeout'] ?? [],
    );
    return parseSeconds(timeout) !== 0;
  };
  const resources = [...configuredAgents(configuration), ...listFenceResources(configuration)];
  return resources.filter((resource) => !isRetried(resource)).map(({ id }) => id);
}

export function readFencingSetup(configuration: XmlElement | undefined): FencingSetup {
  const properties = readClusterProperties(configuration);
  const action = properties['stonith-action'] ?? 'reboot';
  const toDevice = ({ id, type: agent, settings }: ConfiguredResource): ConfiguredDevice => {
    const options = pairsOf(settings, 'instance_attributes');
    const timeout = options[`pcmk_${action}_timeout`] ?? properties['stonith-timeout'];
    const timeoutSeconds = parseSeconds(timeout) ?? DEFAULT_TIMEOUT_SECONDS;
    return { id, agent, options, timeoutSeconds };
  };
  const levels = childrenOf(childOf(configuration, 'fencing-topology'), 'fencing-level')
    .map(({ attributes }) => ({ target: attributes, devices: splitList(attributes.devices) }))
    .toSorted((left, right) => Number(left.target.index) - Number(right.target.index));
  return {
    devices: listFenceResources(configuration).map(toDevice),
    levels,
    hasWatchdog: isTrue(properties['have-watchdog']) && readWatchdogSeconds(configuration) !== undefined,
  };
}

function splitList(text = ''): readonly string[] {
  return text.split(/[\s;,]+/).filter((word) => word !== '');
}

/** Whether each way to fence this node begins with a waiting device. `node`: Pacemaker's name. */
export function canHoldFencing({ levels, hasWatchdog }: FencingSetup, node: string): boolean {
  const own = levels.filter(({ target }) => target.target === node);
  return !hasWatchdog && own.length > 0 && own.every(({ devices: [first = ''] }) => isWaitDevice(first));
}
