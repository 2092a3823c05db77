import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { runGntHaInScenario } from '../../../src/cli/main.ts';
import { realFiles } from '../../../src/env/real.ts';
import { describeEntry, type PredictedStep, predictSteps } from '../../../src/simulate/predict/steps.ts';
import { readScenarioFolder, runScenario } from '../../../src/simulate/scenario/scenario.ts';
import type { LogLine } from '../../../src/simulate/world/world.ts';

const SCENARIOS = join(import.meta.dirname, '../../scenarios');

async function linesOf(scenario: string): Promise<readonly LogLine[]> {
  const { scenario: loaded } = readScenarioFolder(realFiles(''), join(SCENARIOS, scenario));
  const { simCluster } = await runScenario({ ...loaded, gntHa: runGntHaInScenario });
  return simCluster.world.lines;
}

async function stepsOf(scenario: string): Promise<readonly PredictedStep[]> {
  return predictSteps(await linesOf(scenario), 0);
}

/** Scenarios, each with the command that an administrator would type for one of its actions. */
const COMMANDS: readonly (readonly [string, string])[] = [
  ['with-use-poweroff-a-node-is-marked-offline-and-then-powered-off', 'gnt-node power off h3.lab.test'],
  ['a-failed-powercycle-job-does-not-delay-the-offline-job', 'gnt-node powercycle h3.lab.test'],
  ['with-stonith-action-reboot-a-failed-master-is-fenced-once-and-rejoins', 'gnt-cluster redist-conf'],
  ['a-luxid-that-starts-on-the-old-master-during-a-switchover-is-stopped', 'gnt-cluster activate-master-ip'],
  ['a-switchover-waits-for-running-jobs-and-then-undrains-the-queue', 'gnt-cluster queue drain'],
  ['when-all-nodes-go-to-standby-the-old-master-undrains-its-queue', 'gnt-cluster queue undrain'],
  ['drain-on-leave-drains-a-node-in-standby', 'gnt-node modify --drained=yes h3.lab.test'],
  ['drain-on-leave-drains-a-node-in-standby', 'gnt-node modify --drained=no h3.lab.test'],
  ['a-node-that-rejoins-stays-offline-until-gnt-ha-readmit', 'gnt-ha readmit h3.lab.test'],
];

describe('a prediction', { concurrency: 2 }, () => {
  for (const [scenario, command] of COMMANDS) {
    it(`shows the command \`${command}\``, async () => {
      const lines = await linesOf(scenario);
      const commands = predictSteps(lines, 0).flatMap((step) => step.command ?? []);
      assert.ok(commands.includes(command), commands.join('\n'));
      const unreported = lines.filter(
        ({ entry }) => entry?.event.endsWith('-submitted') && describeEntry(entry)?.command === undefined,
      );
      assert.deepEqual(unreported, [], 'jobs of ours without a command');
    });
  }

  it('shows to which node traffic is blocked, and how many connections are closed', async () => {
    const steps = await stepsOf('a-job-that-hangs-on-a-fenced-node-ends-before-the-offline-job');
    const stepText = steps.map(({ what }) => what);
    assert.ok(
      stepText.some((what) => /^traffic to h3\.lab\.test is blocked/.test(what)),
      stepText.join('\n'),
    );
    assert.ok(
      stepText.includes('connections to h3.lab.test: 1 closed, so that no job waits for a fenced node'),
    );
  });

  it('shows the end of a job only when the job failed', async () => {
    const steps = await stepsOf('a-failed-poweroff-job-is-reported-and-the-node-is-marked-offline');
    const ended = steps.flatMap(({ what }) => (/ job failed: /.test(what) ? [what] : []));
    assert.equal(ended.length, 1, ended.join('\n'));
    assert.match(ended[0] ?? '', /^h3\.lab\.test: its poweroff job failed: h3\.lab\.test: unavailable$/);
  });

  it('shows the command that cancels a blocking job, and none when the job continues', () => {
    const stuck = {
      event: 'job-blocked',
      node: 'h3',
      job: 7,
      blockingJob: 5,
      text: 'TAGS_SET: done',
    } as const;
    assert.equal(describeEntry({ ...stuck, did: 'cancelled' })?.command, 'gnt-job cancel 5');
    assert.equal(describeEntry({ ...stuck, did: 'nothing' })?.command, undefined);
    assert.match(describeEntry({ ...stuck, did: 'nothing' })?.what ?? '', /mark h3 offline waits for job 5/);
  });

  it('shows --auto-promote only when the offline job uses it', () => {
    const submitted = { event: 'offline-submitted', node: 'h3', job: 7, because: 'h3 was fenced' } as const;
    assert.equal(
      describeEntry({ ...submitted, autoPromote: true })?.command,
      'gnt-node modify --offline=yes --auto-promote h3',
    );
    assert.equal(
      describeEntry({ ...submitted, autoPromote: false })?.command,
      'gnt-node modify --offline=yes h3',
    );
  });
});
