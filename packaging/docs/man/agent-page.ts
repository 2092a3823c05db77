// The man pages of the resource agents.

import { dirname } from 'node:path';
import { AGENTS } from '../../../ocf-metadata/agents.ts';
import { MASTER_MODES } from '../../../ocf-metadata/ganeti-master.ts';
import { NODE_MODES } from '../../../ocf-metadata/ganeti-node.ts';
import {
  DOCS_DIR,
  EVENT_LOG_FILE,
  NODE_RESOURCE_STARTED_FILE,
  SIMULATED_FAULTS_DIR,
} from '../../../src/env/paths.ts';
import type { ActionDescription, AgentDescription, ParameterDescription } from '../../../src/ocf/metadata.ts';
import { SIMULATIONS } from '../reference/agents.ts';
import { withoutMarkup } from '../reference/markdown.ts';
import { entry, heading, page, paragraph, paragraphs, title, verbatim } from './roff.ts';

export interface Edition {
  readonly version: string;
  /** YYYY-MM-DD */
  readonly date: string;
}

/** Returns the man page of an agent, for section 7. It has the same headings as the pages of resource-agents. */
export function agentPage(agent: AgentDescription, { version, date }: Edition): string {
  const name = `ocf_ganeti_${agent.name}`;
  const otherAgents = AGENTS.map((agentName) => agentName.name).filter(
    (agentName) => agentName !== agent.name,
  );
  return page([
    title({ name, section: 7, manual: 'OCF resource agents', date, source: `ganeti-ha ${version}` }),
    heading('NAME'),
    `${name.replaceAll('-', '\\-')} \\- ${agent.shortdesc}\n`,
    heading('SYNOPSIS'),
    paragraph(`${agent.name} {${[...new Set(agent.actions.map((action) => action.name))].join('|')}|usage}`),
    ...descriptionAndModes(agent),
    ...simulationFiles(agent),
    heading('SUPPORTED PARAMETERS'),
    ...agent.parameters.map(parameter),
    heading('SUPPORTED ACTIONS'),
    paragraph('The timeouts are suggested minimums.'),
    ...agent.actions.map(action),
    heading('EXAMPLE CRM SHELL'),
    verbatim(agent.examples.crmsh),
    heading('EXAMPLE PCS'),
    verbatim(agent.examples.pcs),
    heading('EXIT REASONS'),
    paragraph(
      'gnt-ha status and Pacemaker show one line for a failure or a degraded state. The line contains a reason code. To read what a code means and what to do, run for example:',
    ),
    verbatim('gnt-ha why GNH009'),
    heading('FILES'),
    entry(EVENT_LOG_FILE, [
      'The event log, with one JSON object per line. It records observations, decisions and actions, and the reasons for not acting.',
    ]),
    entry(dirname(NODE_RESOURCE_STARTED_FILE), ['The runtime state of the resources on this node.']),
    entry(SIMULATED_FAULTS_DIR, ['Simulation files.']),
    entry(DOCS_DIR, ['The manual. See how-to/agents.md and reference/reason-codes.md there.']),
    heading('SEE ALSO'),
    paragraph(
      [
        ...otherAgents.map((agentName) => `ocf_ganeti_${agentName}(7)`),
        'gnt-ha(8)',
        'ganeti-maintd(8)',
        'gnt-node(8)',
        'gnt-cluster(8)',
        'crm_mon(8)',
      ].join(', '),
    ),
  ]);
}

function parameter({ name, type, default: fallback, longdesc, shortdesc }: ParameterDescription): string {
  const kind = fallback === undefined ? type : `${type}, default ${fallback}`;
  return entry(name, [`${shortdesc} (optional, ${kind}).`, ...longdesc]);
}

function action({ name, timeoutSeconds, intervalSeconds, role, depth }: ActionDescription): string {
  const facts = [`${role === undefined ? 'Timeout' : `Role ${role}, timeout`} ${timeoutSeconds} s`];
  if (intervalSeconds !== undefined) facts.push(`interval ${intervalSeconds} s`);
  if (depth !== undefined) facts.push(`check level ${depth}`);
  return entry(name, [`${facts.join(', ')}.`]);
}

/** Returns the agent's description, with the paragraphs on its modes in a section of their own. */
function descriptionAndModes({ name, longdesc }: AgentDescription): readonly string[] {
  const isNodeAgent = name === 'ganeti-node';
  const modes = isNodeAgent ? NODE_MODES : MASTER_MODES;

  return [
    heading('DESCRIPTION'),
    paragraphs(longdesc.filter((text) => !modes.includes(text))),
    heading('PARTIAL AND FULL MODE'),
    paragraphs(modes),
    paragraph('To select full mode without gnt-ha setup, run on the Ganeti master:'),
    verbatim(`gnt-cluster add-tags ocf:ganeti-${isNodeAgent ? 'node' : 'master'}:mode:full`),
    paragraph(
      'Remove the tag to return to partial mode. In full mode, run gnt-ha pause before you stop a daemon on purpose. Full mode has no effect in observe mode.',
    ),
  ];
}

function simulationFiles({ name }: AgentDescription): readonly string[] {
  return [
    heading('SIMULATION FILES'),
    paragraph(
      'A simulation file fakes a fault on one node, so that you can see how the cluster reacts. For example:',
    ),
    verbatim(`touch ${SIMULATED_FAULTS_DIR}/${name}.monitor-fails`),
    paragraphs([
      'The file must be owned by root and writable only by root. The resulting messages say SIMULATED, but the reaction of Pacemaker is real. The death of a node cannot be simulated.',
      'The simulation ends when you remove the file, or ten minutes after the file was last modified. For a different duration of up to one day, write a line such as "for 30m" or "until 2026-01-31T12:00:00Z" into the file.',
      `The name of the file is one of these conditions. Without the prefix "${name}.", it applies to all agents on the node.`,
    ]),
    ...Object.entries(SIMULATIONS).map(([condition, effect]) => entry(condition, [withoutMarkup(effect)])),
  ];
}
