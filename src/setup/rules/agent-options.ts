// Turns the options that an administrator has typed into those that a fence agent needs.

import { APC_SSH_OPTIONS } from '../../fencing/rules.ts';
import type { ConfigStringMap } from './config-values.ts';

/** Matches the agents that log in by telnet, and so send the password unencrypted, unless `ssh` is set. */
const WITH_TELNET = /^fence_(?:apc|bladecenter|drac5|hds_cb|hpblade|ilo_mp|raritan_px3|rsa|rsb|wti)$/;

/** Matches the agents that use IPMI 1.5, which has no encryption, unless `lanplus` is set. */
const WITH_OLD_IPMI = /^fence_(?:ipmilan|idrac|imm)$/;

/**
 * Matches the options that are switched on by any value, even by 0, because the agents' library only tests
 * whether they are there (fence-agents 4.12, fencing.py).
 */
const SWITCHES = /^(?:ssh|secure|ssl|ssl_secure|ssl_insecure|notls|inet[46]_only)$/;

const OFF = /^(?:0|no|off|false)$/i;

/** Adds the safe defaults of an agent, and leaves out the switches that are to be off. */
export function completeAgentOptions(agent: string, typed: ConfigStringMap): ConfigStringMap {
  const defaults: Record<string, string> = {};
  if (WITH_OLD_IPMI.test(agent)) defaults.lanplus = '1';
  if (usesSshByDefault(agent, typed)) defaults.ssh = '1';
  if (agent === 'fence_apc') defaults.ssh_options = APC_SSH_OPTIONS;

  const pairs = Object.entries({ ...defaults, ...typed });
  return Object.fromEntries(pairs.filter(([name, value]) => !(SWITCHES.test(name) && OFF.test(value))));
}

/** Whether setup makes the agent use ssh instead of telnet. `secure` is the old name of the option `ssh`. */
export function usesSshByDefault(agent: string, typed: ConfigStringMap): boolean {
  return WITH_TELNET.test(agent) && !('ssh' in typed || 'secure' in typed);
}
