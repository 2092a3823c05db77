// Runs `gnt-ha repair` as a real process, with a simulated Ganeti cluster.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import * as v from 'valibot';
import { REPAIR_EVENT_SHAPE, REPAIR_SHAPE } from '../src/cli/json-shapes.ts';
import { assertExit, programCommand, type RunningProgram, startProgram } from './agent-run.ts';
import { AUTOREPAIR, steps, stepsTakeLong, WEB, withRepairs } from './repair-world.ts';
import { until } from './wait-until.ts';
import type { World } from './world.ts';

const DB = { ...WEB, name: 'db.lab.test' };

function watch(world: World, ...words: readonly string[]): RunningProgram {
  const command = [...programCommand('gnt-ha'), 'repair', '--watch', ...words];
  return startProgram(command, { GANETI_HA_ROOT: world.root });
}

describe('gnt-ha repair', { concurrency: 2 }, () => {
  withRepairs('exits with 0 if there is nothing to do', { instances: [] }, async (world, luxid) => {
    const run = await world.gntHa('repair');
    assert.deepEqual([run.code, run.stdout], [0, 'No repair is needed.\n']);
    assert.deepEqual(luxid.queue.jobs, []);
  });

  withRepairs('repairs only the named instance', { instances: [WEB, DB] }, async (world, luxid) => {
    stepsTakeLong(luxid);
    const run = await world.gntHa('repair', 'db', '-o', 'json');
    const round = v.parse(REPAIR_SHAPE, JSON.parse(run.stdout));
    const begun = round.events.filter(({ event }) => event === 'submitted');
    assert.deepEqual(
      begun.map(({ instance, step }) => [instance, step]),
      [['db.lab.test', 'failover']],
    );
    assert.deepEqual(luxid.cluster.instance('web').tags, []);
  });

  for (const name of ['', 'nobody']) {
    withRepairs(`repairs nothing if the instance name "${name}" is unknown`, {}, async (world, luxid) => {
      const run = await world.gntHa('repair', name);
      assert.deepEqual([run.code, run.stdout, luxid.queue.jobs.length], [2, '', 0]);
    });
  }

  withRepairs('passes the text of --reason to its jobs', {}, async (world, luxid) => {
    await world.gntHa('repair', '--reason', 'power cut in row 3');
    const ops = luxid.queue.jobs.flatMap((job) => job.ops);
    const failover = ops.find(({ OP_ID }) => OP_ID === 'OP_INSTANCE_FAILOVER');
    assert.match(JSON.stringify(failover?.reason), /power cut in row 3/);
  });

  withRepairs('exits with 1 and moves no instance if tags cannot be written', {}, async (world, luxid) => {
    luxid.queue.script = ({ OP_ID }) =>
      OP_ID === 'OP_TAGS_SET' ? { kind: 'error', text: 'no tag today' } : undefined;
    const run = await world.gntHa('repair');
    assertExit(run, 1);
    assert.match(run.stderr, /web\.lab\.test: .* could not write its tags: .*no tag today/);
    assert.equal(luxid.cluster.instance('web').pnode, 'h3.lab.test');
    assert.equal(luxid.queue.jobs.length, 2, 'a third one waits for a minute');
  });
});

describe('gnt-ha repair --watch', { concurrency: 2 }, () => {
  withRepairs('leaves its jobs running at Ctrl-C, and prints their ids', {}, async (world, luxid) => {
    stepsTakeLong(luxid);
    const { child, output, ended } = watch(world);
    await until(() => steps(luxid).length > 0 && luxid.cluster.instance('web').tags.length > 0, 'a failover');
    const job = luxid.queue.jobs.find(({ status }) => status === 'running');
    child.kill('SIGINT');
    assert.equal(await ended, 1);
    assert.match(
      output.stderr,
      new RegExp(`^Ganeti continues jobs? .*\\b${job?.id}\\b.*See:\\s+gnt-ha status --all`),
    );
    assert.equal(job?.status, 'running');
  });

  withRepairs('with -o json prints a line for each event, and then the result', {}, async (world) => {
    const { output, ended } = watch(world, '-o', 'json');
    assert.equal(await ended, 0, output.stderr);
    const lines = output.stdout
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line));
    const round = v.parse(REPAIR_SHAPE, lines.pop());
    const events = lines.map((line) => v.parse(REPAIR_EVENT_SHAPE, line));
    assert.deepEqual(
      events.flatMap((event) => (event.event === 'ended' ? [event.outcome] : [])),
      ['success'],
    );
    assert.deepEqual([round.counts.healthy, round.left], [1, false]);
    assert.deepEqual(
      round.events.flatMap(({ step }) => step ?? []),
      ['failover', 'replace-secondary'],
    );
  });

  withRepairs(
    'exits with 1 if a repair has failed, and prints the reason',
    {
      tags: [`${AUTOREPAIR}reinstall`],
      instances: [{ name: 'cache.lab.test', template: 'plain', pnode: 'h3.lab.test' }],
    },
    async (world, luxid) => {
      luxid.queue.script = ({ OP_ID, dry_run: dry }) =>
        OP_ID === 'OP_INSTANCE_RECREATE_DISKS' && dry !== true
          ? { kind: 'error', text: 'no volume group' }
          : undefined;
      const { output, ended } = watch(world);
      assert.equal(await ended, 1);
      assert.match(output.stdout, /cache\.lab\.test: job \d+ ended: .*no volume group/);
      assert.match(output.stdout, /cache\.lab\.test: FAILED: /);
      assert.match(
        output.stdout,
        /^ {2}cache\.lab\.test: stopped; repair failed; policy reinstall \(cluster\)/m,
      );
      assert.equal(steps(luxid).filter((id) => id === 'OP_INSTANCE_SHUTDOWN').length, 1);
    },
  );
});

/** Kills the process that does the repairs. It owns the lock. */
function killAtWork(world: World): void {
  const pid = Number.parseInt(world.read('/run/ganeti-ha/repair.lock') ?? '', 10);
  assert.ok(pid > 1, 'nobody holds the lock');
  process.kill(pid, 'SIGKILL');
}

describe('the next gnt-ha repair', { concurrency: 2 }, () => {
  for (const [submission, occasion] of [
    [1, 'after it had set the pending tag'],
    [2, 'after it had submitted the repair'],
    [3, 'after it had written the job id into the tag'],
  ] as const) {
    withRepairs(`repeats no step if the first one was killed ${occasion}`, {}, async (world, luxid) => {
      let seen = 0;
      luxid.after = async ({ method }) => {
        if (method !== 'SubmitManyJobs') return undefined;
        seen += 1;
        if (seen === submission) killAtWork(world);
        return undefined;
      };
      const killed = await world.gntHa('repair');
      assert.equal(killed.code, undefined);
      assert.equal(seen, submission);
      assertExit(await world.gntHa('repair'), 0);
      const { history, tags } = luxid.cluster.instance('web');
      assert.deepEqual(history, ['INSTANCE_FAILOVER(web.lab.test)', 'INSTANCE_REPLACE_DISKS(web.lab.test)']);
      const [result = '', ...records] = tags.toSorted();
      assert.deepEqual(records, ['ocf:repair:from:1:h3.lab.test', 'ocf:repair:replaced:h3.lab.test']);
      assert.match(result, /:result:failover:\S+:success:\d+\+\d+$/);
    });
  }
});

describe('gnt-ha repair --reason', () => {
  withRepairs('passes the text on to the job', {}, async (world, luxid) => {
    await world.gntHa('repair', '--reason=night shift');
    const failover = luxid.queue.jobs
      .flatMap(({ ops }) => ops)
      .find(({ OP_ID }) => OP_ID === 'OP_INSTANCE_FAILOVER');
    assert.match(JSON.stringify(failover?.reason), /night shift/);
  });
});
