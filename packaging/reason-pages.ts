// The line "Given by" of each reason's page, from the table of codes.

import { isReasonCode, type Origin, REASONS } from '../src/ocf/reasons.ts';

const SHOWN = '`gnt-ha status`, the page, the metrics and the notifications';

const GIVEN_BY: Readonly<Record<Origin, string>> = {
  view: `${SHOWN}, for as long as it holds`,
  monitor: `${SHOWN}, for as long as the monitor of a node finds it`,
  daemon: `${SHOWN}, for as long as the maintenance daemon finds it`,
  action: `${SHOWN}, for some minutes after an action of an agent has failed with it`,
  event: `${SHOWN}, for three minutes after it has happened`,
  command: 'the answer to a command that somebody has typed',
};

/** `read` returns the page as it is now. Its third line is replaced. */
export function reasonPages(
  read: (path: string) => string | undefined,
): readonly { path: string; text: string }[] {
  return Object.keys(REASONS)
    .filter(isReasonCode)
    .map((code) => {
      const path = `docs/reasons/${code}.md`;
      const lines = (read(path) ?? '\n\n\n').split('\n');
      return { path, text: lines.with(2, `Given by: ${GIVEN_BY[REASONS[code].origin]}.`).join('\n') };
    });
}
