// Reads what this node needs to answer DRBD and to list its copies.

import { findOwnName } from '../cluster/self.ts';
import { failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { readSsconf, type Ssconf } from '../ganeti/ssconf.ts';
import { queryGanetiHaProperties } from '../pacemaker/cib.ts';
import { listActivePauses } from '../permissions/rules/overrides.ts';
import { isForbiddenByObserveMode } from '../permissions/rules/table.ts';
import { parseOverridesFromProperties } from '../permissions/stored-overrides.ts';
import { type ConfiguredDrbdDevice, readDevicesFromProcDrbd, readSettingsFromFiles } from './devices.ts';
import { type FencePeerCall, listFencePeerCalls, listResumingMinors } from './fence-peer-calls.ts';
import { readMemory, toFreeFile } from './memory.ts';
import { hasPeerAddress } from './rules/device.ts';
import { EMPTY_LIST } from './rules/list.ts';
import { type DrbdNodeFacts, type LocalDevice, updateMemory } from './rules/node.ts';
import {
  CIB_TIMEOUT_MS,
  type CibWriteQuorumResult,
  checkQuorumForCibWrite,
  PACEMAKER_IS_SILENT,
  toCopyList,
} from './store.ts';

/** What one round has read from DRBD, the CIB and this node's memory. */
export interface DrbdSnapshot extends DrbdNodeFacts {
  readonly calls: readonly FencePeerCall[];
  /** The minors that DRBD is about to resume. */
  readonly resuming: readonly number[];
  readonly writeQuorum: CibWriteQuorumResult;
  /** Whether a pause or observe mode keeps ganeti-ha from acting. */
  readonly isPaused: boolean;
  /** Ganeti's names of all nodes. */
  readonly nodeList: readonly string[];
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
  const { nodeList, clusterTags } = ganeti.value;

  const [ownName, cib, quorum] = await Promise.all([
    findOwnName(env, { onNode: undefined }, nodeList),
    queryGanetiHaProperties(env, CIB_TIMEOUT_MS),
    checkQuorumForCibWrite(env),
  ]);
  if (ownName.kind !== 'ok') return failure(ownName.text);

  // Read the devices last. A device then shows the event for which DRBD has called the handler, and one that is
  // in sync is so after each `ahead` entry in the list was written.
  const calls = listFencePeerCalls(env);
  const resuming = listResumingMinors(env);
  const devices = listDevicesWithDisk(env, ganeti.value, configured, calls);

  const hasCib = cib.kind === 'ok';
  const nowMs = env.clock.now();
  const list = hasCib ? toCopyList(cib.value, quorum.value) : EMPTY_LIST;
  const pauses = parseOverridesFromProperties(cib.value ?? {}).value?.pauses ?? [];
  const isDisarmed = hasCib && list.mode === 'unenforced';
  const facts = { me: ownName.value, nowMs, devices, list, isDisarmed, memory: readMemory(env) };

  return {
    kind: 'ok',
    value: {
      ...facts,
      memory: updateMemory(facts),
      calls,
      resuming,
      writeQuorum: hasCib ? quorum : PACEMAKER_IS_SILENT,
      isPaused:
        listActivePauses(pauses, nowMs).length > 0 || isForbiddenByObserveMode(clusterTags, 'control-drbd'),
      nodeList,
    },
  };
}

function listDevicesWithDisk(
  env: Env,
  { secondaryIps }: Ssconf,
  configured: readonly ConfiguredDrbdDevice[],
  calls: readonly FencePeerCall[],
): LocalDevice[] {
  const devices: LocalDevice[] = [];
  for (const device of readDevicesFromProcDrbd(env) ?? []) {
    const shown = configured.find(({ minor }) => minor === device.minor);
    const { volume = shown?.volume, allowsTwoPrimaries } = readSettingsFromFiles(env, device);
    if (volume === undefined) continue;

    // The minor may have got another disk since `drbdsetup` ran.
    const settings = shown?.volume === volume ? shown : undefined;
    devices.push({
      ...device,
      volume,
      allowsTwoPrimaries: allowsTwoPrimaries || shown?.allowsTwoPrimaries === true,
      hasPolicy: shown?.hasPolicy === true,
      peer: settings && [...secondaryIps].find(([, address]) => hasPeerAddress(settings, address))?.[0],
      hasPendingCall: calls.some(({ minor }) => minor === device.minor),
      isFree: env.files.stat(toFreeFile(device)).kind === 'file',
    });
  }
  return devices;
}
