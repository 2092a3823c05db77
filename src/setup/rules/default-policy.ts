// Decides when setup chooses the repair policy. Fencing without a policy would cut the power of a node and
// leave its instances down, so the first arming allows failovers unless the administrator has chosen otherwise.

import { readSetting } from '../../cluster/rules/setting-tags.ts';
import { isObserveOnly } from '../../permissions/rules/observe-only.ts';
import { advise, formatWithRemedy } from '../../problems/remedy.ts';
import type { SetupRecord } from '../../state/setup-record.ts';
import { NO_REPAIR_POLICY } from './config-schema.ts';
import type { ConfigFileEdits, ConfigFileValues } from './config-values.ts';
import type { SetupFacts } from './facts.ts';
import { isArmedModeWanted } from './mode.ts';
import { findMasterHostReport } from './remote.ts';

const KEY = 'repairs.policy';

const DEFAULT_POLICY = 'failover';

interface PolicyFacts {
  readonly facts: SetupFacts;
  /** The settings of this run, including those from the command line. */
  readonly entries: ConfigFileValues;
  /** The settings on the command line. */
  readonly given: ConfigFileEdits;
  readonly previous: SetupRecord | undefined;
  /** Whether nobody confirms the plan. */
  readonly isUnattended: boolean;
  /** Whether a node group or an instance has a policy of its own, or cron runs harep. */
  readonly hasOwnRepairs: boolean;
}

interface PolicyDecision {
  /** The policy that applies although the configuration file has none. */
  readonly values: Pick<ConfigFileValues, typeof KEY>;
  /** The same policy, if it is to be written into the configuration file. */
  readonly edits: ConfigFileEdits;
  readonly notes: readonly string[];
  readonly remembered: Pick<SetupRecord, 'wasArmed' | 'hasDefaultPolicy'>;
}

/** Whether this run arms a cluster that has never been armed. */
export function isFirstArming(input: Pick<PolicyFacts, 'facts' | 'entries' | 'previous'>): boolean {
  return isArmedModeWanted(input.entries, input.facts) && !wasEverArmed(input);
}

function wasEverArmed({
  facts,
  entries,
  previous,
}: Pick<PolicyFacts, 'facts' | 'entries' | 'previous'>): boolean {
  if (previous?.wasArmed !== undefined) return previous.wasArmed;

  const report = findMasterHostReport(facts);
  if (previous === undefined) return report?.hasAgents === true && !isObserveOnly(facts.tags);

  // Version 0.2.0 did not record the arming. Observe mode leaves the fence devices and sbd's settings in place.
  const hadWatchdog = entries['fencing.watchdog'] === 'true' && report?.sbd.hasNodeName === true;
  return !isObserveOnly(previous.tags) || report?.hasOwnFenceDevices === true || hadWatchdog;
}

export function decideDefaultPolicy(input: PolicyFacts): PolicyDecision {
  const { facts, entries, given, previous, isUnattended } = input;
  const wasArmed = wasEverArmed(input) || isArmedModeWanted(entries, facts);
  const isStillDefault = previous?.hasDefaultPolicy === true && !(KEY in given);
  const remember = (hasDefaultPolicy: boolean): PolicyDecision['remembered'] => ({
    wasArmed,
    hasDefaultPolicy,
  });

  if (KEY in entries || KEY in given) {
    const remembered = remember(isStillDefault && entries[KEY] === DEFAULT_POLICY);
    return { values: {}, edits: {}, notes: [], remembered };
  }

  // Ansible or Puppet replaces the file with its own copy, which lacks the line that setup has added.
  if (isStillDefault && isUnattended) {
    return { values: { [KEY]: DEFAULT_POLICY }, edits: {}, notes: [STAYS], remembered: remember(true) };
  }

  const policy = isFirstArming(input) ? chooseFirstPolicy(input) : undefined;
  const values = policy === undefined ? {} : { [KEY]: policy };
  const isDefault = policy !== undefined && readSetting(facts.tags, KEY) === undefined;
  return { values, edits: values, notes: [], remembered: remember(isDefault) };
}

function chooseFirstPolicy({ facts, entries, previous, hasOwnRepairs }: PolicyFacts): string | undefined {
  // The file had a policy at the last setup, and the administrator has removed it.
  if (readSetting(previous?.tags ?? [], KEY) !== undefined) return undefined;

  const tagged = readSetting(facts.tags, KEY);
  if (tagged !== undefined) return tagged;

  const areRepairsOff = entries['repairs.enabled'] === 'false' || !readSetting(facts.tags, 'repairs.enabled');
  const usesHarep = entries.accept?.includes('harep') === true;
  return areRepairsOff || usesHarep || hasOwnRepairs ? undefined : DEFAULT_POLICY;
}

const REMOVE = `gnt-ha setup --autorepair ${NO_REPAIR_POLICY}`;

const STAYS = formatWithRemedy(
  `The setting ${KEY} stays ${DEFAULT_POLICY}, although the file no longer has it. Add it to your copy of the file`,
  advise('To have no policy', REMOVE),
);

/** The line of the plan that announces the default policy. */
export const DEFAULT_POLICY_OUTLINE = `write "${KEY}: ${DEFAULT_POLICY}", so that the instances of a fenced node start on other nodes (to have no policy, add: --autorepair ${NO_REPAIR_POLICY})`;
