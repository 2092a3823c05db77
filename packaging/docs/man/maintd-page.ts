// The man page of the maintenance daemon.

import { EXIT_FAILURE, EXIT_NOT_MASTER } from '../../../src/daemon/daemon.ts';
import { createMaintdCommand } from '../../../src/daemon/options.ts';
import { EVENT_LOG_FILE, MAINTD_LOG_FILE } from '../../../src/env/paths.ts';
import { MAINTD_REASON_TRAIL_TEXT } from '../../../src/ganeti/job-preconditions.ts';
import { HTTP_ROUTES, INCIDENT_FIELDS } from '../reference/http.ts';
import { withoutMarkup } from '../reference/markdown.ts';
import type { Edition } from './agent-page.ts';
import { optionEntry } from './gnt-ha-page.ts';
import { entry, heading, page, paragraph, title, verbatim } from './roff.ts';

/** Generates ganeti-maintd(8) from the same description as the help of `ganeti-maintd`. */
export function maintdPage({ version, date }: Edition): string {
  const command = createMaintdCommand();
  return page([
    title({
      name: 'ganeti-maintd',
      section: 8,
      manual: 'System administration',
      date,
      source: `ganeti-ha ${version}`,
    }),
    heading('NAME'),
    `ganeti\\-maintd \\- ${command.description()}\n`,
    heading('SYNOPSIS'),
    '.B ganeti\\-maintd\n[\n.I options\n]\n',
    heading('DESCRIPTION'),
    paragraph(
      'The maintenance daemon of ganeti-ha. It repairs instances on failed or drained nodes, as far as their repair policy allows. It also restarts crashed guests, sends notifications and serves the status page. If configured, it evacuates nodes that report a fault and balances the cluster.',
    ),
    paragraph(
      'You do not need to start the daemon yourself. The ganeti-master agent starts it on the Ganeti master, and restarts it at the next monitor if it has died. The daemon exits when the node gives up the master role.',
    ),
    paragraph(
      'With Pacemaker, the agent has already verified that this node is the master. Without Pacemaker, the daemon asks all nodes, and starts only if more than half of them report this node as the master.',
    ),
    paragraph(
      `Each of its jobs has the reason ${MAINTD_REASON_TRAIL_TEXT}, for job filters. See gnt-filter(8).`,
    ),
    paragraph('To turn off repairs, balancing and the reaction to faults, run:'),
    verbatim('gnt-ha setup --set repairs.enabled=false'),
    heading('OPTIONS'),
    ...command.options.map(optionEntry),
    entry('--version', ['Prints the version of ganeti-ha.']),
    entry('--help', ['Prints the options.']),
    heading('HTTP'),
    paragraph(
      'The daemon answers GET and HEAD requests, without a login and without TLS. It answers only the nodes of the cluster and the networks in the setting web.allow.',
    ),
    ...Object.entries(HTTP_ROUTES).map(([path, [type, content]]) =>
      entry(path, [`${withoutMarkup(content)} The content type is ${type}.`]),
    ),
    paragraph('Each incident in /1/status has these fields:'),
    ...Object.entries(INCIDENT_FIELDS).map(([field, meaning]) => entry(field, [withoutMarkup(meaning)])),
    heading('EXIT STATUS'),
    entry('0', ['The daemon has started in the background or, with -f, has been stopped.']),
    entry(`${EXIT_FAILURE}`, ['The daemon did not start, for example because it is already running.']),
    entry(`${EXIT_NOT_MASTER}`, [
      'This node is not the Ganeti master, has lost the vote, or has given up the master role.',
    ]),
    heading('FILES'),
    entry(MAINTD_LOG_FILE, ['The log of the daemon.']),
    entry(EVENT_LOG_FILE, ['Every repair, and why an instance was not repaired. See: gnt-ha report --log']),
    heading('SEE ALSO'),
    paragraph(
      'gnt-ha(8), ocf_ganeti_ganeti-master(7), ocf_ganeti_ganeti-master-promotable(7), gnt-cluster(8), harep(1)',
    ),
  ]);
}
