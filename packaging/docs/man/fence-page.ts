// The man page of the fence agent.

import {
  FENCE_AGENT_LONGDESC,
  FENCE_AGENT_SHORTDESC,
  FENCE_PARAMETERS,
} from '../../../src/fencing/parameters.ts';
import type { Edition } from './agent-page.ts';
import { entry, heading, page, paragraph, paragraphs, title, verbatim } from './roff.ts';

/** Generates fence_ganeti(8) from the same parameters as its metadata. */
export function fencePage({ version, date }: Edition): string {
  return page([
    title({
      name: 'fence_ganeti',
      section: 8,
      manual: 'System administration',
      date,
      source: `ganeti-ha ${version}`,
    }),
    heading('NAME'),
    `fence_ganeti \\- ${FENCE_AGENT_SHORTDESC}\n`,
    heading('SYNOPSIS'),
    '.B fence_ganeti\n\\-o\n.I action\n[\n\\-n\n.I node\n] [\n.I options\n]\n',
    heading('DESCRIPTION'),
    paragraphs(FENCE_AGENT_LONGDESC),
    paragraph(
      'Pacemaker writes the parameters to standard input, one name=value on each line. On the command line they are options.',
    ),
    heading('PARAMETERS'),
    ...FENCE_PARAMETERS.map(({ name, option, description, default: fallback }) =>
      entry(`${name} (${option})`, [
        `${description}${fallback === undefined ? '' : `; default ${fallback}`}.`,
      ]),
    ),
    heading('EXIT STATUS'),
    entry('0', ['The action succeeded. For the status action, the node is on.']),
    entry('1', ['The action failed, or the state of the node is unknown. Standard error says why.']),
    entry('2', ['For the status action, the node is off.']),
    heading('EXAMPLE'),
    verbatim('gnt-ha setup --fence ganeti-oob'),
    heading('SEE ALSO'),
    paragraph('gnt-node(8), gnt-cluster(8), gnt-ha(8), stonith_admin(8)'),
  ]);
}

export function fenceWaitPage({ version, date }: Edition): string {
  const name = 'fence_ganeti_wait';
  return page([
    title({ name, section: 8, manual: 'System administration', date, source: `ganeti-ha ${version}` }),
    heading('NAME'),
    `${name} \\- delays the fencing of a Ganeti node that may return\n`,
    heading('DESCRIPTION'),
    paragraph(
      'This agent does not control power. gnt-ha setup puts it before the real device in each fencing level. It delays fencing during a pause, and while the node may return, unless the cluster has a watchdog. It also asks whether the node has power, because only a node whose power the fencing has cut is switched on automatically. It fails if no real device follows it.',
    ),
    heading('PARAMETERS'),
    entry('level', ['The number in the name of the device, which must be ganeti-wait-NUMBER.']),
    heading('SEE ALSO'),
    paragraph('gnt-ha(8), and how-to/maintenance.md in the documentation of ganeti-ha'),
  ]);
}
