// A real Ceph cluster in a lab. Its daemons run in the hosts, and the RBD driver in their storage kernels.

import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import type { CephOwner } from '../../../../src/ceph/rules/owners.ts';
import { CEPH_OWNERS_FILE } from '../../../../src/env/paths.ts';
import type { Lab } from '../../cluster.ts';
import { fullName } from '../../network.ts';
import { labSourceDir } from '../../paths.ts';
import { NotYet } from '../../wait.ts';

export const CEPH_SOFTWARE = {
  packages: ['ceph-mon', 'ceph-mgr', 'ceph-osd', 'ceph-common', 'qemu-block-extra'],
  image: 'storage/ceph/image',
};

/**
 * The ways in which a guest reaches its image: the two of the template `rbd`, and an `ext` provider that
 * leaves everything to QEMU.
 */
export const CEPH_ACCESSES = ['kernelspace', 'userspace', 'ext'] as const;

export type CephAccess = (typeof CEPH_ACCESSES)[number];

/** The options that select the key of Ceph's administrator. No drill restricts that key. */
export const AS_ADMINISTRATOR = ['--id', 'lab'];

export function hasCeph(lab: Lab): boolean {
  return lab.storage === 'ceph' || lab.storage === 'ceph-on-h1';
}

/** Creates a cluster with a monitor, a manager and an OSD on each of the servers, unless the lab has one. */
export async function startCeph(lab: Lab, servers: readonly string[]): Promise<void> {
  const { stdout } = await lab.exec('h1', ['cat', '/var/lib/ganeti/config.data']);
  const enabled: readonly string[] = JSON.parse(stdout).cluster.enabled_disk_templates;
  const runOn = (hosts: readonly string[], command: readonly string[]) =>
    Promise.all(hosts.map((host) => lab.exec(host, command, { timeoutMs: 180_000 })));

  if (!enabled.includes('rbd')) {
    await runOn(['h1'], ['lab-ceph', 'plan', ...servers]);
    await runOn(lab.hosts, ['lab-ceph', 'client']);
    await runOn(servers, ['lab-ceph', 'daemons']);
    await runOn(['h1'], ['lab-ceph', 'pool']);

    const templates = [...enabled, 'rbd', 'ext'].join();
    const enable = [`--enabled-disk-templates=${templates}`, `--ipolicy-disk-templates=${templates}`];
    await runOn(['h1'], ['gnt-cluster', 'modify', ...enable]);
  }

  await waitForCeph(lab);
}

/** Runs `ceph` as Ceph's administrator, and returns its output. */
export async function runCeph(lab: Lab, args: readonly string[]): Promise<string> {
  const command = ['ceph', ...AS_ADMINISTRATOR, ...args];
  const { stdout } = await lab.exec(await lab.reachableHost(), command, { timeoutMs: 60_000 });
  return stdout;
}

/** The part of `ceph status` that is needed here. */
interface CephStatus {
  readonly health: { readonly checks: object };
  readonly pgmap: { readonly pgs_by_state: readonly { readonly state_name: string }[] };
}

/** Waits until no daemon is down, and all data has all its copies. */
export async function waitForCeph(lab: Lab): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { health, pgmap } = JSON.parse(await runCeph(lab, ['status', '--format=json'])) as CephStatus;
    const outages = Object.keys(health.checks).filter((name) => name.endsWith('_DOWN'));
    const states = [...outages, ...pgmap.pgs_by_state.map(({ state_name }) => state_name)].join(' ');
    return states === 'active+clean' || new NotYet(states);
  };
  await lab.waitFor('all daemons and copies of Ceph', ask, 240_000, 3_000);
}

/** Returns the addresses on Ceph's blocklist. */
export async function listBlocklist(lab: Lab): Promise<readonly string[]> {
  const output = await runCeph(lab, ['osd', 'dump', '--format=json']);
  return Object.keys(JSON.parse(output).blocklist);
}

/** Returns the version of the OSD map in which each OSD has joined, which changes if it is marked down. */
export async function listOsdStarts(lab: Lab): Promise<readonly number[]> {
  const { osds }: { osds: { up_from: number }[] } = JSON.parse(
    await runCeph(lab, ['osd', 'dump', '--format=json']),
  );
  return osds.map((osd) => osd.up_from);
}

/**
 * Waits until each host has ganeti-ha's list with the present run of the victim's OSD, if it has one, and with
 * this many clients of the victim. Returns these clients.
 */
export async function waitUntilClientsListed(
  lab: Lab,
  victim: string,
  count: number,
): Promise<readonly string[]> {
  const ask = async (): Promise<readonly string[] | NotYet> => {
    const upFrom = (await listOsdStarts(lab))[lab.hosts.indexOf(victim)];
    const files = await Promise.all(lab.hosts.map((host) => lab.exec(host, ['cat', CEPH_OWNERS_FILE])));
    const texts = [...new Set(files.map(({ stdout }) => stdout))];

    const owners: readonly CephOwner[] = JSON.parse(texts[0] ?? '[]');
    const owner = owners.find(({ node }) => node === fullName(victim));
    const isCurrent = texts.length === 1 && owner?.osds[0]?.upFrom === upFrom;
    return isCurrent && owner?.clients.length === count ? owner.clients : new NotYet(texts.join('\n'));
  };
  return await lab.waitFor(`the Ceph clients of ${victim} on the list`, ask, 180_000, 2_000);
}

/**
 * Returns the first `length` bytes of an image. A new client reads them from the OSDs, so no cache can hide a
 * lost write. Throws if no host can read the image.
 */
export function readImage(lab: Lab, name: string, length: number): Buffer {
  const command = ['timeout', '60', 'rbd', 'export', ...AS_ADMINISTRATOR, '--no-progress', name, '-'];
  const options = { env: { ...process.env, LAB_DIR: lab.paths.dir }, maxBuffer: Infinity };

  const failures: string[] = [];
  for (const host of lab.hosts) {
    // A verdict is synchronous, and `lab.exec` is not.
    const args = [join(labSourceDir, 'main.ts'), 'exec', host, ...command];
    const { status, stdout, stderr } = spawnSync(process.execPath, args, options);
    if (status === 0) return stdout.subarray(0, length);
    failures.push(`${host}: exit code ${status} ${stderr}`);
  }
  throw new Error(`no host can read the image ${name} from Ceph:\n${failures.join('\n')}`);
}
