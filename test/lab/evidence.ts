// Saves logs and states of a lab after a failure.

import { cpSync, existsSync, lstatSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from './cluster.ts';

const LOG_PATHS = [
  'var/log/pacemaker/pacemaker.log',
  'var/log/corosync/corosync.log',
  'var/log/ganeti',
  'var/log/ganeti-ha',
  'var/log/journal',
  'var/lib/ganeti-ha',
];

/** The commands to run on each host, by the name of the file that receives their output. */
const STATE_COMMANDS: Readonly<Record<string, string>> = {
  'crm_mon.txt': 'crm_mon -1 -r -n -f -A -L',
  'journal.txt': 'systemctl --failed; journalctl --output=short-precise',
  'drbd.txt': 'cat /proc/drbd && lvs && lab-storage dmesg',
  'fencing.txt': "stonith_admin --history '*' --verbose",
  'cib.xml': 'cibadmin -Ql',
  'ganeti.txt': 'head -v /var/lib/ganeti/ssconf_*; gnt-node list -o name,role; gnt-job list',
  'processes.txt': 'ps -eo pid,ppid,user,lstart,args; ip addr; nft list ruleset',
};

/** Saves logs, event logs and states of every host, also of hosts that are off. Returns the folder. */
export async function collectEvidence(lab: Lab, label: string): Promise<string> {
  const timestamp = new Date().toISOString().replace(/[:.]/g, '-');
  const slug = label.replace(/[^a-z0-9]+/gi, '-').slice(0, 50);
  const folder = join(lab.paths.evidence, `${timestamp}-${slug}`);
  mkdirSync(folder, { recursive: true });

  // The upper directory of each overlay has all files that the host wrote. It can be read while the host is
  // off.
  for (const host of lab.hosts) {
    const disk = join(lab.paths.disks, host, 'upper');
    for (const path of LOG_PATHS) {
      copyIfThere(join(disk, path), join(folder, host, path.replaceAll('/', '_')));
    }
    copyIfThere(join(lab.paths.shared, host), join(folder, host, 'lab'));
    copyIfThere(join(lab.paths.run, `${host}.console`), join(folder, host, 'console'));
  }
  for (const file of ['timeline', 'holder.log', 'config.json', 'guest-reports', 'guest-consoles']) {
    copyIfThere(join(lab.paths.run, file), join(folder, file));
  }

  const hostsOn = await lab.hostsOn().catch(() => []);
  await Promise.all(hostsOn.map((host) => saveHostState(lab, host, folder)));
  return folder;
}

async function saveHostState(lab: Lab, host: string, folder: string): Promise<void> {
  mkdirSync(join(folder, host), { recursive: true });
  for (const [file, script] of Object.entries(STATE_COMMANDS)) {
    const text = await lab.exec(host, script, { check: false, timeoutMs: 10_000 }).then(
      (result) => `${result.stdout}${result.stderr}(exit code ${result.code})\n`,
      (error: unknown) => `${String(error)}\n`,
    );
    writeFileSync(join(folder, host, file), text);
  }
}

/**
 * Copies a file or folder if it exists. Character devices are skipped: an overlay uses them to mark deleted
 * files.
 */
function copyIfThere(from: string, to: string): void {
  const filter = (path: string) => lstatSync(path, { throwIfNoEntry: false })?.isCharacterDevice() === false;
  if (existsSync(from)) cpSync(from, to, { recursive: true, filter });
}
