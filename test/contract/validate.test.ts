// Tests the check of the agents' parameters through the real crm_resource --validate.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { AGENTS } from '../../ocf-metadata/agents.ts';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { needsRoot } from './needs-root.ts';

for (const { name } of AGENTS) {
  describe(`crm_resource --validate of ${name}`, { skip: needsRoot }, () => {
    function validate(...options: readonly string[]) {
      const agent = ['--class', 'ocf', '--provider', 'ganeti', '--agent', name];
      const words = options.flatMap((option) => ['--option', option]);
      return runInLayer(['crm_resource', '--validate', ...agent, ...words, '--output-as=xml'], {
        agents: true,
        check: false,
      });
    }

    it('accepts valid parameters', async () => {
      const { code, stdout } = await validate('debug=true');
      assert.equal(code, 0, stdout);
    });

    it('rejects an invalid parameter as a configuration error, and names it in the reason', async () => {
      const { code, stdout } = await validate('non_candidate=half');
      assert.equal(code, 6, stdout);
      assert.match(stdout, /reason="GNH002 [^"]*non_candidate=half[^"]*"/);
    });
  });
}
