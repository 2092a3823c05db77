// Tests that the calls which can harm are reached only through src/permissions, whose functions ask the table.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { readText } from '../docs/project.ts';
import { filesOf } from '../runner/files.ts';

const CODE = new Map(
  filesOf('src/**/*.ts', 'agents/**/*.ts').map((file) => [
    file,
    readText(file).replace(/^\s*(\*|\/\/|\/\*).*$/gm, ''),
  ]),
);

/** These folders hold the calls that change something, and the functions that ask the table before they use them. */
const BEHIND_THE_DOOR = /^src\/(permissions|(ganeti|pacemaker)\/changes)\//;

/** Returns the other files whose code matches, in the form `FOLDER/NAME`. src/env only implements the primitives. */
function findUsers(pattern: RegExp): readonly string[] {
  return [...CODE]
    .filter(
      ([file, code]) => !BEHIND_THE_DOOR.test(file) && !file.startsWith('src/env/') && pattern.test(code),
    )
    .map(([file]) => file.replace(/^src\/|\.ts$/g, ''))
    .toSorted();
}

function assertUsers(pattern: RegExp, ...lists: readonly string[]): void {
  assert.deepEqual(findUsers(pattern), lists.flatMap((list) => list.split(/\s+/)).toSorted());
}

it('only src/permissions imports the calls that change something', () => {
  assertUsers(/\/changes\//);
});

it('only the writes of our own records leave src/permissions without a row of the table', () => {
  const reexporting = [...CODE].filter(([, code]) => /^export [^;(]* from '.*\/changes\//m.test(code));
  assert.deepEqual(
    reexporting.map(([file]) => file),
    ['src/permissions/records.ts'],
  );
});

it('the actions that nothing forbids are imported only by the code that they are meant for', () => {
  assertUsers(/permissions\/orders\.ts/, 'drbd/metadata instances/node-hook');
  assertUsers(
    /permissions\/drbd\.ts/,
    'drbd/answer drbd/devices drbd/usermode-helper drbd/migration maintenance/shutdown',
  );
});

// Any change could be made with one of these primitives. Add a file only if it cannot harm a node, a guest or a job.
describe('outside src/permissions and the changes folders', () => {
  it('only the listed files start a process', () => {
    assertUsers(
      /\b(runTool|queryXml)\b|\.run\(|\benv\.run\b|Env[,[][^>]*'run'|\brun\(\{|\{[\w, ]*\brun\b[\w, ]*\}(: Env| = \S*env)/,
      // They only ask questions.
      `agents/ganeti-shutdown check/node-hook check/programs check/read-cib daemon/options drbd/devices drbd/metadata
      drbd/migration fencing/power-status pacemaker/attributes pacemaker/cib pacemaker/crm-mon
      pacemaker/failure-detection pacemaker/fencing pacemaker/cancelled-monitors pacemaker/membership pacemaker/quorum
      pacemaker/scheduler maintenance/shutdown placement/observe setup/observe check/ceph-daemons
      ganeti/storage-probe setup/corosync-test setup/own-repairs`,
      // They pass on what their callers give them, or have a `run` of their own.
      'cli/main daemon/task-runner ganeti/ssh ocf/deadline pacemaker/xml',
      // They start our own programs, reload our unit files, or deliver our messages.
      'agents/ganeti-hook master/maintd master/no-voting notify/deliver ocf/log setup/hook shunning/drop-ins',
      // They act for Pacemaker's fencer, or for the master, which has asked the table.
      'fencing/oob-program ganeti/ceph incidents/node-hook shunning/lists',
      // It asks the table before each step.
      'setup/apply',
    );
  });

  it('only the listed files run a command on another node', () => {
    assertUsers(
      /\brunOnNode\b/,
      // They ask questions, or pass a command of gnt-ha on.
      'cli/maintenance cli/shared maintenance/booting maintenance/pacemaker-unit maintenance/recover maintenance/rolling setup/hook setup/observe',
      'ganeti/ssh setup/apply',
    );
  });

  it('only the listed files send a signal, and only to processes of ganeti-ha', () => {
    assertUsers(/\bsignal\(/, 'cli/maintenance master/maintd');
  });

  it('only the listed files choose what to send to noded, QEMU or a hook', () => {
    assertUsers(
      /\b(httpsPost|connectUnix|callNoded|callNodedFunction|runQmpCommands|runHookOn|sendHookRequest|runGuestsHook)\b/,
      // They are the clients.
      'ganeti/guests-hook ganeti/hooks ganeti/luxi ganeti/noded ganeti/qmp ocf/deadline',
      // They only ask questions.
      `check/ask-nodes check/fence-trials cluster/delay-fencing cluster/peers ganeti/node-requirements ganeti/probes
      health/ask-nodes incidents/ask-nodes instances/ask-nodes maintenance/ceph repair/hung-nodes report/fencing-reason`,
      // They exchange our own records.
      'ceph/survey-task report/logbook shunning/lists',
    );
  });

  it('only the client of agents/ceph-shortcut chooses its action', () => {
    assertUsers(/\brunCephShortcut\b/, 'ganeti/ceph');
  });

  it('luxid gets only queries', () => {
    assertUsers(/\(\s*'(?!Query)([A-Z][a-z]+){2,}',/);
  });
});

it('only these files test the mode themselves, to describe it or to choose what counts as proof', () => {
  const found = [...CODE].flatMap(([file, code]) => (/\bisObserveOnly\(/.test(code) ? [file] : []));
  const allowed =
    `check/rules/drbd check/rules/fencing cli/setup cli/setup-undo cluster/node-pass-cache cluster/rules/config-forks
    cluster/rules/pass-settings cluster/rules/protection cluster/rules/successors instances/observe
    maintenance/online nodes/rules/problems repair/rules/prediction setup/rules/default-policy
    setup/rules/mode setup/rules/not-in-force setup/rules/rearming`.split(/\s+/);
  assert.deepEqual(
    found.filter((file) => !file.startsWith('src/permissions/')).toSorted(),
    allowed.map((name) => `src/${name}.ts`).toSorted(),
  );
});

it('only buildPermissionContext makes a context, so no caller can invent one without conditions', () => {
  const found = [...CODE].flatMap(([file, code]) =>
    /\bconditions: \[|\bexamined: \{/.test(code) ? [file] : [],
  );
  assert.deepEqual(found, ['src/permissions/rules/context.ts']);
});
