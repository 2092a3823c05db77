// Runs the documented pcs commands on an empty configuration. Checks the warnings of pcs and the new configuration.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { childOf, parseXml } from '../../src/pacemaker/xml.ts';
import { AGENT_RESOURCES_XML, listDifferingCibElementIds } from '../../src/setup/cib.ts';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { commandsOf, snippetText, withoutFencing } from '../lab/snippet.ts';
import { needsRoot } from './needs-root.ts';

/** Newer versions of pcs want a rule as one argument, but older versions reject that. */
const UNAVOIDABLE = /rule/i;

describe('the documented pcs commands', { skip: needsRoot }, () => {
  for (const [name, clones] of [
    ['pcs', ['ganeti-node']],
    ['pcs-promotable', ['ganeti-node', 'ganeti-master']],
  ] as const) {
    it(`for ${name} cause no avoidable warning, and set the options of the clone on the clone`, async () => {
      const commands = withoutFencing(commandsOf(snippetText(name)));
      const script = [
        'set -e',
        'cibadmin --empty >/tmp/cib.xml',
        ...commands.map((line) => line.replace(/^pcs /, 'pcs -f /tmp/cib.xml ')),
        'cat /tmp/cib.xml',
      ];
      const { stdout, stderr } = await runInLayer(['bash', '-c', script.join('\n')], { agents: true });
      const warnings = stderr.split('\n').filter((line) => /warning|deprecat/i.test(line));
      assert.deepEqual(
        warnings.filter((line) => !UNAVOIDABLE.test(line)),
        [],
      );
      for (const id of clones) {
        const clone = new RegExp(`<clone id="${id}-clone">([^]*?)</clone>`).exec(stdout)?.[1] ?? '';
        const own = clone.replace(/<primitive .*<\/primitive>/s, '');
        assert.match(own, /name="interleave" value="true"/, stdout);
        assert.match(own, new RegExp(`name="notify" value="${id === 'ganeti-node'}"`));
      }
      if (name !== 'pcs') return;
      const setup = (await parseXml(AGENT_RESOURCES_XML)) ?? assert.fail('not well-formed');
      const cib = await parseXml(stdout.slice(stdout.indexOf('<cib')));
      assert.deepEqual(
        listDifferingCibElementIds(setup, childOf(cib, 'configuration')),
        [],
        'gnt-ha setup does the same',
      );
    });
  }
});
