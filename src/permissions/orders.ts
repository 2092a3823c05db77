// The actions that a node carries out at the master's request.

import { closeConnections } from '../ganeti/changes/connections.ts';
import { runDrbdmeta, runDrbdsetup } from '../ganeti/changes/drbd.ts';
import { continueQemu, endBackup } from '../ganeti/changes/guests.ts';
import { alwaysAllowed } from './guard.ts';

/**
 * The changes that the guests hook may make on a node. `orderGuestsHook` has checked the permissions on the
 * master, and the node cannot repeat that check because it may have no Pacemaker.
 */
export const onOrder = alwaysAllowed('obey-master', {
  closeConnections,
  continueQemu,
  endBackup,
  runDrbdmeta,
  runDrbdsetup,
});
