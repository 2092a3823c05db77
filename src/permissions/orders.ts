// The actions that a node carries out at the master's request.

import { closeNodedConnections } from '../ganeti/changes/connections.ts';
import { runDrbdmeta, runDrbdsetup } from '../ganeti/changes/drbd.ts';
import { abortBackupTransfers, resumePausedQemu } from '../ganeti/changes/guests.ts';
import { declareAlwaysAllowed } from './guard.ts';

/**
 * The changes that our hook on a node makes at the master's request.
 *
 * The node checks no permissions, because it may have no Pacemaker to ask. The master has already checked
 * them in `requestGuestOrDrbdChangeOnNode`.
 */
export const actionsOrderedByMaster = declareAlwaysAllowed('obey-master', {
  closeConnections: closeNodedConnections,
  continueQemu: resumePausedQemu,
  endBackup: abortBackupTransfers,
  runDrbdmeta,
  runDrbdsetup,
});
