// What a remote node tells Pacemaker before its daemon stops. The drill `remote-nodes` shows Pacemaker's answer.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import { prepareRemoteDaemonStop } from '../../../src/maintenance/remote-stop.ts';
import { OBSERVE_ONLY_TAG } from '../../../src/permissions/rules/observe-only.ts';
import { exited } from '../../simulator/pacemaker/crm-tools.ts';
import { idleCluster } from '../idle-cluster.ts';

interface Given {
  readonly tags?: string[];
  readonly isConnected?: boolean;
  readonly isUnmanaged?: boolean;
  /** Whether Pacemaker does nothing, as while it waits for a fencing. */
  readonly isStuck?: boolean;
}

/** Returns the outcome, and the node attributes that were set, in their order. */
async function stopDaemon({ tags = [], isConnected = true, isUnmanaged, isStuck }: Given = {}) {
  const attributes: string[] = [];
  const answer = (program: string, args: readonly string[]): string => {
    if (program === 'crm_attribute') attributes.push(...(args.join(' ').match(/(?<=--name=)\w+/) ?? []));

    const running = attributes.includes('standby') && !isStuck ? 0 : 1;
    const maintenance = attributes.includes('maintenance') || isUnmanaged ? 1 : 0;
    const outputs: Readonly<Record<string, string>> = {
      crm_node: 'h3\n',
      crm_mon: `<result><nodes><node name="h3" resources_running="${running}"/></nodes></result>`,
      cibadmin: `<node_state uname="h3" node_in_maintenance="${maintenance}"/>`,
    };
    return outputs[program] ?? '';
  };
  const run: Env['run'] = async ({ program, args }) =>
    isConnected ? exited(0, answer(program, args)) : exited(102, '', 'Not connected');

  const cluster = await idleCluster({ tags });
  const { kind } = await cluster.on('h3', (env) => prepareRemoteDaemonStop({ ...env, run }));
  return [kind, ...attributes];
}

describe('before its daemon stops, a remote node', () => {
  it('has its resources stopped, and then enters maintenance mode', async () => {
    assert.deepEqual(await stopDaemon(), ['done', 'standby', 'maintenance']);
  });

  it('gives up if its resources keep running, and leaves them managed', async () => {
    assert.deepEqual(await stopDaemon({ isStuck: true }), ['failed', 'standby']);
  });

  it('changes nothing in observe mode, in maintenance mode, or without a connection', async () => {
    for (const given of [{ tags: [OBSERVE_ONLY_TAG] }, { isUnmanaged: true }, { isConnected: false }]) {
      assert.deepEqual(await stopDaemon(given), ['done']);
    }
  });
});
