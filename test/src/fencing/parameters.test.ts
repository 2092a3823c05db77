// Tests how fence_ganeti reads its parameters, and the metadata that it prints.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { describe, it } from 'node:test';
import {
  FENCE_ACTIONS,
  FENCE_PARAMETERS,
  formatFenceMetadata,
  parseFenceOptions,
  parseParameterLines,
  toFenceSettings,
} from '../../../src/fencing/parameters.ts';
import { programCommand } from '../../programs/agent-run.ts';

/** What pacemaker-fenced 2.1.5 writes, for a device with the parameter `delay`. */
const FROM_PACEMAKER = 'delay=3\nnodename=h2\naction=off\nport=h2\n';

describe('the parameters of fence_ganeti', () => {
  it('are the same from Pacemaker and on the command line', () => {
    const fromLines = toFenceSettings(parseParameterLines(FROM_PACEMAKER));
    const options = parseFenceOptions(['-o', 'off', '--plug=h2', '--delay', '3']);
    assert.ok(options.kind === 'ok');
    assert.deepEqual(fromLines, toFenceSettings(options.value));
    assert.ok(fromLines.kind === 'ok');
    assert.deepEqual(fromLines.value, {
      action: 'off',
      node: 'h2',
      oobProgram: undefined,
      powerTimeoutMs: 40_000,
      delayMs: 3_000,
    });
  });

  it('follow the rules of the fence agents: comments are ignored, and the last value counts', () => {
    assert.deepEqual(parseParameterLines('#plug=h1\n\n plug=h2\nplug=h3=x\nnothing\n'), { plug: 'h3=x' });
  });

  const nodes: readonly (readonly [string, string | undefined])[] = [
    ['nodename=h1', 'h1'],
    ['port=h2\nnodename=h1', 'h2'],
    ['plug=h3\nport=h2\nnodename=h1', 'h3'],
    ['plug=\nnodename=h1', 'h1'],
    ['', undefined],
  ];
  for (const [lines, node] of nodes) {
    it(`name the node ${node} in ${JSON.stringify(lines)}`, () => {
      const parsed = toFenceSettings(parseParameterLines(`action=off\n${lines}`));
      assert.ok(parsed.kind === 'ok');
      assert.equal(parsed.value.node, node);
    });
  }

  it('are refused if the action is missing or unknown, or a number is invalid', () => {
    for (const text of [
      'plug=h2',
      'action=destroy',
      'action=off\ndelay=-1',
      'action=off\npower_timeout=1m',
    ]) {
      assert.equal(toFenceSettings(parseParameterLines(text)).kind, 'failed', text);
    }
    assert.equal(parseFenceOptions(['--plugs', 'h2']).kind, 'failed');
  });
});

/** The rules of lib/metadata.rng in the fence agents. */
describe('the metadata of fence_ganeti', () => {
  const xml = formatFenceMetadata();

  it('has the elements of a fence agent in their order', () => {
    const top =
      /<resource-agent name="fence_ganeti" shortdesc="[^"]+">\n<longdesc>[^<]+<\/longdesc>\n<vendor-url>/;
    assert.match(xml, top);
    const parameter =
      /<parameter name="\w+" unique="[01]" required="[01]"( obsoletes="port"| deprecated="1")?>\n<getopt mixed="[^"]+"\/>\n<content type="(boolean|string|second)"( default="[^"]*")?\/>\n<shortdesc lang="en">[^<]+<\/shortdesc>\n<\/parameter>/g;
    assert.equal(xml.match(parameter)?.length, FENCE_PARAMETERS.length);
    assert.equal(xml.match(/<action name="[a-z-]+"( automatic="0")?\/>/g)?.length, FENCE_ACTIONS.length);
  });

  it('is printed for Pacemaker and on the command line', () => {
    const [file = '', ...args] = programCommand('fence_ganeti');
    const asked = spawnSync(file, args, { input: 'action=metadata\n', encoding: 'utf8' });
    assert.equal(asked.stdout, xml);
    assert.equal(spawnSync(file, [...args, '-o', 'metadata'], { encoding: 'utf8' }).stdout, xml);
  });
});

it('fence_ganeti without an action switches nothing off, and fails', () => {
  const [file = '', ...args] = programCommand('fence_ganeti');
  const { status, stderr } = spawnSync(file, args, { input: 'nodename=h2\n', encoding: 'utf8' });
  assert.equal(status, 1);
  assert.match(stderr, /^ERROR: action must be one of .*Nothing was done\.$/m);
});
