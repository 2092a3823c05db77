// Names the node attributes of ganeti-ha, and reads whether the connection to a remote node is disabled.

import type { Env } from '../env/env.ts';
import { runTool } from '../env/tools.ts';

/** A location rule on this node attribute keeps the master role away from nodes that are no candidates. */
export const CANDIDATE_ATTRIBUTE = 'ganeti-master-candidate';

/** A node that rejects the master cannot be asked. With this it says that it follows that master, and runs no guest. */
export const GIVEN_WAY_ATTRIBUTE = 'ganeti-given-way-to';

/** A node sets this after `reboot` or `poweroff`. The value identifies that shutdown. */
export const GOING_DOWN_ATTRIBUTE = 'ganeti-going-down';

/** The master copies that value here when it has no more instances to migrate from the node. */
export const MAY_GO_ATTRIBUTE = 'ganeti-may-go-down';

/** A node has this mark for as long as it cannot write its files, or cannot run the maintenance daemon. */
export const SICK_ATTRIBUTE = 'ganeti-sick';

/** A sick master sets this mark on itself and on its successor. */
export const HANDOVER_ATTRIBUTE = 'ganeti-master-handover';

export const CRM_TIMEOUT_MS = 10_000;

/** False also if Pacemaker does not answer. */
export async function isConnectionDisabled(env: Env, node: string): Promise<boolean> {
  const { value = '' } = await runTool(
    env,
    ['crm_resource', '-r', node, '--meta', '-g', 'target-role'],
    CRM_TIMEOUT_MS,
  );
  return /^stopped$/im.test(value);
}
