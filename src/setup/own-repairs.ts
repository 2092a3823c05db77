// Finds out whether the administrator has arranged repairs in another way than by a policy for the cluster.

import { filterTagsOfSetting } from '../cluster/rules/setting-tags.ts';
import type { Env } from '../env/env.ts';
import { runTool } from '../env/tools.ts';

const TIMEOUT_MS = 60_000;

const CRON_FOLDERS = ['/etc/cron.d', '/etc/cron.hourly', '/etc/cron.daily', '/var/spool/cron/crontabs'];

/** Whether a node group or an instance has a repair policy, or cron runs harep on this node. */
export async function observeOwnRepairs(env: Env): Promise<boolean> {
  const { files } = env;
  const cronFiles = CRON_FOLDERS.flatMap((folder) => files.list(folder).map((name) => `${folder}/${name}`));
  const runsHarep = (path: string): boolean => /^[^#\n]*\bharep\b/m.test(files.read(path).value ?? '');
  if (['/etc/crontab', ...cronFiles].some(runsHarep)) return true;

  // If luxid does not answer, setup later refuses to run, because it cannot add the tag of the policy.
  const lists = await Promise.all(
    ['gnt-group', 'gnt-instance'].map((program) =>
      runTool(env, [program, 'list', '--no-headers', '-o', 'tags'], TIMEOUT_MS),
    ),
  );
  const tags = lists.flatMap(({ value = '' }) => value.split(/[\s,]+/));
  return filterTagsOfSetting(tags, 'repairs.policy').length > 0;
}
