// The actions that a node carries out at the master's request.

import { closeConnections } from '../ganeti/changes/connections.ts';
import { runDrbdmeta, runDrbdsetup } from '../ganeti/changes/drbd.ts';
import { abortBackupTransfers, resumePausedQemu } from '../ganeti/changes/guests.ts';
import { alwaysAllowed } from './guard.ts';

/**
 * The changes that the guests hook may make on a node. `sendGuestsHookOrder` has checked the permissions on the
 * master, and the node cannot repeat that check because it may have no Pacemaker.
 */
export const orderedByMaster = alwaysAllowed('obey-master', {
  closeConnections,
  continueQemu: resumePausedQemu,
  endBackup: abortBackupTransfers,
  runDrbdmeta,
  runDrbdsetup,
});
