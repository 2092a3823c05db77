// The files from which a hook learns the opcode for which Ganeti has called it.

import { GANETI_DATA_DIR, GANETI_RUN_DIR } from '../../../src/env/paths.ts';
import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import type { SimHost } from '../../simulator/world/world.ts';

/** Writes the files of a job that is executing `op` on this host. */
export function putRunningOpcode(disk: SimHost['disk'], op: Opcode): void {
  const livelock = `${GANETI_RUN_DIR}/livelocks/job_900`;
  disk.put(livelock, '');
  disk.put(
    `${GANETI_DATA_DIR}/queue/job-900`,
    JSON.stringify({ ops: [{ status: 'running', input: op }], livelock }),
  );
}
