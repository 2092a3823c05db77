// The maintenance daemon is killed again and again while it repairs twenty instances. Nothing may be done twice, and
// nothing may be forgotten.

import assert from 'node:assert/strict';
import { addInstances, instances, masterOf, type NewInstance } from '../instances.ts';
import { NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { ranTwice, runsOn } from '../running.ts';
import { waitForOffline } from '../timeline.ts';
import { bringBack, drillsOn } from './drill-lab.ts';

const { drill } = drillsOn({ hosts: 3 });

const KILLS = 50;

const PREFIX = 'ganeti:watcher:autorepair:';

const SUSPEND = `${PREFIX}suspend`;

/** Kills the daemon and starts it again, after a pause that is never the same. */
const KILL = `i=0
while [ $i -lt ${KILLS} ]; do
  sleep 0.$((i * 37 % 90 + 10))
  kill -9 "$(cut -d ' ' -f 1 /run/ganeti-ha/maintd.pid)" && echo killed && i=$((i + 1))
  ganeti-maintd --no-voting --yes-do-it
done`;

drill('a maintenance daemon that is killed fifty times repairs each instance once', async ({ lab, mark }) => {
  const master = await masterOf(lab);
  const [, victim = ''] = lab.hosts.filter((host) => host !== master);
  // A daemon that is killed while it submits jobs does not log them. So web0 waits, and shows that the last one logs.
  const created = Array.from({ length: 21 }, (_, index): NewInstance => {
    return { name: `web${index}`, template: 'sharedfile', host: victim, tags: index === 0 ? [SUSPEND] : [] };
  });
  await addInstances(lab, created);
  await lab.exec(master, ['gnt-cluster', 'add-tags', `${PREFIX}failover`]);
  await lab.kill(victim);
  await waitForOffline(lab, victim, mark.since, 90_000);
  const { stdout } = await lab.exec(master, KILL, { timeoutMs: 300_000, check: false });
  const killed = stdout.split('\n').filter((line) => line === 'killed').length;
  assert.equal(killed, KILLS);
  await lab.exec(master, ['gnt-instance', 'remove-tags', fullName('web0'), SUSPEND]);
  const all = await lab.waitFor(
    'every repair to have its result',
    async () => {
      const now = await instances(lab, master);
      const open = [...now.values()].filter(
        ({ tags }) => !tags.some((tag) => tag.startsWith(`${PREFIX}result:`)),
      );
      return open.length === 0 ? now : new NotYet(open.map(({ name }) => name).join(' '));
    },
    300_000,
    1_000,
  );
  const jobs = await lab.gntJobs(master);
  for (const { name } of created) {
    const moves = ['FAILOVER', 'SET_PARAMS'].map((opcode) => `INSTANCE_${opcode}(${fullName(name)})`);
    const own = jobs.filter(({ summary }) => moves.some((move) => summary.includes(move)));
    assert.deepEqual(
      own.map(({ status }) => status),
      ['success'],
      `${name} failed over once`,
    );
    assert.deepEqual(runsOn(lab, name), [all.get(name)?.host], `${name} runs where Ganeti has it`);
  }
  assert.deepEqual(ranTwice(lab, mark.since), [], 'instances that ran on two hosts at once');
  await bringBack(lab, victim);
  return { fenced: [victim], offlined: [victim] };
});
