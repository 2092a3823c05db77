// The outcome of a drill, in the same form as that of its scenario.

import type { Lab } from '../lab.ts';
import { summarizeActions } from './compared-actions.ts';
import { extractDecisions } from './decisions.ts';
import { fencingsSince, type HistoryMark, logLinesSince, readEventLogsSince } from './invariants.ts';
import { actionsInLog } from './pacemaker-actions.ts';
import type { Outcome } from './scenario-comparison.ts';

/** Reads the event logs and pacemaker.log of all hosts, also of hosts that are off. */
export function outcomeSince(lab: Lab, mark: HistoryMark): Outcome {
  const lines = lab.hosts.flatMap((host) => logLinesSince(lab, mark, host));
  const cuts = fencingsSince(lab, mark).map(({ t, host }) => ({ at: t * 1000, host }));
  return {
    decided: extractDecisions(readEventLogsSince(lab, mark)),
    acted: summarizeActions(actionsInLog(lines, mark.since * 1000), cuts),
  };
}
