// Reads what this node needs to answer DRBD and to keep its write guard.

import { findOwnName } from '../cluster/self.ts';
import { failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { PACEMAKER_STOPPING_FILE } from '../env/paths.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { queryGanetiHaProperties } from '../pacemaker/cib.ts';
import type { ClusterState } from '../pacemaker/crm-mon.ts';
import { readCibFingerprint } from '../pacemaker/membership.ts';
import { listActivePauses, parsePause } from '../permissions/rules/overrides.ts';
import { isForbiddenByObserveMode } from '../permissions/rules/table.ts';
import { type ConfiguredDrbdDevice, readDevicesFromProcDrbd, readSettingsFromFiles } from './devices.ts';
import { type FencePeerCall, listFencePeerCalls } from './fence-peer-calls.ts';
import { renewLease } from './lease.ts';
import {
  listNodesWithIncompleteRecords,
  readLocalDrbdState,
  restorePendingNewerDataRecords,
} from './local-state.ts';
import type { Lease } from './rules/lease.ts';
import { EMPTY_DRBD_CIB_STATE, parseDrbdCibState } from './rules/newer-data-records.ts';
import {
  computePendingNewerDataRecords,
  type DrbdNodeFacts,
  findWriteGuardedVolumes,
  type LocalDevice,
  listOwnNewerDataRecords,
  listRecordsBlockingPromotion,
  type NewerDataSinceMsByVolume,
  type WriteGuardedVolumes,
} from './rules/node.ts';
import { hasMajorityOfNodes } from './rules/write-quorum.ts';
import {
  CIB_TIMEOUT_MS,
  type CibWriteQuorumResult,
  checkQuorumForCibWrite,
  PACEMAKER_IS_SILENT,
} from './store.ts';

/** What one run of `syncNewerDataRecordsToCib` has read from DRBD, the CIB and the local state file. */
export interface DrbdSnapshot extends DrbdNodeFacts {
  readonly calls: readonly FencePeerCall[];
  /** This node's lease, if it is one of two nodes with a quorum device. */
  readonly lease: Lease | undefined;
  readonly writeQuorum: CibWriteQuorumResult;
  readonly guardScope: WriteGuardedVolumes;
  /** The volumes for which the CIB, when last read, said that this node's DRBD copy is ahead of its peer. */
  readonly recorded: NewerDataSinceMsByVolume;
  /** The nodes whose records the CIB, when last read, marked as incomplete. */
  readonly incomplete: readonly string[];
  /**
   * Whether guests should keep writing even if the loss of a DRBD peer cannot be recorded in the CIB. True
   * during a `gnt-ha pause`, in observe mode, and while Pacemaker is being stopped.
   */
  readonly isReleased: boolean;
}

/** The snapshot of a node that has write quorum. */
export interface QuorateSnapshot extends DrbdSnapshot {
  readonly cluster: ClusterState;
}

/**
 * Reads the state of this node, without any call that could wait for suspended I/O.
 *
 * @param configured What `drbdsetup` has said about the devices. The fence-peer handler passes none.
 */
export async function observeDrbd(
  env: Env,
  configured: readonly ConfiguredDrbdDevice[],
): Promise<Result<DrbdSnapshot>> {
  const ganeti = readSsconf(env.files);
  if (ganeti.kind !== 'ok') return failure(`${ganeti.file} is ${ganeti.kind}`);

  // List the fence-peer calls before reading the devices, so that each device's state already shows the event
  // for which DRBD called the handler.
  const calls = listFencePeerCalls(env);
  const devices = listDevicesWithDisk(env, configured, calls);
  const [ownName, renewed, cib, writeQuorum] = await Promise.all([
    findOwnName(env, { onNode: undefined }, ganeti.value.nodeList),
    renewLease(env),
    queryGanetiHaProperties(env, CIB_TIMEOUT_MS),
    checkQuorumForCibWrite(env),
  ]);
  if (ownName.kind !== 'ok') return failure(ownName.text);

  const me = ownName.value;
  const nowMs = env.clock.now();

  // While Pacemaker does not answer, the local state file stands in for the CIB.
  const local = readLocalDrbdState(env);
  const hasCib = cib.kind === 'ok';
  const records = hasCib
    ? parseDrbdCibState(cib.value)
    : { ...EMPTY_DRBD_CIB_STATE, ahead: listRecordsBlockingPromotion(me, devices, local.rivals) };
  const guardScope = hasCib ? findWriteGuardedVolumes(records, me) : local.duty;
  const unrecorded = hasCib
    ? restorePendingNewerDataRecords(local, records, me, mayCibBeOlder(env, writeQuorum))
    : local.unrecorded;
  const facts = { me, nowMs, devices, records, unrecorded };

  return {
    kind: 'ok',
    value: {
      ...facts,
      unrecorded: computePendingNewerDataRecords(facts),
      recorded: hasCib ? listOwnNewerDataRecords(facts) : local.recorded,
      incomplete: hasCib ? listNodesWithIncompleteRecords(records) : local.incomplete,
      calls,
      lease: renewed?.lease,
      writeQuorum: hasCib ? writeQuorum : PACEMAKER_IS_SILENT,
      guardScope,
      isReleased:
        (hasCib && hasActivePause(cib.value, nowMs)) ||
        isForbiddenByObserveMode(ganeti.value.clusterTags, 'control-drbd') ||
        env.files.stat(PACEMAKER_STOPPING_FILE).kind === 'file',
    },
  };
}

/**
 * Whether this node may have joined a partition whose CIB has never seen its records. A cluster member brings
 * its own CIB along, but a Pacemaker Remote node has none.
 * Scenario: `a-remote-node-restores-its-records-in-the-cib-of-a-minority`.
 */
function mayCibBeOlder(env: Env, writeQuorum: CibWriteQuorumResult): boolean {
  const hasMajority = writeQuorum.kind === 'ok' && hasMajorityOfNodes(writeQuorum.value);
  return !hasMajority && readCibFingerprint(env) === undefined;
}

function listDevicesWithDisk(
  env: Env,
  configured: readonly ConfiguredDrbdDevice[],
  calls: readonly FencePeerCall[],
): LocalDevice[] {
  const devices: LocalDevice[] = [];
  for (const device of readDevicesFromProcDrbd(env) ?? []) {
    const shown = configured.find(({ minor }) => minor === device.minor);
    const { volume = shown?.volume, allowsTwoPrimaries } = readSettingsFromFiles(env, device);
    if (volume === undefined) continue;

    const call = calls.find(({ minor }) => minor === device.minor);
    devices.push({
      ...device,
      volume,
      allowsTwoPrimaries: allowsTwoPrimaries || shown?.allowsTwoPrimaries === true,
      hasPolicy: shown?.hasPolicy === true,
      hasPendingCall: call !== undefined,
      callAgeMs: call?.ageMs,
    });
  }
  return devices;
}

function hasActivePause(properties: Readonly<Record<string, string>>, nowMs: number): boolean {
  const pauses = Object.entries(properties)
    .map(([name, value]) => parsePause(name, value))
    .filter((pause) => pause !== undefined);
  return listActivePauses(pauses, nowMs).length > 0;
}
