// Plans how setup gives DRBD its fence-peer handler in an armed cluster, and how it takes the handler away again.

import { FENCING_POLICY } from '../../drbd/rules/device.ts';
import { HANDLER_PROPERTY } from '../../drbd/rules/records.ts';
import { DRBD_HELPER } from '../../env/paths.ts';
import type { DrbdParameters } from '../../ganeti/guest-config.ts';
import { PROPERTY_SET_ID } from '../../pacemaker/cib.ts';
import type { SetupFacts, SetupStep } from './facts.ts';
import { listOnlineNodes, runOn } from './remote.ts';

export interface DrbdFacts {
  /** Undefined if Ganeti's configuration cannot be read. */
  readonly parameters: DrbdParameters | undefined;
  /** The usermode helper of the site, wherever it is found now. */
  readonly siteHelper: string;
  /** Pacemaker runs, and has the cluster property that enables the handler. */
  readonly hasProperty: boolean;
}

export const POLICY_OPTION = `--fencing=${FENCING_POLICY}`;

const PROGRAM = '/usr/lib/ganeti-ha/ganeti-ha ganeti-drbd';

const PROPERTY_ARGS = ['--type', 'crm_config', '--set-name', PROPERTY_SET_ID, '--name', HANDLER_PROPERTY];

/** Whether the site has chosen a fencing policy for a handler of its own. Setup leaves both alone. */
export function hasOwnFencing({ helper, diskOptions }: DrbdParameters): boolean {
  const isForeign = (options: string): boolean =>
    (helper === DRBD_HELPER ? removePolicy(options) : options).includes('--fencing');
  return diskOptions.some(({ options }) => isForeign(options));
}

/** The nodes get the helper before Ganeti gives a device the policy. With another helper, I/O would stay suspended. */
export function planHandlerOn(facts: SetupFacts, drbd: DrbdFacts): readonly SetupStep[] {
  const { parameters, siteHelper, hasProperty } = drbd;
  if (parameters?.isEnabled !== true || hasOwnFencing(parameters)) return [];
  const text = 'enable the fence-peer handler of DRBD, which prevents failovers to an outdated copy';
  const lacking = parameters.diskOptions.filter(({ options }) => !options.includes(POLICY_OPTION));
  const isNew = !hasProperty || parameters.helper !== DRBD_HELPER;
  const enable = { text, program: 'crm_attribute', args: [...PROPERTY_ARGS, '--update', siteHelper] };
  return [
    ...(isNew
      ? [enable, ...runOn(text, listOnlineNodes(facts), `${PROGRAM} sync`), setHelper(text, DRBD_HELPER)]
      : []),
    ...lacking.map(({ group, options }) => setOptions(text, group, `${options} ${POLICY_OPTION}`.trim())),
  ];
}

/** The reverse order: no new device gets the policy, nobody relies on the handler, and then the nodes remove it. */
export function planHandlerOff(facts: SetupFacts, drbd: DrbdFacts): readonly SetupStep[] {
  const { parameters, siteHelper, hasProperty } = drbd;
  const isOurs = parameters?.helper === DRBD_HELPER;
  if (!isOurs && !hasProperty) return [];
  const text = 'disable the fence-peer handler of DRBD';
  const having = isOurs
    ? parameters.diskOptions.filter(({ options }) => options.includes(POLICY_OPTION))
    : [];
  return [
    ...having.map(({ group, options }) => setOptions(text, group, removePolicy(options))),
    ...(hasProperty ? [{ text, program: 'crm_attribute', args: [...PROPERTY_ARGS, '--delete'] }] : []),
    ...runOn(text, listOnlineNodes(facts), `${PROGRAM} off`),
    ...(isOurs ? [setHelper(text, siteHelper)] : []),
  ];
}

function removePolicy(options: string): string {
  return options.replace(new RegExp(` ?${POLICY_OPTION}`), '').trim();
}

function setHelper(text: string, path: string): SetupStep {
  return { text, program: 'gnt-cluster', args: ['modify', `--drbd-usermode-helper=${path}`] };
}

/** Ganeti splits the option at each comma without a backslash (lib/cli_opts.py, _SplitKeyVal). */
function setOptions(text: string, group: string | undefined, options: string): SetupStep {
  const option = `--disk-parameters=drbd:disk-custom=${options.replaceAll(/[\\,]/g, '\\$&')}`;
  return group === undefined
    ? { text, program: 'gnt-cluster', args: ['modify', option] }
    : { text, program: 'gnt-group', args: ['modify', option, group] };
}
