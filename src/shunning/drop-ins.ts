// The systemd drop-ins that keep a node out of the cluster if it cannot block shunned nodes at boot. They
// exist only while they are needed, so a cluster without shunning leaves the units of other packages alone.

import { type Attempt, DONE } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { runTool } from '../env/tools.ts';

/** packaging/deb/postrm removes these files, too. */
export const SHUNNING_DROP_IN_FILES = ['corosync', 'ganeti', 'ganeti-noded', 'pacemaker_remote'].map(
  (unit) => `/etc/systemd/system/${unit}.service.d/ganeti-ha-shunning.conf`,
);

const DROP_IN = `# Written by ganeti-shun, which removes this file when no node is shunned.
# A node that cannot keep shunned nodes out stays out of the cluster: see "journalctl -u ganeti-shun".
# Requires= would also stop this unit with each stop or restart of nftables.service.
[Unit]
After=ganeti-shun.service

[Service]
ExecStartPre=/bin/sh -c 'if systemctl --quiet is-failed ganeti-shun.service; then echo "Not started, because ganeti-shun.service has failed."; exit 1; fi'
`;

const RELOAD_TIMEOUT_MS = 4_000;

/** Writes or removes the drop-ins. No running service is affected. */
export async function setShunningDropIns(env: Env, isNeeded: boolean): Promise<Attempt> {
  const { files } = env;
  const wanted = isNeeded ? DROP_IN : undefined;
  const outdated = SHUNNING_DROP_IN_FILES.filter((path) => files.read(path).value !== wanted);
  if (outdated.length === 0) return DONE;

  const results = outdated.map((path) => (isNeeded ? files.write(path, DROP_IN, 0o644) : files.remove(path)));

  // A failed reload is harmless: the drop-ins matter at the next boot, when systemd reads them anyway.
  await runTool(env, ['systemctl', 'daemon-reload'], RELOAD_TIMEOUT_MS);
  return results.find(({ kind }) => kind === 'failed') ?? DONE;
}
