import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import {
  CHECK_SHAPE,
  DECISION_SHAPE,
  INCIDENT_SHAPE,
  INSTANCE_SHAPE,
  REPAIR_EVENT_SHAPE,
  REPAIR_SHAPE,
  REPAIR_STATUS_SHAPE,
  STATUS_SHAPE,
  WHY_SHAPE,
} from '../../src/cli/shapes.ts';
import { HEALTH_STATES } from '../../src/repair/texts.ts';

const PAGE = readFileSync(join(import.meta.dirname, '../../docs/json.md'), 'utf8');

/** Returns the rows of the table that follows this line. Key: first column. */
function rows(line: string): ReadonlyMap<string, string> {
  const table = PAGE.split(`\n${line}\n\n`)[1]?.split('\n\n')[0] ?? '';
  const cells = table.matchAll(/^\| `(\w+)` \| (.*) \|$/gm);
  return new Map([...cells].map(([, name = '', text = '']) => [name, text]));
}

const DECISION = 'A decision, and `pending` of a node in `status`:';
const INCIDENTS = 'A list of the [faults that nodes reported](incidents.md):';
const INSTANCES = 'Each of `instances`:';
const ROUND = '`repair` prints the fields of `repair status` as they are at its end, and before them:';

/** Returns all names in backquotes, in their order. */
function names(text = ''): readonly string[] {
  return [...text.matchAll(/`(\w+)`/g)].map(([, name = '']) => name);
}

describe('docs/json.md', () => {
  for (const [line, shape] of [
    ['`status`:', STATUS_SHAPE],
    ['`check`:', CHECK_SHAPE],
    ['`why`:', WHY_SHAPE],
    [DECISION, DECISION_SHAPE],
    ['`repair status`:', REPAIR_STATUS_SHAPE],
    [INSTANCES, INSTANCE_SHAPE],
    [INCIDENTS, INCIDENT_SHAPE],
  ] as const) {
    it(`documents every field of ${line} in the order of the code`, () => {
      assert.deepEqual([...rows(line).keys()], Object.keys(shape.entries));
    });
  }

  it('documents every field of a repair round in the order of the code', () => {
    const documented = [...rows(ROUND).keys(), ...rows('`repair status`:').keys()];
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
      for (const option of DECISION_SHAPE.entries[name].options)
        assert.ok(described.includes(`\`${option}\``), option);
    }
  });

  it('documents every field of problem, policy and next', () => {
    const documented = rows(INSTANCES);
    for (const name of ['problem', 'policy', 'next'] as const) {
      const text = documented.get(name) ?? '';
      for (const field of Object.keys(INSTANCE_SHAPE.entries[name].entries))
        assert.ok(text.includes(`\`${field}\``), `${field} of ${name}`);
    }
  });

  it('documents every event of --watch, and every field of a job event', () => {
    const text = PAGE.split('With `--watch`')[1] ?? '';
    for (const { entries } of REPAIR_EVENT_SHAPE.options) {
      assert.ok(text.includes(`\`${entries.event.literal}\``), entries.event.literal);
      if (entries.event.literal !== 'job') continue;
      for (const field of Object.keys(entries)) assert.ok(text.includes(`\`${field}\``), field);
    }
  });

  it('names every state of an instance', () => {
    const text = rows('`repair status`:').get('counts') ?? '';
    for (const state of HEALTH_STATES) assert.ok(text.includes(`\`${state}\``), state);
  });
});
