// The part of `gnt-ha readmit` for a node whose Ganeti configuration has diverged from the master's. It runs
// on that node itself, because its noded rejects all calls from the master.

import { isMasterMissingFromCandidates } from '../cluster/rules/config-forks.ts';
import { readOwnNodeInfo } from '../cluster/self.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import { shell } from '../env/quote.ts';
import { askCandidateCertificates } from '../ganeti/confd.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { followPacemakersMaster } from '../master/follow.ts';
import { readPermissionContextFromTags } from '../permissions/guard.ts';
import { setOwnGanetiConfigAside } from '../permissions/master.ts';
import { advise, formatWithRemedy } from '../problems/remedy.ts';
import type { NodeMaintenanceSession } from './session.ts';

/**
 * Sets this node's configuration aside, and makes noded here accept the master.
 *
 * @returns Undefined if the command names another node, or if this node accepts the master already.
 */
export async function discardForkedConfiguration({
  env,
  io,
  node,
  options,
}: NodeMaintenanceSession): Promise<Attempt | undefined> {
  const self = await readOwnNodeInfo({ env, call: { onNode: undefined } });
  if (self?.me !== node) {
    return undefined;
  }

  // Point this node's ssconf at the current master. The `ganeti-node` agent normally does that, but it does
  // not run on a node in standby.
  if (!options.dryRun) {
    await followPacemakersMaster(env, self, 'join');
  }

  const ssconf = readSsconf(env.files).value;
  if (ssconf === undefined || !isMasterMissingFromCandidates(ssconf)) {
    return undefined;
  }

  const master = ssconf.masterNode;
  const certificates = await askCandidateCertificates(env, ssconf.primaryIps.get(master) ?? master);
  if (certificates.kind === 'failed') {
    return failure(
      `Nothing was done, because the master ${master} did not send its certificates: ${certificates.message}. Bring it back, and run this command again.`,
    );
  }

  if (options.dryRun) {
    io.print(
      `${node} would set its configuration aside, and accept the master ${master}. Nothing was done.\n`,
    );
    return DONE;
  }

  const permissionContext = readPermissionContextFromTags(env, 'person');
  const givenUp = await setOwnGanetiConfigAside(env, permissionContext, {
    master,
    certificates: certificates.value,
  });
  if (givenUp.kind === 'failed') {
    return failure(
      `${node} still rejects the master: ${givenUp.message}. Fix that, and run this command again.`,
    );
  }

  if (givenUp.value !== undefined) {
    io.print(`The configuration of ${node} is saved as ${givenUp.value}.\n`);
  }
  const remedy = advise('To finish, run', shell`gnt-ha readmit ${node}`, master);
  io.print(`${formatWithRemedy(`${node} now accepts the master`, remedy)}\n`);
  return DONE;
}
