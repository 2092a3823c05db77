// The files by which a hook finds the jobs that have started.

import { GANETI_DATA_DIR, GANETI_RUN_DIR } from '../../src/env/paths.ts';

/** Returns the content of each path. Without `pid` the job counts as alive. */
export function toJobFiles(id: number, input: object, status = 'running', pid?: number) {
  const livelock = `${GANETI_RUN_DIR}/livelocks/job_${String(id).padStart(6, '0')}_1798158000`;
  const job = { ops: [{ input, status }], livelock, process_id: pid };
  return { [livelock]: '', [`${GANETI_DATA_DIR}/queue/job-${id}`]: JSON.stringify(job) };
}

/** The reason that RAPI makes of the parameter `reason` (lib/rapi/baserlib.py, _GetCommonStatic). */
export function toRapiReason(text: string): readonly unknown[] {
  return [
    ['gnt:user', text, 0],
    ['gnt:library:rlib2:instances_name', '', 0],
  ];
}
