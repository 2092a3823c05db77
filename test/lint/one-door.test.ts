// Tests that the calls which can harm are reached only through src/permissions, whose functions ask the table.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { readText } from '../docs/project.ts';
import { filesOf } from '../runner/files.ts';

/** A low-level call, and the only files below src that may name it: the one that has it, and its door. */
const CALLS: readonly (readonly [RegExp, ...string[]])[] = [
  [/'--(fence|unfence|confirm)', /, 'pacemaker/fencing'],
  [/\bconfirmPowerOff\b/, 'pacemaker/fencing', 'permissions/power'],
  [/'node_powercycle'/, 'ganeti/noded'],
  [/\bpowerCycleHost\b/, 'ganeti/noded', 'permissions/power'],
  [/\bswitchPower\b/, 'pacemaker/fencing', 'permissions/power'],
  [/'(Submit\w*Jobs?|CancelJob)'/, 'ganeti/jobs'],
  // The trial job of `gnt-ha check` only sleeps.
  [/\b(sendJobs?|cancelJob)\b/, 'ganeti/jobs', 'ganeti/job-queue', 'permissions/jobs'],
  [/\b(killJob|killIfWaiting)\b/, 'ganeti/jobs', 'permissions/jobs'],
  [/'ReplaceFilter'|(program: |\[)'hbal'/, 'permissions/jobs'],
  [/'master-failover'/, 'ganeti/master-start'],
  [/\b(masterFailover|start(Missing)?MasterDaemons)\b/, 'ganeti/master-start', 'permissions/master'],
  [/\b(stopMasterDaemonsOn|removeMasterIpOn)\b/, 'ganeti/noded', 'permissions/master'],
  [
    /\b(stop(Leftover)?MasterDaemons|endStartingDaemons|(de)?activateMasterIp|(stop|start)Daemon|runDaemonUtil)\b/,
    'ganeti/daemons',
    'ganeti/master-daemons',
    'ganeti/master-start',
    'permissions/master-daemons',
  ],
  // The other three withdraw a request to move the role, or let Pacemaker follow what a person has done in Ganeti.
  [
    /\bsetAttributeOf\b/,
    'pacemaker/attributes',
    'permissions/master',
    'incidents/pacemaker',
    'master/manual-failover',
    'setup/hook',
  ],
  [/\brestartDaemon\b/, 'ganeti/daemons', 'permissions/nodes'],
  [/\b(setStandby|setConnection)\b|, 'standby', 'on'/, 'pacemaker/attributes', 'permissions/nodes'],
  [/'(instance_shutdown|blockdev_remove)'/, 'ganeti/noded'],
  [/\b(killGuestOn|removeVolumeOn)\b/, 'ganeti/noded', 'permissions/nodes'],
  [/\brunGuestsHook\b/, 'ganeti/guests-hook', 'permissions/nodes'],
  [/'maintd-repair'/, 'permissions/nodes'],
  // The fence agent is Pacemaker's tool. Its rules confine only the out-of-band program.
  [/(program: |\[)'nft'/, 'permissions/firewall', 'fencing/oob-program'],
  // DRBD's handler must end a migration that has lost its mirror, in each mode: the guest would have two writers.
  [/'--kill'/, 'ganeti/connections', 'drbd/migration'],
  // The hook on a node carries out an order that has passed `orderGuestsHook` on the master.
  [/\bkillLocalJobs\b/, 'ganeti/jobs', 'instances/node-hook'],
  [/\bcontinueQemu\b/, 'ganeti/qmp', 'instances/node-hook'],
  [/\bcloseConnections\b/, 'ganeti/connections', 'permissions/firewall', 'instances/node-hook'],
  [
    /\bhost\.signal\(/,
    'ganeti/jobs',
    'ganeti/daemons',
    'ganeti/master-daemons',
    'instances/node-hook',
    // These two end only processes of ganeti-ha.
    'master/maintd',
    'cli/maintenance',
  ],
  [/\bcall(Function|Procedure)\b/, 'ganeti/hooks', 'ganeti/needs', 'ganeti/noded'],
];

const CODE = new Map(
  filesOf('src/**/*.ts').map((file) => [file, readText(file).replace(/^\s*(\*|\/\/|\/\*).*$/gm, '')]),
);

for (const [call, ...allowed] of CALLS)
  it(`only ${allowed.join(', ')} may use ${call.source}`, () => {
    const found = [...CODE].flatMap(([file, code]) => (call.test(code) ? [file] : []));
    assert.deepEqual(found.toSorted(), allowed.map((name) => `src/${name}.ts`).toSorted());
  });

it('each file of src/permissions that has such a call asks the table', () => {
  const doors = new Set(
    CALLS.flatMap(([, ...files]) => files.filter((file) => file.startsWith('permissions/'))),
  );
  for (const door of doors) assert.match(CODE.get(`src/${door}.ts`) ?? '', /\bifAllowed\(/, door);
});

it('only these files test the mode themselves, to describe it or to choose what counts as proof', () => {
  const found = [...CODE].flatMap(([file, code]) => (/\bisObserveOnly\(/.test(code) ? [file] : []));
  const allowed = `check/rules/drbd check/rules/fencing cli/setup cluster/changes cluster/rules/pass-settings
    cluster/rules/protection cluster/rules/successors instances/observe maintenance/online
    nodes/rules/problems setup/rules/mode`.split(/\s+/);
  assert.deepEqual(
    found.filter((file) => !file.startsWith('src/permissions/')).toSorted(),
    allowed.map((name) => `src/${name}.ts`),
  );
});

it('only assessSituation makes a situation, so no caller can invent one without conditions', () => {
  const found = [...CODE].flatMap(([file, code]) => (/\bconditions: \[/.test(code) ? [file] : []));
  assert.deepEqual(found, ['src/permissions/rules/situation.ts']);
});
