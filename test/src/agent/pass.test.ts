import assert from 'node:assert/strict';
import { it } from 'node:test';
import { runPass } from '../../../src/agent/pass.ts';
import type { Env } from '../../../src/env/env.ts';
import { realEnv } from '../../../src/env/real.ts';
import { readCall, readParameters } from '../../../src/ocf/call.ts';

it('an internal error in a pass is returned as a reason and logged, not thrown', async () => {
  const logged: string[] = [];
  const real = realEnv({}, (_level, message) => logged.push(message));
  const files = {
    ...real.files,
    list: () => {
      throw new RangeError('Invalid time value');
    },
    remove: () => ({ kind: 'done' }) as const,
  };
  const env: Env = { ...real, files };
  const reasons = await runPass(
    {
      env,
      call: readCall('ganeti-node', ['monitor'], {}),
      parameters: readParameters({}).parameters,
      simulations: { active: () => undefined, refused: [] },
    },
    { trigger: 'monitor', notifiedFenced: [], passWaitMs: 0 },
  );
  assert.deepEqual(
    reasons.map(({ code }) => code),
    ['GNH011'],
  );
  assert.match(reasons[0]?.text ?? '', /Invalid time value/);
  assert.match(logged.join('\n'), /GNH011.*monitor.*Invalid time value/);
});
