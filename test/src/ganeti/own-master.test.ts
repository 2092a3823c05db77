// What a node changes in its own files when it leaves a fork.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { GANETI_DATA_DIR } from '../../../src/env/paths.ts';
import { demoteSelfToRegularNode } from '../../../src/ganeti/changes/accept-master.ts';
import { ssconfPath } from '../../../src/ganeti/ssconf.ts';
import { makeMachine } from './machine.ts';

const AUTHORIZED_KEYS = '/root/.ssh/authorized_keys';

test('it saves its configuration, and accepts only the candidates of the master, even if the command is repeated', (t) => {
  const machine = makeMachine();
  t.after(() => machine.close());
  machine.put(`${GANETI_DATA_DIR}/config.data`, 'forked');
  machine.put(`${GANETI_DATA_DIR}/ganeti_pub_keys`, 'u1 ssh-rsa KEY1 root@h1\nu3 ssh-rsa KEY3 root@h3\n');
  machine.put(AUTHORIZED_KEYS, 'ssh-rsa OWN admin');
  const credentials = { master: 'h1', certificates: ['u1=AA:BB'] };

  const first = demoteSelfToRegularNode(machine.env, credentials);
  const second = demoteSelfToRegularNode(machine.env, credentials);

  assert.equal(machine.read(first.value ?? ''), 'forked');
  assert.deepEqual(second, { kind: 'ok', value: undefined });
  assert.equal(machine.read(ssconfPath('master_candidates_certs')), 'u1=AA:BB\n');
  assert.equal(machine.read(AUTHORIZED_KEYS), 'ssh-rsa OWN admin\nssh-rsa KEY1 root@h1\n');
});
