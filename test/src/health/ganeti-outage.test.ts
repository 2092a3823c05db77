// Which commands of an administrator explain that Ganeti's daemons are stopped.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { findGanetiOutage } from '../../../src/health/ganeti-outage.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';

const machine = scopedMachine();

function problemsDuring(command: string, user = machine.env.host.uid) {
  machine.put('/proc/4711/cmdline', `python3\0/usr/sbin/gnt-cluster\0${command}\0`);
  machine.put('/proc/4711/status', `Uid:\t${user}\t${user}\t${user}\t${user}\n`);
  return findGanetiOutage(machine.env);
}

for (const command of ['renew-crypto', 'master-failover', 'upgrade']) {
  it(`gnt-cluster ${command} is named as planned work, without a remedy`, () => {
    const [problem] = problemsDuring(command);
    assert.deepEqual([problem?.code, problem?.remedy], ['GNH398', []]);
    assert.match(problem?.text ?? '', new RegExp(command));
  });
}

it("another command, or another user's process with that name, explains nothing", () => {
  assert.deepEqual(
    [...problemsDuring('verify'), ...problemsDuring('renew-crypto', machine.env.host.uid + 1)],
    [],
  );
});
