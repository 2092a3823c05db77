// Compares this node's configuration file with what is in force, for `gnt-ha check`.

import type { Env } from '../env/env.ts';
import { SETUP_YAML_FILE } from '../env/paths.ts';
import { readTypedFile } from '../env/typed-file.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { readCibConfigurationFromDisk } from '../pacemaker/cib.ts';
import { COROSYNC_CONF_FILE } from '../pacemaker/corosync-conf.ts';
import { listOwnCopies, listOwnReceiverScripts } from './observe.ts';
import { listSettingsNotInForce } from './rules/not-in-force.ts';
import { listNotificationTargets, toCopy } from './settings.ts';

/** Describes each value in the configuration file that is not in force. It never quotes a secret. */
export async function compareConfigFileWithCluster(env: Env): Promise<readonly string[]> {
  const file = readTypedFile(env.files, SETUP_YAML_FILE);
  const ssconf = readSsconf(env.files).value;
  if (file.kind === 'unreadable') return [file.message];
  if (file.kind !== 'ok' || ssconf === undefined) return [];

  const { parseConfigFile } = await import('./config-file.ts');
  const { entries, mistakes } = parseConfigFile(file.value);
  if (mistakes[0] !== undefined) return [`this version does not accept ${mistakes[0].key ?? 'the file'}`];

  const copies = new Map(
    listOwnCopies(env).map((path) => [path, toCopy(path, env.files.read(path).value ?? '')]),
  );
  return listSettingsNotInForce(entries, {
    ssconf,
    copies,
    cib: await readCibConfigurationFromDisk(env),
    corosyncConf: env.files.read(COROSYNC_CONF_FILE).value ?? '',
    targets: listNotificationTargets({ entries, copies }),
    receivers: listOwnReceiverScripts(env),
  });
}
