// The actions on the DRBD devices of this node. Guests wait for them, so none needs an answer from the cluster.

import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { closeSocket } from '../ganeti/changes/connections.ts';
import { runDrbdsetup, writeModuleParameter } from '../ganeti/changes/drbd.ts';
import { alwaysAllowed, ifAllowed } from './guard.ts';
import type { SituationFor } from './rules/table.ts';

/** Ends the connection of a device to a peer that is fenced. */
export function disconnectPeer(
  env: Env,
  situation: SituationFor<'control-drbd'>,
  { local, remote }: { readonly local: string; readonly remote: string },
): Promise<Attempt> {
  return ifAllowed(env, situation, 'control-drbd', () =>
    runDrbdsetup(env, ['disconnect', local, remote, '--force']),
  );
}

/** Stops an unused device before a shutdown. Ganeti names each resource after its minor (lib/storage/drbd_cmdgen.py). */
export function leaveMirror(
  env: Env,
  situation: SituationFor<'go-down'>,
  minor: number,
  timeoutMs: number,
): Promise<Attempt> {
  return ifAllowed(env, situation, 'go-down', () =>
    runDrbdsetup(env, ['down', `resource${minor}`], timeoutMs),
  );
}

/** The arguments of `drbdsetup` that resume a device or set its fencing policy. */
export type DeviceAdjustment =
  | readonly ['resume-io', string]
  | readonly ['disk-options', string, `--fencing=${string}`];

/** Resumes a device, or sets its fencing policy. */
export const adjustDevice = alwaysAllowed(
  'answer-drbd',
  (env: Env, ...args: DeviceAdjustment): Promise<Attempt> => runDrbdsetup(env, args),
);

/** Sets the parameter that tells the kernel which handler to call. */
export const setHelperParameter = alwaysAllowed('answer-drbd', writeModuleParameter);

/** Closes a connection of a migration whose mirror is broken. Its guest could otherwise get two writers. */
export const closeMigrationSocket = alwaysAllowed('answer-drbd', closeSocket);
