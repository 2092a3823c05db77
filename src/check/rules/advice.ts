// The remedies that several checks share.

import { DOCS_DIR } from '../../env/paths.ts';
import type { Answer } from './facts.ts';

export const RUN_SETUP = 'Run on the master: gnt-ha setup';
export const SEE_PACEMAKER = 'See: systemctl status pacemaker';
export const SEE_COROSYNC = 'See: systemctl status corosync';
export const SEE_LUXID = 'See: gnt-cluster master-ping';
export const CORRECT_DEVICE = 'Correct the fence device in the configuration file, and run: gnt-ha setup';

/** The remedy for a setting in Pacemaker that differs from the documented one. `change`: how to fix it by hand. */
export function adviseSetting(change: string): string {
  return `${RUN_SETUP} # If you configure Pacemaker by hand, ${change} (see ${DOCS_DIR}/how-to/pcs-crmsh.md)`;
}

/** Returns the remedy for the nodes that have not given these answers. */
export function adviseSilent(answers: Iterable<Answer<unknown>>): string {
  const [known] = [...answers].flatMap((answer) => (answer.kind === 'unknown' && answer.remedy) || []);
  return known ?? 'If that node is not just busy, run there: /usr/lib/ganeti/daemon-util start ganeti-noded';
}
