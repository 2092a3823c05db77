// Keeps an unattended `gnt-ha setup` from switching on what an administrator has switched off.
//
// Ansible or Puppet may restore the configuration file at any time, for example in the middle of network
// work. The file alone is therefore no request to arm: that takes an option, or a confirmation at a terminal.

import { readSetting } from '../../cluster/rules/setting-tags.ts';
import { formatTruncatedList } from '../../env/format.ts';
import { listConfiguredAgents } from '../../pacemaker/cib.ts';
import type { XmlElement } from '../../pacemaker/xml.ts';
import { isObserveOnly } from '../../permissions/rules/observe-only.ts';
import { advise, formatWithRemedy } from '../../problems/remedy.ts';
import { isFencingEnabled } from '../cib.ts';
import { isWatchdogInUse } from './config-differences.ts';
import type { ConfigFileEdits, ConfigFileValues } from './config-values.ts';
import type { SetupFacts } from './facts.ts';
import { isNewOrReinstalledNode } from './fence-devices.ts';
import { isArmedModeWanted } from './mode.ts';
import { findMasterHostReport } from './remote.ts';

const ARM = advise('When no work is in progress, arm it', 'gnt-ha setup --mode armed');

/**
 * Returns the settings that an unattended setup applies, with a note for each one that stays off although
 * the file would switch it on.
 *
 * @param given The settings on the command line.
 */
export function keepSwitchedOff(
  wanted: ConfigFileValues,
  given: ConfigFileEdits,
  facts: SetupFacts,
): { readonly entries: ConfigFileValues; readonly notes: readonly string[] } {
  const entries = { ...wanted };
  const notes: string[] = [];
  const keepOff = (key: 'fencing.watchdog' | 'repairs.enabled'): void => {
    if (key in given) return;

    entries[key] = 'false';
    const remedy = advise('To switch it on', `gnt-ha setup --set ${key}=true`);
    notes.push(formatWithRemedy(`The setting ${key} stays false`, remedy));
  };

  const mayArm = given.mode === 'armed';
  if (wanted.mode === 'armed' && isObserveOnly(facts.tags) && !mayArm) {
    entries.mode = 'observe';
    notes.push(formatWithRemedy('The cluster stays in observe mode, although the file says armed', ARM));
  }

  const isSetUp = (findMasterHostReport(facts)?.resources ?? 0) > 0;
  const addsWatchdog = wanted['fencing.watchdog'] === 'true' && !isWatchdogInUse(facts);
  if (addsWatchdog && isSetUp && isArmedModeWanted(entries, facts) && !mayArm) keepOff('fencing.watchdog');

  const areRepairsOff = !readSetting(facts.tags, 'repairs.enabled');
  if (areRepairsOff && wanted['repairs.enabled'] !== 'false') keepOff('repairs.enabled');

  return { entries, notes };
}

/**
 * Returns a refusal if the settings would arm a cluster that was disarmed without observe mode, by
 * `gnt-ha setup --undo` or in Pacemaker. Call it only for a cluster on which setup has run before.
 */
export function findRearmingObstacle(
  entries: ConfigFileValues,
  present: XmlElement | undefined,
): string | undefined {
  if (listConfiguredAgents(present).length === 0) {
    return formatWithRemedy('The last setup was undone or interrupted, so the cluster is not armed', ARM);
  }

  const enablesFencing =
    entries.mode === 'armed' || entries.devices.length > 0 || entries['fencing.watchdog'] === 'true';
  return enablesFencing && !isFencingEnabled(present)
    ? formatWithRemedy('Fencing was switched off in Pacemaker, so the cluster is not armed', ARM)
    : undefined;
}

/**
 * Returns a refusal if setup would start Pacemaker where an administrator has stopped it for some work: on a
 * node in maintenance, or anywhere during Pacemaker's maintenance mode. A watchdog would start with it.
 */
export function findUnattendedStartObstacle(facts: SetupFacts): string | undefined {
  const isInMaintenanceMode = findMasterHostReport(facts)?.maintenanceMode === 'foreign';
  const stopped = facts.nodes
    .filter(({ isInMaintenance }) => isInMaintenance === true || isInMaintenanceMode)
    .filter(({ name, report }) => report?.isRunning === false && !isNewOrReinstalledNode(facts, name))
    .map(({ name }) => name);
  if (stopped.length === 0) return undefined;

  return formatWithRemedy(
    `Pacemaker was stopped for maintenance on ${formatTruncatedList(stopped)}, and setup would start it`,
    advise('When that work is done, run this without --yes', 'gnt-ha setup'),
  );
}
