// Builds the errors that any OCF action reports if this node's ssconf or state files are unusable.

import { GANETI_DATA_DIR } from '../env/paths.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import type { Remedy } from '../problems/remedy.ts';
import { type ActionResult, actionFailure } from './result.ts';

/** Returns the problem of a node that belongs to no Ganeti cluster. `consequence` says what was not done. */
export function describeNodeWithoutCluster(consequence: string): Problem {
  const text = `No Ganeti cluster below ${GANETI_DATA_DIR}; ${consequence}.`;
  return { code: Reason.noCluster, text };
}

/** Returns the problem of unusable ssconf files. `found` says what is wrong, and `consequence` what was not done. */
export function describeBadSsconf(found: string, consequence: string, remedy?: Remedy): Problem {
  return { code: Reason.ssconfUnreadable, text: `${found}; ${consequence}.`, remedy };
}

/** Returns the failure of an action that cannot read or write the file that says whether its role is started. */
export function failForInaccessibleStateFile(access: 'read' | 'write', message: string): ActionResult {
  const text =
    access === 'read'
      ? `The run state cannot be read (${message}); it is not known whether the role is started.`
      : `The run state could not be written (${message}); the role was not started.`;

  return actionFailure(Reason.runStateUnwritable, text);
}
