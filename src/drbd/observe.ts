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
  listLostAbsenceRecords,
  listNodesWithIncompleteRecords,
  readLocalDrbdState,
  restorePendingNewerDataRecords,
} from './local-state.ts';
import type { Lease } from './rules/lease.ts';
import {
  type AbsenceRecord,
  type DrbdCibState,
  EMPTY_DRBD_CIB_STATE,
  parseDrbdCibState,
} from './rules/newer-data-records.ts';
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
  /** The absence records that the CIB had when it was last read. */
  readonly absences: readonly AbsenceRecord[];
  /** The absence records that were lost when another partition's CIB replaced this node's. */
  readonly lostAbsences: readonly AbsenceRecord[];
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
  const hasCib = cib.kind === 'ok';
  const known = hasCib
    ? readRecordsFromCib(env, { me, nowMs, devices }, parseDrbdCibState(cib.value), writeQuorum)
    : readRecordsFromLocalState(env, me, devices);
  const facts = { me, nowMs, devices, ...known };

  return {
    kind: 'ok',
    value: {
      ...facts,
      unrecorded: computePendingNewerDataRecords(facts),
      calls,
      lease: renewed?.lease,
      writeQuorum: hasCib ? writeQuorum : PACEMAKER_IS_SILENT,
      isReleased:
        (hasCib && hasActivePause(cib.value, nowMs)) ||
        isForbiddenByObserveMode(ganeti.value.clusterTags, 'control-drbd') ||
        env.files.stat(PACEMAKER_STOPPING_FILE).kind === 'file',
    },
  };
}

type KnownRecords = Pick<
  DrbdSnapshot,
  'records' | 'guardScope' | 'unrecorded' | 'recorded' | 'incomplete' | 'absences' | 'lostAbsences'
>;

/** Returns the CIB's records, together with those of the local state file that the CIB has lost. */
function readRecordsFromCib(
  env: Env,
  node: Pick<DrbdNodeFacts, 'me' | 'nowMs' | 'devices'>,
  records: DrbdCibState,
  writeQuorum: CibWriteQuorumResult,
): KnownRecords {
  const { me } = node;
  const local = readLocalDrbdState(env);
  const mayBeOlder = mayCibBeOlder(env, writeQuorum);
  const unrecorded = restorePendingNewerDataRecords(local, records, me, mayBeOlder);

  return {
    records,
    guardScope: findWriteGuardedVolumes(records, me),
    unrecorded,
    recorded: listOwnNewerDataRecords({ ...node, records, unrecorded }),
    incomplete: listNodesWithIncompleteRecords(records),
    absences: records.absences,
    lostAbsences: listLostAbsenceRecords(local, records, me, mayBeOlder),
  };
}

/** Returns the local state file, which stands in for the CIB while Pacemaker does not answer. */
function readRecordsFromLocalState(env: Env, me: string, devices: readonly LocalDevice[]): KnownRecords {
  const { rivals, duty, unrecorded, recorded, incomplete, absences, lostAbsences } = readLocalDrbdState(env);
  const records = { ...EMPTY_DRBD_CIB_STATE, ahead: listRecordsBlockingPromotion(me, devices, rivals) };

  return { records, guardScope: duty, unrecorded, recorded, incomplete, absences, lostAbsences };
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
