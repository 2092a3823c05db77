// Generates docs/reference/agents.md from the agents' metadata.

import { AGENTS } from '../../../ocf-metadata/agents.ts';
import { SIMULATED_FAULTS_DIR } from '../../../src/env/paths.ts';
import { FENCE_AGENT_LONGDESC, FENCE_PARAMETERS } from '../../../src/fencing/parameters.ts';
import type { AgentDescription } from '../../../src/ocf/metadata.ts';
import type { ExitCode } from '../../../src/ocf/result.ts';
import type { SIMULATED_FAULT_NAMES } from '../../../src/ocf/simulation.ts';
import { code, definitions, page, plain, table } from './markdown.ts';

const EXIT_CODES: Readonly<Record<ExitCode, readonly [meaning: string, reaction: string]>> = {
  '0': ['success, or running', 'none'],
  '1': ['failed, or the state is unknown', 'restarts the resource, on the same node if possible'],
  '2': ['`validate-all` at level 10 found no Ganeti cluster', 'moves the resource away'],
  '3': ['unknown action', 'treats the action as failed'],
  '4': ['the agent does not run as root', 'moves the resource away'],
  '5': ['Ganeti is not installed, or `non_candidate=error` applies', 'moves the resource away'],
  '6': ['a parameter is invalid on every node', 'stops the resource everywhere'],
  '7': ['not running', 'starts the resource if it should run'],
  '8': ['promoted', 'none'],
  '9': ['promoted, but failed', 'demotes, restarts and promotes the resource'],
  '190': ['running, but degraded', 'shows the reason'],
  '191': ['promoted, but degraded', 'shows the reason'],
};

/** The effect of each condition of a simulation file. The man pages show these texts too. */
export const SIMULATIONS: Readonly<Record<(typeof SIMULATED_FAULT_NAMES)[number], string>> = {
  'monitor-fails': 'The `monitor` action fails. With `on-fail=fence`, **the node is fenced**.',
  'start-fails': 'The `start` action fails.',
  'stop-fails': 'The `stop` action fails. After a failed stop of the master role, **the node is fenced**.',
  'master-daemon-down': 'In full mode, the monitor of the master role fails as if luxid were dead.',
  'master-ip-missing': 'In full mode, the monitor of the master role fails as if the master IP were missing.',
  'not-candidate': 'The node does not take the master role.',
  'luxi-hangs':
    'The agents submit no job, so they mark no node offline. In full mode, the monitor of the master role also fails.',
  'votes-unreachable': 'The agents do not ask the other candidates which node is the master.',
  'fencing-unproven': 'Fencing is not accepted as proof that a node is dead.',
};

const SIMULATION_LINES = {
  'for 30m':
    'This long after the file was modified. The units are `d`, `h`, `m` and `s`, or words such as `min`, and can be combined as in `1h30m`.',
  'until 2026-01-31T12:00Z': 'At this time, which needs a zone such as `Z` or `+01:00`.',
};

export function agentsPage(): string {
  return page(
    '# OCF resource agents and fence agent',
    '`gnt-ha setup` configures Pacemaker for you. You need this page if you [configure it manually](../how-to/pcs-crmsh.md) instead. The agents read most of their settings from [cluster tags](tags.md), including [partial and full mode](../how-to/agents.md).',
    ...AGENTS.flatMap(sections),
    '## Exit codes',
    'A failed or degraded result comes with a [reason code](reason-codes.md).',
    definitions(['code', 'meaning', "Pacemaker's reaction"], EXIT_CODES),
    '## Simulated faults',
    `A file in ${code(SIMULATED_FAULTS_DIR)} with one of these names [simulates a fault](../how-to/agents.md#simulate-a-fault) on that node, by default for ten minutes.`,
    definitions(['condition', 'effect'], SIMULATIONS),
    'The file may be empty, or have one of the following lines. `#` begins a comment. A simulation ends at most one day after its file was modified.',
    definitions(['line', 'end of the simulation'], SIMULATION_LINES),
    'Beside such a line, any other text is a note. A file is refused with [GNH010](reasons/GNH010.md) if it has text but no such line, two such lines, an invalid duration or time, or more than 16 MiB.',
    '## fence_ganeti',
    ...FENCE_AGENT_LONGDESC.map(plain),
    table(
      ['parameter', 'option', 'meaning', 'default'],
      FENCE_PARAMETERS.map((parameter) => [
        code(parameter.name),
        code(parameter.option),
        plain(parameter.description),
        String(parameter.default ?? ''),
      ]),
    ),
  );
}

function sections(agent: AgentDescription): readonly string[] {
  const parameters = agent.parameters.map(({ name, longdesc, default: fallback }) => [
    code(name),
    plain(longdesc.join(' ')),
    String(fallback ?? ''),
  ]);
  const actions = agent.actions.map(({ name, role, timeoutSeconds, intervalSeconds, depth }) => [
    code(name),
    ...[role, timeoutSeconds, intervalSeconds, depth].map((value) => String(value ?? '')),
  ]);
  return [
    `## ocf:ganeti:${agent.name}`,
    ...agent.longdesc.map(plain),
    table(['parameter', 'meaning', 'default'], parameters),
    table(['action', 'role', 'minimum timeout (s)', 'interval (s)', 'check level'], actions),
  ];
}
