// The man pages of the resource agents.

import { dirname } from 'node:path';
import { AGENTS } from '../../../ocf-metadata/agents.ts';
import { EVENT_LOG_FILE, NODE_RESOURCE_STARTED_FILE, SIMULATED_FAULTS_DIR } from '../../../src/env/paths.ts';
import type { ActionDescription, AgentDescription, ParameterDescription } from '../../../src/ocf/metadata.ts';
import { SIMULATED_FAULT_NAMES } from '../../../src/ocf/simulation.ts';
import { REASON_CODE_DEFINITIONS } from '../../../src/problems/reasons.ts';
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
    heading('DESCRIPTION'),
    paragraphs(agent.longdesc),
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
      'gnt-ha status and Pacemaker show one line for a failure or a degraded state. The line begins with one of these codes.',
    ),
    ...reasonsOf(agent.name).map(([code, words]) => entry(code, [`${words}.`])),
    heading('SIMULATION'),
    paragraph(
      `A file in ${SIMULATED_FAULTS_DIR} simulates a fault, so that you can see how the cluster reacts. The name of the file is one of the conditions below. Prefix the name with "${agent.name}." to affect only this agent. The file must be owned by root and writable only by root. The simulation ends ten minutes after the file was created, unless the file contains a line such as "for 30m" or "until 2026-01-31T12:00:00Z". Every simulated result says SIMULATED in its reason. The death of a node cannot be simulated.`,
    ),
    paragraph(`${SIMULATED_FAULT_NAMES.join(', ')}`),
    heading('FILES'),
    entry(EVENT_LOG_FILE, [
      'The event log, with one JSON object per line. It records observations, decisions and actions, and the reasons for not acting.',
    ]),
    entry(dirname(NODE_RESOURCE_STARTED_FILE), ['The runtime state of the resources on this node.']),
    entry(SIMULATED_FAULTS_DIR, ['Simulation files.']),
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

/**
 * Returns the codes that this agent can report. GNH1xx belongs to the master agents, GNH2xx to ganeti-node, and
 * GNH35x to the promotable agent. All agents share the others.
 */
function reasonsOf(agent: string): [string, string][] {
  const foreign = agent === 'ganeti-node' ? 'GNH1' : 'GNH2';
  const switchover = agent === 'ganeti-master-promotable' ? undefined : 'GNH35';
  return Object.entries(REASON_CODE_DEFINITIONS)
    .map(([code, { title }]): [string, string] => [code, title])
    .filter(
      ([code]) => !code.startsWith(foreign) && (switchover === undefined || !code.startsWith(switchover)),
    );
}
