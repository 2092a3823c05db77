// The process that repairs instances is killed at its calls of luxid. The next process must finish the repairs, each
// exactly once.

import assert from 'node:assert/strict';
import { isDepartureTag } from '../../../src/state/departure-tags.ts';
import { addInstances, instances, type LabInstance, masterOf, type NewInstance } from '../instances.ts';
import type { GanetiJob, Lab } from '../lab.ts';
import { fullName } from '../network.ts';
import { ranTwice, runsOn } from '../running.ts';
import { waitForOffline } from '../timeline.ts';
import { bringBack, drillsOn } from './drill-lab.ts';

const { drill } = drillsOn({ hosts: 3 });

const PREFIX = 'ganeti:watcher:autorepair:';

interface Kind {
  readonly template: 'diskless' | 'file';
  /** The repair that its tag allows. */
  readonly policy: 'failover' | 'reinstall';
  /** The opcode of its repair in the job queue. It must run exactly once. */
  readonly opcode: string;
  /** Number of instances. Each killed process needs a new one. */
  readonly many: number;
}

/**
 * The drill kills only at calls that submit a job, because nothing changes between calls that only read. A unit test
 * kills at every call (test/src/repair/interrupted.slow.test.ts). With `DRILL_EVERY_CALL=1` this drill does so, too.
 */
const EVERY_CALL = process.env.DRILL_EVERY_CALL === '1';

const MOVED: Kind = {
  template: 'diskless',
  policy: 'failover',
  opcode: 'INSTANCE_FAILOVER',
  many: EVERY_CALL ? 60 : 8,
};
const MADE_ANEW: Kind = {
  template: 'file',
  policy: 'reinstall',
  opcode: 'INSTANCE_RECREATE_DISKS',
  many: 10,
};

drill('repairs of a killed process are finished once by the next run', async ({ lab, mark, t }) => {
  const master = await masterOf(lab);
  const [, victim = ''] = lab.hosts.filter((host) => host !== master);
  // Only the commands below may repair, and no limit may delay them.
  const tags = ['ocf:repair:off', 'ocf:repair:max:100', 'ocf:repair:max-node:100'];
  await lab.exec(master, ['gnt-cluster', 'add-tags', ...tags]);
  // Ganeti's allocator also counts the CPUs of instances that are down.
  await lab.exec(master, ['gnt-cluster', 'modify', '--ipolicy-vcpu-ratio=64']);
  const [toMove, toMakeAnew] = [castOf(MOVED, victim), castOf(MADE_ANEW, victim)];
  await addInstances(lab, [...toMove, ...toMakeAnew]);
  await lab.kill(victim);
  await waitForOffline(lab, victim, mark.since, 90_000);

  const killed: Killed[] = [];
  const killAtEach = async (kind: Kind, left: NewInstance[], kill: Omit<Kill, 'call'>) => {
    for (let call = 1; ; call += 1) {
      const { name } = left.shift() ?? assert.fail(`call ${call} is not the last: too few instances`);
      await lab.exec(master, ['gnt-instance', 'add-tags', fullName(name), PREFIX + kind.policy]);
      const { cut, calls } = await repairKilled(lab, master, name, { ...kill, call });
      const description = `killed ${kill.when} ${kill.method} ${call} of ${calls.join(' ')}`;
      killed.push({ name, kind, description: cut ? description : 'never killed' });
      if (!cut) return t.diagnostic(`${kind.policy}, ${kill.when}: up to ${call - 1} of ${calls.join(' ')}`);
    }
  };
  // A kill before a call also tests a kill after the previous call and its answer.
  if (EVERY_CALL) await killAtEach(MOVED, toMove, { when: 'before', method: '', watch: [] });
  for (const [kind, left] of [[MOVED, toMove] as const, [MADE_ANEW, toMakeAnew] as const]) {
    // `after`: luxid has the job, but no process knows its number.
    for (const moment of ['before', 'after'] as const)
      await killAtEach(kind, left, { when: moment, method: 'Submit', watch: ['--watch'] });
  }
  const next = await lab.exec(master, ['gnt-ha', 'repair', '--watch'], {
    check: false,
    timeoutMs: 600_000,
  });
  assert.equal(next.code, 0, `${next.stdout}${next.stderr}`);
  const all = await instances(lab, master);
  const jobs = await lab.gntJobs(master);
  for (const interruption of killed) assertRepairedOnce(lab, interruption, all, jobs);
  assert.deepEqual(ranTwice(lab, mark.since), [], 'instances that ran on two hosts at once');

  await lab.exec(master, ['gnt-cluster', 'remove-tags', ...tags]);
  await bringBack(lab, victim);
  return { fenced: [victim], offlined: [victim] };
});

interface Kill {
  /** Counted from 1. Only calls that begin with `method` count. */
  readonly call: number;
  readonly method: string;
  /** `before`: luxid does not get the call. `after`: luxid has answered, but the process does not get the answer. */
  readonly when: 'before' | 'after';
  readonly watch: readonly string[];
}

interface Killed {
  readonly name: string;
  readonly kind: Kind;
  readonly description: string;
}

function castOf({ template, policy, many }: Kind, host: string): NewInstance[] {
  return Array.from({ length: many }, (_, index) => ({ name: `${policy}${index + 1}`, template, host }));
}

/** `cut`: the process was killed before it ended. */
async function repairKilled(
  lab: Lab,
  master: string,
  name: string,
  { call, method, when, watch }: Kill,
): Promise<{ readonly calls: readonly string[]; readonly cut: boolean }> {
  const repair = ['gnt-ha', 'repair', ...watch, fullName(name)];
  const { stderr } = await lab.exec(master, ['luxi-cutter', `${call}`, when, method, ...repair], {
    timeoutMs: 120_000,
  });
  return JSON.parse(stderr.trim().split('\n').at(-1) ?? '');
}

function assertRepairedOnce(
  lab: Lab,
  { name, kind: { policy, opcode }, description }: Killed,
  all: ReadonlyMap<string, LabInstance>,
  jobs: readonly GanetiJob[],
): void {
  const own = jobs.filter(({ summary }) => summary.split(',').includes(`${opcode}(${fullName(name)})`));
  const statuses = own.map(({ status }) => status);
  assert.deepEqual(statuses, ['success'], `${name}, ${description}: ${opcode}`);
  const { tags = [], host } = all.get(name) ?? {};
  const others = tags.filter((tag) => tag !== PREFIX + policy && !isDepartureTag(tag)).join(' ');
  assert.match(
    others,
    new RegExp(`^${PREFIX}result:${policy}:[^:]+:\\d+:success:\\d+$`),
    `${name}, ${description}`,
  );
  assert.deepEqual(runsOn(lab, name), [host], `${name}, ${description}: it runs where Ganeti has it`);
}
