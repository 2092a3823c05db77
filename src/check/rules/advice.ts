// The remedies that several checks share.

import { DOCS_DIR } from '../../env/paths.ts';
import { advise, type Remedy, RUN_ON_MASTER } from '../../problems/remedy.ts';
import type { ValueOrUnknown } from './facts.ts';

export const RUN_SETUP_ADVICE = advise('Run', 'gnt-ha setup', RUN_ON_MASTER);
export const INSPECT_PACEMAKER_ADVICE = advise('See', 'systemctl status pacemaker');
export const INSPECT_COROSYNC_ADVICE = advise('See', 'systemctl status corosync');
export const PING_LUXID_ADVICE = advise('See', 'gnt-cluster master-ping');
export const FIX_FENCE_DEVICE_ADVICE = advise(
  'Correct the fence device in the configuration file, and run',
  'gnt-ha setup',
);

/**
 * Returns the remedy for a Pacemaker setting that differs from the documented one.
 *
 * @param change How to correct the setting by hand.
 */
export function advisePacemakerSetting(change: string): Remedy {
  return [
    ...RUN_SETUP_ADVICE,
    ...advise(`If you configure Pacemaker by hand, ${change} (see ${DOCS_DIR}/how-to/pcs-crmsh.md)`),
  ];
}

/**
 * Returns the remedy for nodes that did not answer a query. If a failed query has its own remedy, that one is
 * used.
 */
export function adviseOnUnresponsiveNodes(answers: Iterable<ValueOrUnknown<unknown>>): Remedy {
  for (const answer of answers) {
    if (answer.kind === 'unknown' && answer.remedy !== undefined) return answer.remedy;
  }

  return advise(
    'Check the primary network and its MTU. If noded is stopped, run there',
    '/usr/lib/ganeti/daemon-util start ganeti-noded',
  );
}
