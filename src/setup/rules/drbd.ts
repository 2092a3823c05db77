// Plans the setup steps that enable or disable the DRBD fence-peer handler of ganeti-ha.

import { FENCING_POLICY } from '../../drbd/rules/device.ts';
import { FENCE_PEER_HANDLER_PROPERTY } from '../../drbd/rules/properties.ts';
import { DRBD_HELPER_PATH } from '../../env/paths.ts';
import type { DrbdParameters } from '../../ganeti/guest-config.ts';
import { PROPERTY_SET_ID } from '../../pacemaker/cib.ts';
import type { SetupFacts, SetupStep } from './facts.ts';
import { listOnlineNodes, planCommandOnNodes } from './remote.ts';

export interface DrbdHandlerSetupFacts {
  /** Ganeti's DRBD parameters, or undefined if its configuration cannot be read. */
  readonly parameters: DrbdParameters | undefined;
  /** The path of the site's own usermode helper, which is restored when our handler is disabled. */
  readonly siteHelper: string;
  /** Whether Pacemaker runs and has the cluster property that enables the handler. */
  readonly hasProperty: boolean;
}

/** The disk option that makes DRBD call the fence-peer handler. */
export const FENCING_POLICY_OPTION = `--fencing=${FENCING_POLICY}`;

export const DRBD_PROGRAM = '/usr/lib/ganeti-ha/ganeti-ha ganeti-drbd';

const PROPERTY_ARGS = [
  '--type',
  'crm_config',
  '--set-name',
  PROPERTY_SET_ID,
  '--name',
  FENCE_PEER_HANDLER_PROPERTY,
];

/**
 * Whether an administrator has set DRBD's `--fencing` option for a fence-peer handler other than ours. Setup
 * then changes neither the option nor the handler.
 */
export function hasCustomDrbdFencingPolicy({ helper, diskOptions }: DrbdParameters): boolean {
  const isForeign = (options: string): boolean =>
    (helper === DRBD_HELPER_PATH ? removePolicy(options) : options).includes('--fencing');
  return diskOptions.some(({ options }) => isForeign(options));
}

/** Plans the steps that enable the fence-peer handler. */
export function planEnableFencePeerHandler(
  facts: SetupFacts,
  drbd: DrbdHandlerSetupFacts,
): readonly SetupStep[] {
  const { parameters, siteHelper, hasProperty } = drbd;
  if (parameters?.isEnabled !== true || hasCustomDrbdFencingPolicy(parameters)) return [];

  const text = 'enable the fence-peer handler of DRBD, which prevents failovers to an outdated copy';
  const steps: SetupStep[] = [];

  // Install our usermode helper before setting DRBD's `--fencing` option. With that option but no helper, a
  // DRBD device that loses its peer would suspend I/O forever.
  const isInstalled = hasProperty && parameters.helper === DRBD_HELPER_PATH;
  if (!isInstalled) {
    steps.push(
      { text, program: 'crm_attribute', args: [...PROPERTY_ARGS, '--update', siteHelper] },
      ...planCommandOnNodes(text, listOnlineNodes(facts), `${DRBD_PROGRAM} sync`),
      setHelper(text, DRBD_HELPER_PATH),
    );
  }

  for (const { group, options } of parameters.diskOptions) {
    if (!options.includes(FENCING_POLICY_OPTION)) {
      steps.push(setOptions(text, group, `${options} ${FENCING_POLICY_OPTION}`.trim()));
    }
  }

  return steps;
}

/**
 * Plans the steps that disable the fence-peer handler:
 * 1. Remove DRBD's `--fencing` option from Ganeti's disk parameters.
 * 2. Delete the cluster property that marks the handler as active.
 * 3. Disable the handler on the nodes.
 *
 * In this order, the cluster never relies on a handler that is gone.
 */
export function planDisableFencePeerHandler(
  facts: SetupFacts,
  drbd: DrbdHandlerSetupFacts,
): readonly SetupStep[] {
  const { parameters, siteHelper, hasProperty } = drbd;
  const isOurs = parameters?.helper === DRBD_HELPER_PATH;
  if (!isOurs && !hasProperty) return [];

  const text = 'disable the fence-peer handler of DRBD';
  const diskOptions = isOurs ? parameters.diskOptions : [];
  const steps = diskOptions
    .filter(({ options }) => options.includes(FENCING_POLICY_OPTION))
    .map(({ group, options }) => setOptions(text, group, removePolicy(options)));

  if (hasProperty) steps.push({ text, program: 'crm_attribute', args: [...PROPERTY_ARGS, '--delete'] });
  steps.push(...planCommandOnNodes(text, listOnlineNodes(facts), `${DRBD_PROGRAM} off`));
  if (isOurs) steps.push(setHelper(text, siteHelper));

  return steps;
}

function removePolicy(options: string): string {
  return options.replace(new RegExp(` ?${FENCING_POLICY_OPTION}`), '').trim();
}

function setHelper(text: string, path: string): SetupStep {
  return { text, program: 'gnt-cluster', args: ['modify', `--drbd-usermode-helper=${path}`] };
}

/**
 * Returns the step that sets `drbd:disk-custom` for a node group. Without `group`, it sets the cluster's
 * value.
 */
function setOptions(text: string, group: string | undefined, options: string): SetupStep {
  // Ganeti splits the option at each unescaped comma (lib/cli_opts.py, _SplitKeyVal).
  const escaped = options.replaceAll(/[\\,]/g, '\\$&');
  const option = `--disk-parameters=drbd:disk-custom=${escaped}`;

  return group === undefined
    ? { text, program: 'gnt-cluster', args: ['modify', option] }
    : { text, program: 'gnt-group', args: ['modify', option, group] };
}
