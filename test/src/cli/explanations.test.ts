// What status, why and report tell an administrator. The stored log of a scenario holds only a part of the words.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { runCommandLine } from '../../../src/cli/main.ts';
import type { Env } from '../../../src/env/env.ts';
import { findScenario } from '../../scenarios/files.ts';
import { runScenario } from '../../simulator/scenario/scenario.ts';
import { readScenarioFile } from '../../simulator/scenario/scenario-file.ts';
import { runPrinting } from './scenario-output.ts';

/** By scenario: a command, and its answer at each run. */
const ANSWERS: Readonly<Record<string, Readonly<Record<string, readonly RegExp[]>>>> = {
  'a-guest-keeps-its-memory-while-its-start-hangs': {
    'h1 why db': [/in progress: job \d+ of its repair has not ended/],
  },
  'why-answers-for-an-instance-in-each-state': {
    'h1 why web': [/^web is not running.*in progress: job \d/s, /^web is running on h1.*after h4 went down/s],
    'h1 why idle': [/^idle is stopped, because an administrator.*gnt-instance startup idle$/s],
    'h1 why local': [/^local is down: its only disks are on h4.*\nTo switch h4 on/],
    'h1 why untagged': [/^untagged is down: .*no repair policy.*(\n.*)+repairs\.policy/s],
    'h1 why frozen': [/^frozen.* paused .*\n.*resume/s],
    'h1 why huge': [/^huge is down: .*30000 MiB.*GNH404/],
    'h1 why stale': [/^stale is down: .*lacks the writes.*\nTo switch h4 on.*--accept-old-copy stale$/s],
    'h1 why half': [/^half is running on h2.*only one copy/s],
    'h1 why resting': [/^resting is down: .*suspended.*\n.*remove-tags resting/s],
    'h1 why h4': [/^h4 was fenced.*fenced at .*ganeti-ha marked it offline \(job 1\).*\nTo switch h4 on/s],
    'h1 why h3': [/^h3 is a member.*\n\nh3\.guests is running on h2/],
    'h2 why local': [/^The state of local is unknown.*Its node is h4.*\nTo switch h4 on/s],
  },
  'a-primary-without-quorum-does-not-write-alone': { 'h3 why db': [/suspended the I\/O of db/] },
  'why-follows-an-instance-from-a-failed-fencing-to-a-failed-repair': {
    'h1 why web': [
      /^It is unknown whether web is running on h3.*GNH303.*fence device/s,
      /^web is down.*GNH320.*gnt-ha resume/s,
      /^web is down.*Hypervisor error.*GNH401/s,
    ],
  },
  'why-answers-for-an-instance-while-the-master-is-dead': {
    'h1 why web': [/observe.*gnt-ha recover h5$/s],
    'h2 why db': [/Its node is h1, which is lost.*gnt-ha recover h1$/s],
    'h2 why mail': [/Its node is h3, which is a member/],
  },
  'with-repair-off-instances-are-repaired-only-by-gnt-ha-repair': {
    'master why web1': [/^web1 is down.*GNH415/s],
  },
};

function countLines(text: string, pattern = /^/): number {
  return text.split('\n').filter((line) => pattern.test(line)).length;
}

describe('gnt-ha why answers in at most four lines, apart from commands', () => {
  for (const [scenario, commands] of Object.entries(ANSWERS)) {
    it(`in the scenario ${scenario}`, async () => {
      const { outputOf } = await runPrinting(scenario);
      for (const [command, answers] of Object.entries(commands)) {
        for (const [run, answer] of answers.entries()) {
          assert.match(outputOf(command, run), answer);
          // A short name may have two answers: for a node, and for an instance.
          for (const text of outputOf(command, run).split('\n\n')) {
            assert.ok(countLines(text, /^\S/) <= 4, text);
          }
        }
      }
    });
  }
});

it('all advise switching on the node of a guest with local disks, and none names a reinstallation', async () => {
  const { log, outputOf } = await runPrinting('a-guest-with-local-disks-waits-for-its-node');
  const commands = ['status', 'status --all', 'why db', 'why db --verbose', 'report'];
  const notifications = log.match(/ {2}(?:\||message) .*/g)?.join('\n') ?? '';
  for (const text of [...commands.map((command) => outputOf(`h1 ${command}`)), notifications]) {
    assert.match(text, /db is down: its only disks are on h3.*\n[ |]*To switch h3 on/);
    assert.doesNotMatch(text, /reinstall/i);
  }
  assert.doesNotMatch(outputOf('h1 report --log'), /reinstall/i);
});

it('each command names the guest with local disks, while it is down and after it is back', async () => {
  const { log, outputOf } = await runPrinting('a-guest-with-local-disks-waits-for-its-node');
  assert.match(
    outputOf('h1 status'),
    /^CRITICAL: .*: db .*\s+problems:\s+CRITICAL GNH433.*\n(?: {18}.*\n)+ *WARNING +GNH376/,
  );
  assert.doesNotMatch(outputOf('h1 status'), /readmit h3|not-allowed/);
  assert.match(
    outputOf('h1 repair db'),
    /^No repair was started:\s+db: down; repair waiting for an administrator\n/,
  );
  assert.equal(/> gnt-ha h1 repair db\n.*?gnt-ha: exit (\d)/s.exec(log)?.[1], '1');
  assert.match(outputOf('h1 readmit h3'), /Instances that stayed on it: db/);
  assert.match(outputOf('h1 report', 1), /1 of 1 instance came back only with the node/);
  assert.match(outputOf('h1 why db', 1), /not protected.*\nUse DRBD .*\n.* add-tags db /);
});

it('a later outage does not change a report, and a usable DRBD copy is offered instead of a backup', async () => {
  const { outputOf } = await runPrinting('a-later-outage-does-not-change-a-report');
  assert.match(outputOf('h1 report'), /1 of 1 instance came back only with the node/);
  assert.match(outputOf('h1 why db'), /lost for good, the copy on h2 may be usable/);
});

it('recover does not report a failover to a node that has died since', async () => {
  const { outputOf } = await runPrinting(
    'the-offline-limit-can-be-lifted-for-each-node-that-recover-accepts',
  );
  assert.match(outputOf('h1 recover --yes h4 h5'), /shop runs on h1/);
  assert.doesNotMatch(outputOf('h1 recover --yes h4 h5'), /runs on h4/);
});

it('the output for twelve nodes and a hundred instances has one line for each cause', async () => {
  const { outputOf } = await runPrinting('the-output-fits-twelve-nodes-and-a-hundred-instances');
  assert.match(outputOf('h1 status'), /^CRITICAL: .*94 of 100 instances running\n/);
  for (const [command, maxLines] of Object.entries({ status: 36, report: 20, 'report --log': 12 })) {
    const text = outputOf(`h1 ${command}`);
    assert.ok(countLines(text) <= maxLines, text);
    assert.equal(countLines(text, /only disks are on h12/), 1, text);
  }
  assert.equal(countLines(outputOf('h1 status --all'), /^vm\d\d /), 100);
  assert.equal(countLines(outputOf('h1 report --all'), /^ .{8} {2}vm\d\d /), 23);
  assert.match(outputOf('h1 why vm04'), /^vm04 is down: its only disks are on h12/);
});

it('another node passes each question on to the master, and prints its answer', async () => {
  const questions = ['status --all', 'why web --verbose', 'report --log --since 2h h3', 'check --fail h3'];
  const answers: string[] = [];
  await runScenario({
    ...readScenarioFile(findScenario('check-sends-a-test-notification')).scenario,
    gntHa: async (env) => {
      const run: Env['run'] = async (command) =>
        command.program === 'ssh'
          ? { kind: 'exited', code: 1, stdout: command.args.slice(-3).join(' '), stderr: '', durationMs: 0 }
          : await env.run(command);
      for (const question of questions.splice(0)) {
        const { code, stdout } = await runCommandLine({ ...env, run }, question.split(' '));
        answers.push(`${code} ${stdout}`);
      }
      return { code: 0, output: '' };
    },
  });
  assert.deepEqual(answers, [
    '1 root@h1.lab.test -- gnt-ha status --here --output=text --all',
    '1 root@h1.lab.test -- gnt-ha why --here web --verbose',
    '1 root@h1.lab.test -- gnt-ha report --here --log --since 2h h3',
    '1 root@h1.lab.test -- gnt-ha check --here --fail h3',
  ]);
});

it('status stops saying that nothing needs to be done before a hanging fence device has failed', async () => {
  const { outputOf } = await runPrinting('status-asks-for-help-while-a-fence-device-hangs');
  assert.match(
    outputOf('h1 status'),
    /^CRITICAL: .*\s+problems:\s+CRITICAL GNH391 .*Nothing needs to be done/,
  );
  assert.match(outputOf('h1 status', 1), /GNH303 .*its fencing is under way.*\n.*test the device/);
  assert.doesNotMatch(outputOf('h1 status', 1), /Nothing needs to be done/);
});

it('status on a node in maintenance says why Pacemaker may be stopped, and counts no nodes', async () => {
  const { outputOf } = await runPrinting('status-on-a-node-in-maintenance-points-to-the-master');
  assert.equal(outputOf('h2 status'), outputOf('h2 status --here'));
  assert.match(
    outputOf('h2 status --here'),
    /^UNKNOWN: Pacemaker does not run on this node, .*maintenance\n/,
  );
  assert.match(outputOf('h2 status --here'), /run on the master:\s+gnt-ha status\n/);
});

it('a dry run of readmit lists the steps while the node is off, and while it boots', async () => {
  const { outputOf } = await runPrinting('a-dry-run-lists-the-steps-for-a-node-that-is-not-up-yet');
  const steps = 'Waiting for h2 to boot\nChecking h2, and setting it online\nMoving instances back to h2\n';
  assert.match(outputOf('h1 readmit --dry-run --bring-back h2'), RegExp(`be:\nSwitching h2 on\n${steps}`));
  assert.match(outputOf('h1 readmit --dry-run --bring-back h2', 1), RegExp(`be:\n${steps}`));
});

it('the report of a failed fencing points to a log, because gnt-ha check shows only the present', async () => {
  const { log } = await runPrinting('a-report-says-who-confirmed-after-a-failed-fencing');
  assert.match(log, /Attempts to fence h\d have failed\. For the cause, search Pacemaker's log/);
});

it('why names the node in its advice to recover, and the condition for it', async () => {
  const { outputOf } = await runPrinting('in-observe-mode-why-names-the-node-to-recover');
  assert.match(
    outputOf('h1 why web1'),
    /If h2 is off and stays off, run on another node:\s+gnt-ha recover h2$/,
  );
});

it('status asks for nothing during a plain reboot', async () => {
  const { outputOf } = await runPrinting('status-is-calm-during-a-plain-reboot');
  for (const run of [0, 1, 2, 3, 4]) {
    assert.deepEqual(outputOf('h1 status', run).match(/GNH\d+/g), ['GNH391']);
  }
});

it('status calls a manual master failover a move, and no dispute', async () => {
  const { outputOf } = await runPrinting('status-is-calm-after-a-manual-master-failover');
  assert.deepEqual(outputOf('h2 status').match(/GNH\d+/g), ['GNH391']);
  assert.match(outputOf('h2 status'), /^master +the role is moving$/m);
});
