// Describes what all agents share: their modes, and one parameter.

import type { ParameterDescription } from '../src/ocf/metadata.ts';

/** Explains where the settings are, and what the monitor of one role checks in either mode. */
export function describeModes(role: 'master' | 'node', checks: { partial: string; full: string }): string[] {
  return [
    `The settings are Ganeti cluster tags, which gnt-ha setup writes from its configuration file. The key agents.${role}-mode (the tag ocf:ganeti-${role}:mode:full) selects how much monitor checks.`,
    `partial, the default: ${checks.partial}`,
    `full: ${checks.full} If an essential part does not work, monitor fails. Other problems are reported as degraded, with a reason.`,
    'validate-all checks the parameters; with OCF_CHECK_LEVEL=10 it also checks this machine.',
  ];
}

/** Every agent has this parameter, because the schema of OCF 1.1 requires at least one. */
export const DEBUG_PARAMETER: ParameterDescription = {
  name: 'debug',
  shortdesc: 'Log debug messages: true or false',
  longdesc: ['true: this resource logs debug messages, as all do with HA_debug=1.', 'Default: false.'],
  type: 'string',
  default: 'false',
};
