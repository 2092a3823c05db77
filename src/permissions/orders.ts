// The actions that a node carries out at the master's request.

import { closeConnections } from '../ganeti/changes/connections.ts';
import { runDrbdmeta, runDrbdsetup } from '../ganeti/changes/drbd.ts';
import { abortBackupTransfers, resumePausedQemu } from '../ganeti/changes/guests.ts';
import { alwaysAllowed } from './guard.ts';

/**
 * The changes that our hook on a node may make when the master requests them. They are not checked here:
 * `sendGuestsHookChangeRequest` has checked the permissions on the master, and the node may have no Pacemaker to ask.
 */
export const actionsOrderedByMaster = alwaysAllowed('obey-master', {
  closeConnections,
  continueQemu: resumePausedQemu,
  endBackup: abortBackupTransfers,
  runDrbdmeta,
  runDrbdsetup,
});
