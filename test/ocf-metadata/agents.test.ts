// Tests the descriptions of the agents, and that generated files are up to date.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { AGENTS } from '../../ocf-metadata/agents.ts';
import { ganetiMaster } from '../../ocf-metadata/ganeti-master.ts';
import { ganetiMasterPromotable } from '../../ocf-metadata/ganeti-master-promotable.ts';
import { current, generatedFiles } from '../../packaging/docs/generated.ts';
import { readOcfCall } from '../../src/ocf/call.ts';
import { masterAgentActions, promotableAgentActions } from '../../src/ocf-actions/actions.ts';

/** The values that the longdesc of each parameter must name. */
const NAMED: Readonly<Record<string, readonly string[]>> = {
  non_candidate: ['stopped', 'error'],
  debug: ['true', 'false'],
};

for (const agent of AGENTS) {
  describe(`the description of ${agent.name}`, () => {
    for (const parameter of agent.parameters) {
      it(`names the default of ${parameter.name}, and its values`, () => {
        const words = parameter.longdesc.join(' ');
        assert.match(words, /Default: /);
        if (parameter.default !== undefined) assert.ok(words.includes(`Default: ${parameter.default}`));
        const values = NAMED[parameter.name] ?? [];
        assert.notEqual(values.length, 0);
        for (const value of values) {
          assert.ok(words.includes(value), `${value} is not explained`);
        }
      });
    }

    it('advises no timeout below ten seconds and only monitors of depth 0', () => {
      for (const { name, timeoutSeconds, depth } of agent.actions) {
        assert.ok(timeoutSeconds >= 10, name);
        if (name === 'monitor') assert.equal(depth, 0);
      }
    });

    it('names no parameter that Pacemaker treats as secret', () => {
      const names = agent.parameters.map(({ name }) => name);
      assert.deepEqual(
        names.filter((name) => ['password', 'passwd', 'user'].includes(name)),
        [],
      );
    });
  });
}

it('the description of non_candidate has the same default as the agent', () => {
  const described = ganetiMaster.parameters.find(({ name }) => name === 'non_candidate');
  assert.equal(described?.default, readOcfCall('ganeti-master', [], {}).nonCandidate);
});

/** pcs copies every advertised operation into a resource's configuration, and shows such an agent as promotable. */
const ROLE_ACTIONS = ['promote', 'demote'];

describe('the two forms of the master role', () => {
  it('differ in promote and demote: only the promotable form has them', () => {
    for (const { name, actions } of AGENTS) {
      const advertised = actions
        .map((action) => action.name)
        .filter((action) => ROLE_ACTIONS.includes(action));
      assert.deepEqual(advertised, name === 'ganeti-master-promotable' ? ROLE_ACTIONS : [], name);
      if (name !== 'ganeti-master-promotable') {
        assert.ok(
          actions.every(({ role }) => role === undefined),
          name,
        );
      }
    }
    assert.ok(ROLE_ACTIONS.every((action) => Object.hasOwn(promotableAgentActions.actions, action)));
    assert.ok(ROLE_ACTIONS.every((action) => !Object.hasOwn(masterAgentActions.actions, action)));
  });

  it('take the same parameters, except for non_candidate', () => {
    const names = ({ parameters }: typeof ganetiMaster) => parameters.map(({ name }) => name);
    assert.deepEqual(
      names(ganetiMaster).filter((name) => name !== 'non_candidate'),
      names(ganetiMasterPromotable),
    );
  });

  it('have one monitor for each role, with intervals that differ', () => {
    const monitors = ganetiMasterPromotable.actions.filter(({ name }) => name === 'monitor');
    assert.deepEqual(
      monitors.map(({ role }) => role),
      ['Promoted', 'Unpromoted'],
    );
    assert.equal(new Set(monitors.map(({ intervalSeconds }) => intervalSeconds)).size, 2);
  });
});

/** Returns the commands of a snippet. Continued lines are joined. */
function commands(text: string): string[] {
  return text
    .replaceAll(/\s*\\\n\s*/g, ' ')
    .split('\n')
    .filter((line) => line !== '' && !line.startsWith('#'));
}

describe("the agents' examples together", () => {
  for (const [shell, form] of [
    ['pcs', ''],
    ['crmsh', ''],
    ['pcs', '-promotable'],
    ['crmsh', '-promotable'],
  ] as const) {
    it(`are the lab's configuration for ${shell}${form}, without its fencing`, () => {
      const snippet = commands(
        readFileSync(join(import.meta.dirname, `../lab/snippets/${shell}${form}.txt`), 'utf8'),
      );
      const names = ['ganeti-node', `ganeti-master${form}`];
      const examples = AGENTS.filter(({ name }) => names.includes(name)).flatMap((agent) =>
        commands(agent.examples[shell]),
      );
      assert.notEqual(examples.length, 0);
      assert.deepEqual(
        examples.sort(),
        snippet.filter((command) => /ganeti-(master|node)/.test(command)).sort(),
      );
    });
  }
});

it('each generated file is as `npm run generate` writes it', () => {
  const outdated = generatedFiles().filter(({ path, text }) => current(path) !== text);
  assert.deepEqual(
    outdated.map(({ path }) => path),
    [],
  );
});
