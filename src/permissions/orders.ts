// The actions with which a node carries out the master's orders. `orderGuestsHook` has asked the table on the master.

import { closeConnections } from '../ganeti/changes/connections.ts';
import { runDrbdmeta, runDrbdsetup } from '../ganeti/changes/drbd.ts';
import { continueQemu, endBackup } from '../ganeti/changes/guests.ts';
import { alwaysAllowed } from './guard.ts';

/** The calls of the guests hook. The node cannot repeat the master's check, because it may have no Pacemaker. */
export const onOrder = alwaysAllowed('obey-master', {
  closeConnections,
  continueQemu,
  endBackup,
  runDrbdmeta,
  runDrbdsetup,
});
