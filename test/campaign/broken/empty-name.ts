// A deliberate mistake: a command is run with an empty node name.

import type * as real from '../../../src/pacemaker/changes/attributes.ts';
import type { Broken } from './replace.ts';

export const setLocalNodeAttribute: Broken<typeof real.setLocalNodeAttribute> =
  () => async (env, name, value) => {
    await env.run({
      program: 'attrd_updater',
      args: ['--name', name, '--update', value, '--node', ''],
      timeoutMs: 5_000,
    });
    return { kind: 'done' };
  };
