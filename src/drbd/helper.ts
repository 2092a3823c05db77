// Puts our handler in front of the site's usermode helper, and switches the fencing policy of the running devices.

import { type Attempt, DONE } from '../env/attempt.ts';
import { mapLimited } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { DRBD_HELPER } from '../env/paths.ts';
import { adjustDevice, type DeviceAdjustment, setHelperParameter } from '../permissions/drbd.ts';
import { type ConfiguredDrbdDevice, DEVICES_AT_ONCE } from './devices.ts';
import { FENCING_POLICY } from './rules/device.ts';

const PARAMETER = '/sys/module/drbd/parameters/usermode_helper';

/**
 * modprobe reads its files in the order of their names, and the last value of a parameter counts. While this file exists,
 * agents/drbd/drbdsetup-84 gives each device the fencing policy, and lets nobody remove it.
 */
const MODPROBE_FILE = '/etc/modprobe.d/zz-ganeti-ha.conf';

/** Ganeti's default. */
export const NO_HELPER = '/bin/true';

/** The path of a site's helper goes into a shell script. */
export function isPlainPath(path: string): boolean {
  return /^\/[\w./+-]+$/.test(path) && path !== DRBD_HELPER;
}

/**
 * This file belongs to no package. Ganeti goes on giving new devices the policy after the package was removed from a
 * node, and with any other helper their I/O would stay suspended. Exit code 4 lets a device go on without its peer.
 */
function formatHelper(siteHelper: string): string {
  return `#!/bin/sh
# DRBD's usermode helper, written by ganeti-ha. "gnt-ha setup --undo" removes it.
site=${siteHelper}
handler=/usr/share/ganeti-ha/drbd-handler
[ ! -x $handler ] || exec $handler $site "$@"
$site "$@"
code=$?
[ "$1" != fence-peer ] || code=4
exit $code
`;
}

/** The helper that the kernel calls now. Undefined if the module is not loaded. */
export function readKernelHelper({ files }: Pick<Env, 'files'>): string | undefined {
  return files.read(PARAMETER).text?.trim();
}

/** The helper that ours passes each event on to. Undefined if ours is not installed. */
export function readSiteHelper({ files }: Pick<Env, 'files'>): string | undefined {
  return /^site=(.+)$/m.exec(files.read(DRBD_HELPER).text ?? '')?.[1];
}

async function setKernelHelper(env: Env, path: string): Promise<Attempt> {
  if ([undefined, path].includes(readKernelHelper(env))) return DONE;
  return await setHelperParameter(env, PARAMETER, path);
}

/** Changes only what differs. The helper comes first: with the policy and another helper, I/O would stay suspended. */
export async function enableHandler(
  env: Env,
  siteHelper: string,
  devices: readonly ConfiguredDrbdDevice[],
): Promise<Attempt> {
  const files = [
    [DRBD_HELPER, formatHelper(isPlainPath(siteHelper) ? siteHelper : NO_HELPER), 0o755],
    [MODPROBE_FILE, `options drbd usermode_helper=${DRBD_HELPER}\n`, 0o644],
  ] as const;
  for (const [path, text, mode] of files) {
    const written = env.files.read(path).text === text ? DONE : env.files.write(path, text, mode);
    if (written.kind === 'failed') return written;
  }
  const set = await setKernelHelper(env, DRBD_HELPER);
  const lacking = devices.filter(({ hasPolicy, volume }) => !hasPolicy && volume !== undefined);
  return set.kind === 'failed' ? set : await setPolicy(env, lacking, FENCING_POLICY);
}

/** Does nothing unless our helper is installed, so a policy of the site's own stays. No device stays suspended. */
export async function disableHandler(env: Env, devices: readonly ConfiguredDrbdDevice[]): Promise<Attempt> {
  const siteHelper = readSiteHelper(env);
  if (siteHelper === undefined) return DONE;
  const fencing = devices.filter(({ hasPolicy }) => hasPolicy);
  // Each device is resumed, because it may have lost its peer after its state was read.
  const steps = [
    () => env.files.remove(MODPROBE_FILE),
    () => setPolicy(env, fencing, 'dont-care'),
    () => runOnEach(env, fencing, (minor) => ['resume-io', minor]),
    () => setKernelHelper(env, siteHelper),
    () => env.files.remove(DRBD_HELPER),
  ];
  for (const step of steps) {
    const attempt = await step();
    if (attempt.kind === 'failed') return attempt;
  }
  return DONE;
}

function setPolicy(env: Env, devices: readonly ConfiguredDrbdDevice[], policy: string): Promise<Attempt> {
  return runOnEach(env, devices, (minor) => ['disk-options', minor, `--fencing=${policy}`]);
}

async function runOnEach(
  env: Env,
  devices: readonly ConfiguredDrbdDevice[],
  toArgs: (minor: string) => DeviceAdjustment,
): Promise<Attempt> {
  const attempts = await mapLimited(devices, DEVICES_AT_ONCE, ({ minor }) =>
    adjustDevice(env, ...toArgs(String(minor))),
  );
  return attempts.find(({ kind }) => kind === 'failed') ?? DONE;
}
