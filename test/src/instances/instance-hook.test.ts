// Tests how the instance hook reads its facts from its variables and from local files.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import {
  GANETI_DATA_DIR,
  HOST_SHUTTING_DOWN_FILE,
  INSTANCES_NEEDING_START_CHECK_FILE,
  LAST_MIGRATION_TIMES_DIR,
  MAINTD_PID_FILE,
  MASTER_STARTED_MARKER_FILE,
  MASTER_STARTING_MARKER_FILE,
} from '../../../src/env/paths.ts';
import { readInstanceHookFacts } from '../../../src/instances/instance-hook.ts';
import type { InstanceHookFacts } from '../../../src/instances/rules/instance-hook.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { makeDisk } from '../../simulator/world/disk.ts';
import { putRunningOpcode } from './running-opcode.ts';

const START = { OP_ID: 'OP_INSTANCE_STARTUP', instance_name: 'web' };

function readFacts(contents: Readonly<Record<string, string>>, given: Env['vars'] = {}): InstanceHookFacts {
  const files = makeDisk(() => 0);
  putRunningOpcode(files, START);
  for (const [path, text] of Object.entries(contents)) files.put(path, text);

  const vars = {
    GANETI_OP_CODE: START.OP_ID,
    GANETI_INSTANCE_PRIMARY: 'h3',
    GANETI_INSTANCE_SECONDARIES: '',
    ...given,
  };
  return readInstanceHookFacts({ files, vars, host: { processStart: () => '0' } }, 'web');
}

it('without any file the hook has no assessment, and an uptime at which each one would have expired', () => {
  assert.deepEqual(readFacts({}), {
    op: START,
    instance: { isUp: false, primary: 'h3', isPrimaryOffline: false, secondary: undefined },
    isTargetGoingDown: false,
    masterRole: 'unmanaged',
    assessment: undefined,
    migratedSeconds: undefined,
    uptimeSeconds: Number.POSITIVE_INFINITY,
  });
});

it('the instance comes from the variables, and the offline flag of its node from ssconf', () => {
  const vars = { GANETI_INSTANCE_STATUS: 'up', GANETI_INSTANCE_SECONDARIES: 'h2' };
  const { instance } = readFacts({ [`${GANETI_DATA_DIR}/ssconf_offline_nodes`]: 'h3\n' }, vars);
  assert.deepEqual(instance, { isUp: true, primary: 'h3', isPrimaryOffline: true, secondary: 'h2' });
});

it('the uptime and the time of the last migration are whole seconds', () => {
  const facts = readFacts({ '/proc/uptime': '41.99 0.00\n', [`${LAST_MIGRATION_TIMES_DIR}/web`]: '40\n' });
  assert.deepEqual([facts.uptimeSeconds, facts.migratedSeconds], [41, 40]);
});

it('a configured master role is held only while it is starting or started', () => {
  const cib = { [CIB_FILE]: '<primitive type="ganeti-master"/>' };
  assert.equal(readFacts(cib).masterRole, 'not-held');
  for (const file of [MASTER_STARTING_MARKER_FILE, MASTER_STARTED_MARKER_FILE]) {
    assert.equal(readFacts({ ...cib, [file]: '' }).masterRole, 'held');
  }
});

it('the gate file counts only if the current daemon wrote it, and only with whole names', () => {
  const read = (text: string) =>
    readFacts({ [INSTANCES_NEEDING_START_CHECK_FILE]: text, [MAINTD_PID_FILE]: '12 34\n' }).assessment;
  assert.deepEqual(read('12 34 56\ndoubt web\ndead h3\n'), {
    beganSeconds: 56,
    isInDoubt: true,
    isPrimaryDead: true,
  });
  assert.deepEqual(read('12 34 56\ndoubt web2\ndead h33\n'), {
    beganSeconds: 56,
    isInDoubt: false,
    isPrimaryDead: false,
  });
  assert.equal(read('12 33 56\ndead h3\n'), undefined);
});

it('a shutdown matters only on the node that would have the guest after the opcode', () => {
  const isGoingDown = (node: string, vars = {}) =>
    readFacts({ [HOST_SHUTTING_DOWN_FILE]: `${node}\n` }, vars).isTargetGoingDown;
  assert.equal(isGoingDown('h3'), true);
  assert.equal(isGoingDown('', { GANETI_INSTANCE_PRIMARY: '' }), false);
  for (const vars of [{ GANETI_NEW_PRIMARY: 'h2' }, { GANETI_TARGET_NODE: 'h2' }]) {
    assert.deepEqual([isGoingDown('h2', vars), isGoingDown('h3', vars)], [true, false]);
  }
});
