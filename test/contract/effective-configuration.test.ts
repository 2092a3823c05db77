// Runs Pacemaker's own tools on a configuration with templates, a group, a rule, and the same agent twice.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import type { Command, CommandOutcome, Env } from '../../src/env/env.ts';
import {
  CIB_FILE,
  findPacemakerMasters,
  queryResourcePlacement,
  readAgentConfiguration,
} from '../../src/pacemaker/cib.ts';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { makeMachine } from '../src/ganeti/machine.ts';
import { needsRoot } from './needs-root.ts';

const CIB = readFileSync(join(import.meta.dirname, '../fixtures/cib/templates.xml'), 'utf8');

/** Runs the real program on the configuration above. */
async function ask({ program, args }: Command): Promise<CommandOutcome> {
  const script = 'cat > /tmp/cib.xml; chmod 644 /tmp/cib.xml; export CIB_file=/tmp/cib.xml; exec "$@"';
  const { code, stdout, stderr } = await runInLayer(['sh', '-c', script, 'sh', program, ...args], {
    input: CIB,
    agents: false,
    check: false,
  });
  return { kind: 'exited', code, stdout, stderr, durationMs: 1 };
}

describe("the resource configuration from Pacemaker's own tools", { skip: needsRoot }, () => {
  const machine = makeMachine();
  after(() => machine.close());
  machine.put(CIB_FILE, CIB);
  const envOf = (nodename: string): Env => ({ ...machine.withHost({ nodename }), run: ask });

  it('has the meta attributes of the active clone', async () => {
    assert.equal((await readAgentConfiguration(envOf('h1')))?.notify, true);
  });

  it('shows the master resource in a group, with its type in a template', async () => {
    const placement = await queryResourcePlacement(envOf('h1'), 30_000);
    assert.ok(placement !== undefined);
    assert.deepEqual(findPacemakerMasters(placement), ['h1']);
    const [role] = placement.instances.filter(({ type }) => type === 'ganeti-master');
    assert.deepEqual(role?.containers, ['role'], 'what bans the group bans the role');
    assert.deepEqual(placement.bans, [
      {
        resource: 'role',
        node: 'h2',
        kind: 'banned',
        constraint: 'cli-ban-role-on-h2',
        why: 'banned by cli-ban-role-on-h2',
      },
    ]);
  });
});
