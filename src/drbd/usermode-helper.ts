// Installs and removes our DRBD usermode helper, and switches the fencing policy of the running devices.

import { type Attempt, DONE, runUntilFailure } from '../env/attempt.ts';
import { mapWithConcurrencyLimit } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { DRBD_HELPER_PATH } from '../env/paths.ts';
import {
  type ResumeIoOrFencingPolicyArgs,
  resumeIoOrSetFencingPolicy,
  setUsermodeHelperParameter,
} from '../permissions/drbd.ts';
import { type ConfiguredDrbdDevice, MAX_PARALLEL_DEVICES } from './devices.ts';
import { listResumingMinors } from './fence-peer-calls.ts';
import { FENCING_POLICY } from './rules/device.ts';

const HELPER_PARAMETER_FILE = '/sys/module/drbd/parameters/usermode_helper';

/**
 * The modprobe file that selects our DRBD usermode helper. Its name sorts last, so that it overrides the
 * other files.
 *
 * While this file exists, agents/drbd/drbdsetup-84 forces `fencing resource-and-stonith` on each device.
 */
const MODPROBE_FILE = '/etc/modprobe.d/zz-ganeti-ha.conf';

/** Ganeti's default usermode helper, which does nothing. */
export const NO_OP_HELPER_PATH = '/bin/true';

/** Whether our helper script can call `path`: it needs no shell quoting, and is not our helper itself. */
export function isCallableUsermodeHelper(path: string): boolean {
  return /^\/[\w./+-]+$/.test(path) && path !== DRBD_HELPER_PATH;
}

/**
 * Returns our DRBD usermode helper, a shell script that calls our fence-peer handler.
 *
 * The script is generated so that it survives the removal of the ganeti-ha package. It then answers
 * `fence-peer` with exit code 4, which lets a device continue without its peer. That is needed because Ganeti
 * still sets `fencing resource-and-stonith`, so a lost peer would leave the I/O suspended.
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

/** Returns the path of the helper that the kernel calls, or undefined if the DRBD module is not loaded. */
export function readActiveUsermodeHelper({ files }: Pick<Env, 'files'>): string | undefined {
  return files.read(HELPER_PARAMETER_FILE).value?.trim();
}

/**
 * Returns the path of the DRBD usermode helper that was configured before ours, and to which ours forwards
 * each event. Returns undefined if our helper is not installed.
 */
export function readOriginalUsermodeHelper({ files }: Pick<Env, 'files'>): string | undefined {
  return /^site=(.+)$/m.exec(files.read(DRBD_HELPER_PATH).value ?? '')?.[1];
}

async function setKernelHelper(env: Env, path: string): Promise<Attempt> {
  const current = readActiveUsermodeHelper(env);
  if (current === undefined || current === path) return DONE;

  return await setUsermodeHelperParameter(env, HELPER_PARAMETER_FILE, path);
}

/** Installs our usermode helper, and sets `fencing resource-and-stonith` on each device that lacks it. */
export async function enableFencePeerHandler(
  env: Env,
  siteHelper: string,
  devices: readonly ConfiguredDrbdDevice[],
): Promise<Attempt> {
  const files = [
    {
      path: DRBD_HELPER_PATH,
      text: formatHelper(isCallableUsermodeHelper(siteHelper) ? siteHelper : NO_OP_HELPER_PATH),
      mode: 0o755,
    },
    { path: MODPROBE_FILE, text: `options drbd usermode_helper=${DRBD_HELPER_PATH}\n`, mode: 0o644 },
  ];
  for (const { path, text, mode } of files) {
    if (env.files.read(path).value === text) continue;

    const written = env.files.write(path, text, mode);
    if (written.kind === 'failed') return written;
  }

  // Switch to our usermode helper before setting `fencing resource-and-stonith`. With the old helper, a
  // device that lost its peer would stay suspended.
  const switched = await setKernelHelper(env, DRBD_HELPER_PATH);
  if (switched.kind === 'failed') return switched;

  const withoutPolicy = devices.filter(({ hasPolicy, volume }) => !hasPolicy && volume !== undefined);
  return await setPolicy(env, withoutPolicy, FENCING_POLICY);
}

/**
 * Turns DRBD's `fencing` option off, resumes suspended I/O, and restores the previous usermode helper.
 *
 * Does nothing unless our helper is installed, so that a site's own fencing setup is kept.
 */
export async function disableFencePeerHandler(
  env: Env,
  devices: readonly ConfiguredDrbdDevice[],
): Promise<Attempt> {
  const siteHelper = readOriginalUsermodeHelper(env);
  if (siteHelper === undefined) return DONE;

  const withPolicy = devices.filter(({ hasPolicy }) => hasPolicy);
  const resuming = listResumingMinors(env);
  const toResume = withPolicy.filter(({ minor }) => !resuming.includes(minor));
  return await runUntilFailure([
    () => env.files.remove(MODPROBE_FILE),
    () => setPolicy(env, withPolicy, 'dont-care'),
    // Resume even the devices that did not look suspended, because they may have lost their peers since their
    // state was read.
    () => runOnEach(env, toResume, (minor) => ['resume-io', minor]),
    () => setKernelHelper(env, siteHelper),
    () => env.files.remove(DRBD_HELPER_PATH),
  ]);
}

function setPolicy(env: Env, devices: readonly ConfiguredDrbdDevice[], policy: string): Promise<Attempt> {
  return runOnEach(env, devices, (minor) => ['disk-options', minor, `--fencing=${policy}`]);
}

async function runOnEach(
  env: Env,
  devices: readonly ConfiguredDrbdDevice[],
  toArgs: (minor: string) => ResumeIoOrFencingPolicyArgs,
): Promise<Attempt> {
  const attempts = await mapWithConcurrencyLimit(devices, MAX_PARALLEL_DEVICES, ({ minor }) =>
    resumeIoOrSetFencingPolicy(env, ...toArgs(String(minor))),
  );
  return attempts.find(({ kind }) => kind === 'failed') ?? DONE;
}
