// The pages about gnt-ha must agree with its code. Each example of output must be in the log of a scenario.

import assert from 'node:assert/strict';
import { before, describe, it } from 'node:test';
import { ALL_CHECKS } from '../../src/check/rules/all.ts';
import { HEALTH_STATES } from '../../src/health/rules/health.ts';
import { REPAIR_HEALTH_STATES } from '../../src/repair/facts.ts';
import { filesOf } from '../runner/files.ts';
import { findScenario } from '../scenarios/files.ts';
import { runScenario } from '../simulator/scenario/scenario.ts';
import { readScenarioFile } from '../simulator/scenario/scenario-file.ts';
import {
  CHECK_SHAPE,
  DECISION_SHAPE,
  INCIDENT_SHAPE,
  INSTANCE_SHAPE,
  REPAIR_EVENT_SHAPE,
  REPAIR_SHAPE,
  REPAIR_STATUS_SHAPE,
  REPORT_SHAPE,
  STATUS_SHAPE,
  WHY_SHAPE,
} from '../src/cli/json-shapes.ts';
import { readText } from './project.ts';

const GNT_HA = readText('docs/reference/commands.md');

describe('docs/reference/commands.md', () => {
  it('lists the real exit codes', () => {
    const rows = [...GNT_HA.matchAll(/^\| (\d) \| (\w+)/gm)].map(([, code, health]) => [
      health,
      Number(code),
    ]);
    assert.deepEqual(
      rows,
      HEALTH_STATES.map((state, code) => [state, code]),
    );
  });
});

const CHECK = readText('docs/reference/checks.md');

describe('docs/reference/checks.md', () => {
  it('explains every question, in the order of the code', () => {
    const documented = [...CHECK.matchAll(/^\| `([a-z-]+)` \| \S.*\. \| \S.*\. \|$/gm)].map(([, id]) => id);
    assert.deepEqual(documented, Object.keys(ALL_CHECKS));
  });
});

const PAGE = readText('docs/reference/json.md');

/** Returns the rows of the table that follows this line. Key: first column. */
function rows(line: string): ReadonlyMap<string, string> {
  const table = PAGE.split(`\n${line}\n\n`)[1]?.split('\n\n')[0] ?? '';
  const cells = table.matchAll(/^\| `(\w+)` \| (.*) \|$/gm);
  return new Map([...cells].map(([, name = '', text = '']) => [name, text]));
}

const DECISION = 'The fields of `decision`, which are also those of `pending` in `status`:';
const INCIDENTS = 'A list of the [faults that nodes reported](../how-to/hardware-faults.md):';
const INSTANCES = 'Each entry in `instances`:';
const ROUND = '`repair` prints these fields, followed by the final values of the `repairPlan` fields:';

/** Returns all names in backquotes, in their order. */
function names(text = ''): readonly string[] {
  return [...text.matchAll(/`(\w+)`/g)].map(([, name = '']) => name);
}

describe('docs/reference/json.md', () => {
  for (const [line, shape] of [
    ['`status`:', STATUS_SHAPE],
    ['`report`:', REPORT_SHAPE],
    ['`check`:', CHECK_SHAPE],
    ['`why`:', WHY_SHAPE],
    [DECISION, DECISION_SHAPE],
    ['`repairPlan`:', REPAIR_STATUS_SHAPE],
    [INSTANCES, INSTANCE_SHAPE],
    [INCIDENTS, INCIDENT_SHAPE],
  ] as const) {
    it(`documents every field of ${line} in the order of the code`, () => {
      assert.deepEqual([...rows(line).keys()], Object.keys(shape.entries));
    });
  }

  it('documents every field of a repair round in the order of the code', () => {
    const documented = [...rows(ROUND).keys(), ...rows('`repairPlan`:').keys()];
    assert.deepEqual(documented, Object.keys(REPAIR_SHAPE.entries));
  });

  it('documents every field of a node', () => {
    assert.deepEqual(
      names(rows('`status`:').get('nodes')),
      Object.keys(STATUS_SHAPE.entries.nodes.item.entries),
    );
  });

  it('documents every field of a result of check', () => {
    const documented = names(rows('`check`:').get('results'));
    assert.deepEqual(documented, Object.keys(CHECK_SHAPE.entries.results.item.entries));
  });

  it('documents every field of a decision, and every value of about and kind', () => {
    assert.deepEqual(names(rows('`why`:').get('decision')), Object.keys(DECISION_SHAPE.entries));
    for (const name of ['about', 'kind'] as const) {
      const described = rows(DECISION).get(name) ?? '';
      for (const option of DECISION_SHAPE.entries[name].options) {
        assert.ok(described.includes(`\`${option}\``), option);
      }
    }
  });

  it('documents every field of policy and next', () => {
    const documented = rows(INSTANCES);
    for (const name of ['policy', 'next'] as const) {
      const text = documented.get(name) ?? '';
      for (const field of Object.keys(INSTANCE_SHAPE.entries[name].entries)) {
        assert.ok(text.includes(`\`${field}\``), `${field} of ${name}`);
      }
    }
  });

  it('documents every event of --watch, and every field of a job event', () => {
    const text = PAGE.split('With `--watch`')[1] ?? '';
    const { entries } = REPAIR_EVENT_SHAPE;
    for (const word of [...entries.event.options, ...Object.keys(entries)]) {
      assert.ok(text.includes(`\`${word}\``), word);
    }
  });

  it('names every state of an instance', () => {
    const text = rows('`repairPlan`:').get('counts') ?? '';
    for (const state of REPAIR_HEALTH_STATES) assert.ok(text.includes(`\`${state}\``), state);
  });
});

const SCENARIO = findScenario('gnt-ha-shows-the-cluster-before-and-after-a-node-fails');
const SHOWN = /^ *# (gnt-ha (?:status|report|why).*)\n([\s\S]*)/;

interface Run {
  readonly command: string;
  readonly output: string;
}

/** Replaces timestamps. A page must not become outdated because something takes a little longer. */
function withoutTimes(text: string): string {
  return text.replaceAll(/\d{4}-\d\d-\d\d [\d:]+ UTC/g, 'TIME');
}

/** Returns what each `gnt-ha` command of the scenario printed. */
async function runs(): Promise<readonly Run[]> {
  const { text: log } = await runScenario(readScenarioFile(SCENARIO).scenario);
  return log.split(/^ +[\d.]+ {2}- +> /m).flatMap((part) => {
    const [command = '', ...lines] = part.split('\n');
    const printed = lines.flatMap((line) => / gnt-ha: (.*)$/.exec(line)?.[1] ?? []);
    if (!/^exit \d+$/.test(printed.at(-1) ?? '')) return [];
    return [
      {
        command: command.replace('gnt-ha master', 'gnt-ha'),
        output: withoutTimes(printed.slice(0, -1).join('\n')),
      },
    ];
  });
}

/** Returns the code blocks that begin with a `gnt-ha` command. */
function shown(text: string): readonly Run[] {
  return [...text.matchAll(/^```\w*\n([\s\S]*?)^```$/gm)].flatMap(([, block = '']) => {
    const [, command = '', output = ''] = SHOWN.exec(block) ?? [];
    return command === '' ? [] : [{ command, output: withoutTimes(output.trimEnd()) }];
  });
}

describe('the documentation shows real output of gnt-ha', () => {
  let printed: readonly Run[] = [];
  before(async () => {
    printed = await runs();
  });
  for (const file of ['README.md', ...filesOf('docs/**/*.md')]) {
    for (const { command, output } of shown(readText(file))) {
      it(`for ${command} in ${file}`, () => {
        const same = printed.filter((run) => run.command === command);
        assert.ok(same.length > 0, `${SCENARIO} has no such command`);
        // Three dots at the end mean that the page leaves out the rest.
        const isComplete = same.some((run) => run.output === output);
        const begin = /^([\s\S]*\n)\.\.\.$/.exec(output)?.[1];
        const isBeginning = begin !== undefined && same.some((run) => run.output.startsWith(begin));
        if (!isComplete && !isBeginning) assert.equal(output, same[0]?.output);
      });
    }
  }

  it('in at least one example in the tutorial', () => {
    assert.ok(shown(readText('docs/tutorials/getting-started.md')).length > 0);
  });
});
