// Describes what all agents share: their modes, one action and one parameter.

import type { ParameterDescription } from '../src/ocf/metadata.ts';

/** Explains where the settings are, and what the monitor of one role checks in either mode. */
export function describeModes(role: 'master' | 'node', checks: { partial: string; full: string }): string[] {
  return [
    `The settings are Ganeti cluster tags, which gnt-ha setup writes from its configuration file. The key agents.${role}-mode (the tag ocf:ganeti-${role}:mode:full) selects what the monitor action checks.`,
    `In partial mode (the default), ${checks.partial}`,
    `In full mode, ${checks.full}`,
  ];
}

export const VALIDATE_ALL_TEXT =
  'The validate-all action checks the parameters; with OCF_CHECK_LEVEL=10 it also checks this machine.';

/** Every agent has this parameter, because the schema of OCF 1.1 requires at least one. */
export const DEBUG_PARAMETER: ParameterDescription = {
  name: 'debug',
  shortdesc: 'Log debug messages: true or false',
  longdesc: [
    'If true, this resource logs debug messages. HA_debug=1 enables them for all resources.',
    'Default: false.',
  ],
  type: 'string',
  default: 'false',
};
