// Builds the errors that any OCF action reports if this node's ssconf or state files are unusable.

import { GANETI_DATA_DIR } from '../env/paths.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import type { Remedy } from '../problems/remedy.ts';
import { type ActionResult, actionFailure } from './result.ts';

/**
 * Builds the problem "this node belongs to no Ganeti cluster".
 *
 * @param consequence The end of the message, such as `the role was not started`.
 */
export function describeNodeWithoutCluster(consequence: string): Problem {
  const text = `No Ganeti cluster below ${GANETI_DATA_DIR}; ${consequence}.`;
  return { code: Reason.noCluster, text };
}

/**
 * Builds the problem for unusable ssconf files.
 *
 * @param found What is wrong with the files.
 * @param consequence The end of the message, such as `the role was not started`.
 */
export function describeBadSsconf(found: string, consequence: string, remedy?: Remedy): Problem {
  return { code: Reason.ssconfUnreadable, text: `${found}; ${consequence}.`, remedy };
}

/**
 * Builds the OCF failure for an inaccessible state file. That file records whether the resource is started on
 * this node.
 */
export function failForInaccessibleStateFile(access: 'read' | 'write', message: string): ActionResult {
  const text =
    access === 'read'
      ? `The run state cannot be read (${message}); it is not known whether the role is started.`
      : `The run state could not be written (${message}); the role was not started.`;

  return actionFailure(Reason.runStateUnwritable, text);
}
