// Real LVM and DRBD in a lab that was opened with `blockStorage`, and their faults. Each host has a storage
// kernel for them (image/). In a host, `lvs`, `drbdsetup` and `cat /proc/drbd` work as usual, and
// `lab-storage` runs anything there.

import type { Lab } from '../cluster.ts';
import { NotYet } from '../wait.ts';

/**
 * Allows the disk templates plain and drbd. `openLab` does this. Ganeti refuses it on hosts without a volume
 * group.
 */
export async function enableBlockStorage(lab: Lab): Promise<void> {
  const { stdout } = await lab.exec('h1', ['cat', '/var/lib/ganeti/config.data']);
  if (JSON.parse(stdout).cluster.enabled_disk_templates.includes('drbd')) return;

  const templates = 'file,sharedfile,diskless,plain,drbd';
  const enable = [`--enabled-disk-templates=${templates}`, `--ipolicy-disk-templates=${templates}`];
  enable.push('--vg-name=xenvg', '--drbd-usermode-helper=/bin/true');
  await lab.exec('h1', ['gnt-cluster', 'modify', ...enable], { timeoutMs: 60_000 });
}

/** Silently drops a host's DRBD traffic, until `healMirrors` or a boot. Other traffic is not affected. */
export async function cutMirrors(lab: Lab, host: string): Promise<void> {
  await lab.exec(host, 'ip link set mirror0 nomaster');
}

export async function healMirrors(lab: Lab, host: string): Promise<void> {
  await lab.exec(host, 'ip link set mirror0 master mirror-br');
}

/**
 * Sets the speed of each later resync, also of new mirrors. At 250 KiB/s, DRBD's lowest speed, a disk of a
 * lab needs two minutes. `gnt-cluster modify` reaches a mirror only when Ganeti assembles or creates it.
 */
export async function setResyncRate(lab: Lab, master: string, kibPerSecond: number): Promise<void> {
  const parameters = `drbd:dynamic-resync=true,c-max-rate=${kibPerSecond}`;
  await lab.exec(master, ['gnt-cluster', 'modify', '--disk-parameters', parameters], { timeoutMs: 60_000 });
}

/**
 * Changes the speed of the mirrors that this host has now. The host that receives a resync decides its speed.
 */
export async function changeResyncRate(lab: Lab, host: string, kibPerSecond: number): Promise<void> {
  const script = `for minor in $(grep -oP '^ *\\K\\d+(?=: cs:(?!Unconfigured))' /proc/drbd); do
    drbdsetup disk-options $minor --c-plan-ahead=0 --resync-rate=${kibPerSecond} || exit 1; done`;
  await lab.exec(host, script);
}

/** Makes every access to a host's data volumes fail, until its next boot. */
export async function failDisk(lab: Lab, host: string): Promise<void> {
  const script = `for volume in $(dmsetup ls | grep -o '^xenvg-\\S*_data'); do
    dmsetup wipe_table --force --noflush $volume || exit 1; done`;
  await lab.exec(host, ['lab-storage', 'sh', '-c', script]);
}

/** Waits until /proc/drbd of a host matches. */
export async function waitForDrbd(lab: Lab, host: string, wanted: RegExp, timeoutMs = 60_000): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec(host, ['cat', '/proc/drbd']);
    return wanted.test(stdout) || new NotYet(stdout);
  };
  await lab.waitFor(`${wanted} in /proc/drbd of ${host}`, ask, timeoutMs, 500);
}

/**
 * Returns the local and the remote address of the first disk's mirror, as `drbdsetup disconnect` takes them.
 */
export async function readMirrorAddresses(lab: Lab, host: string): Promise<readonly [string, string]> {
  const { stdout } = await lab.exec(host, ['drbdsetup', 'show', 'all']);
  const first = stdout.split(/^(?=resource )/m).find((resource) => resource.includes('.disk0_data')) ?? '';
  const [remote = '', local = ''] = [...first.matchAll(/address\s+(\w+) (\S+);/g)].map(
    ([, family, at]) => `${family}:${at}`,
  );
  return [local, remote];
}
