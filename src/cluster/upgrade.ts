// Converts our cluster properties to the current format, once every node can read it.

import { type Attempt, DONE, failure, runUntilFailure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { formatTruncatedList } from '../env/format.ts';
import { getCurrentFormat } from '../env/formats.ts';
import { askGuestsHook } from '../ganeti/guests-hook.ts';
import type { NodedEndpoint } from '../ganeti/noded.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import {
  FORMAT_PROPERTY,
  hasCurrentFormat,
  migrateProperties,
  queryStoredProperties,
} from '../pacemaker/cib.ts';
import { deleteProperties, setProperties } from '../permissions/records.ts';

const TIMEOUT_MS = 5_000;

/** Whether a node confirms that its version of ganeti-ha knows the current format of our cluster properties. */
export async function isNodeUpgraded(noded: NodedEndpoint): Promise<boolean> {
  const answer = await askGuestsHook(noded, { kind: 'report-format' });
  return answer.kind === 'ok' && answer.value.format >= getCurrentFormat('properties');
}

/**
 * Stores the migrated properties, and then the new format. Fails unless all nodes are upgraded, including the
 * offline ones. Only a master candidate can ask them.
 */
export async function upgradeProperties(env: Env): Promise<Attempt> {
  const stored = await queryStoredProperties(env, TIMEOUT_MS);
  if (stored.kind === 'failed') return stored;
  if (hasCurrentFormat(stored.value)) return DONE;

  const ssconf = readSsconf(env.files);
  if (ssconf.kind !== 'ok') return failure(`${ssconf.file} is ${ssconf.kind}`);

  const nodes = [...ssconf.value.primaryIps];
  const answers = await Promise.all(nodes.map(([, address]) => isNodeUpgraded({ env, address })));
  const older = nodes.filter((_, index) => !answers[index]).map(([node]) => node);
  if (older.length > 0) {
    return failure(
      `the version of ganeti-ha on ${formatTruncatedList(older)} is older or unknown, and two versions must not run armed together. Boot each such node and upgrade it, or remove it from Ganeti`,
    );
  }

  const migrated = migrateProperties(stored.value);
  if (migrated.kind === 'failed') return migrated;

  const changed = Object.entries(migrated.value).filter(([name, value]) => stored.value[name] !== value);
  const obsolete = Object.keys(stored.value).filter((name) => !(name in migrated.value));
  return await runUntilFailure([
    () => setProperties(env, changed, TIMEOUT_MS),
    () => deleteProperties(env, obsolete, TIMEOUT_MS),
    () => setProperties(env, [[FORMAT_PROPERTY, String(getCurrentFormat('properties'))]], TIMEOUT_MS),
  ]);
}
