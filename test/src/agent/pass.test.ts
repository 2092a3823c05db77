import assert from 'node:assert/strict';
import { it } from 'node:test';
import { runPass } from '../../../src/agent/pass.ts';
import type { Env } from '../../../src/env/env.ts';
import { realEnv } from '../../../src/env/real.ts';
import { readCall, readParameters } from '../../../src/ocf/call.ts';
import { inWorld } from '../../agents/in-world.ts';
import { fence, watchingMaster } from '../../agents/watching-master.ts';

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

inWorld('the monitor succeeds if the saved observations contain an invalid timestamp', {}, async (world) => {
  await watchingMaster(world);
  fence(world, 'h3');
  await world.run('ganeti-node', 'monitor');
  const path = '/run/ganeti-ha/observations.json';
  world.put(path, (world.read(path) ?? '').replace(/"firstSeenMs":\d+/g, '"firstSeenMs":1e20'));
  world.remove('/run/ganeti-ha/unchanged.json');
  const run = await world.run('ganeti-node', 'monitor');
  assert.ok(run.code === 0 || run.code === 190, run.stderr);
});
