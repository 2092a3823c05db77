// `npm run bench -- noded`: what the questions of the maintenance daemon cost on a node with real guests.

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { makePackage } from '../../packaging/deb/package.ts';
import { configurePcs } from '../lab/configure.ts';
import { addGuests } from '../lab/guests/guests.ts';
import { closeLab, type Lab, openLab } from '../lab/lab.ts';
import { projectDir } from '../lab/paths.ts';

const BUDGET_PERCENT = 2;
const MEASURE_SECONDS = 60;
/** The passes that follow the start of the guests, and the rounds that confirm a fingerprint, are no part of a quiet minute. */
const SETTLE_SECONDS = 30;
/** The daemon asks each node at least every 10 s. With fewer rounds something else was measured. */
const MIN_ROUNDS = MEASURE_SECONDS / 10;
/** A round needs only the fingerprint. But a pass may fall into the minute. */
const MAX_LISTS = 1;
const NODE = 'h2';
const GUESTS = [
  { name: 'shop', host: NODE },
  { name: 'wiki', host: NODE },
  { name: 'mail', host: NODE, secondary: 'h3' },
];

/**
 * A real noded locks its memory for each request, which is most of the cost. No service of a lab may do that: see
 * host/boot.sh. So it is started without systemd, and the command fails unless its memory is locked.
 */
const RESTART_NODED = `/usr/lib/ganeti/daemon-util stop ganeti-noded && ganeti-noded &&
  grep -E '^VmLck:\\s+[1-9]' "/proc/$(cat /run/ganeti/ganeti-noded.pid)/status"`;

/** Exit code 1 if the budget is missed. */
export async function benchNoded(): Promise<number> {
  await makePackage();
  const dir = process.env.LAB_DIR ?? join(projectDir, '.lab', 'bench');
  console.log(`bringing up a cluster of three hosts, with ${GUESTS.length} guests on ${NODE}`);
  // The watcher's questions would fall into one of five measurements.
  const lab = await openLab({
    hosts: 3,
    realGuests: true,
    blockStorage: true,
    watcher: false,
    dir,
    tied: true,
  });
  try {
    await lab.exec(NODE, RESTART_NODED);
    await Promise.all([configurePcs(lab), addGuests(lab, GUESTS)]);
    await lab.exec('h1', ['gnt-cluster', 'add-tags', 'ganeti:watcher:autorepair:failover']);
    await sleep(SETTLE_SECONDS * 1000);
    return await measureQuietMinute(lab);
  } finally {
    await closeLab(lab);
  }
}

async function measureQuietMinute(lab: Lab): Promise<number> {
  const before = await readUsage(lab);
  await sleep(MEASURE_SECONDS * 1000);
  const after = await readUsage(lab);
  if (after.pid !== before.pid) throw new Error('noded was started again: nothing was measured');
  const rounds = after.rounds - before.rounds;
  if (rounds < MIN_ROUNDS) {
    throw new Error(`the daemon asked ${NODE} only ${rounds} times: nothing was measured`);
  }
  // A tick is a hundredth of a second, so ticks per second are percent.
  const percent = (after.ticks - before.ticks) / MEASURE_SECONDS;
  const lists = after.lists - before.lists;
  const isWithin = percent < BUDGET_PERCENT && lists <= MAX_LISTS;
  console.log(
    `noded and its children: ${percent.toFixed(2)} % of a core, for ${rounds} rounds and ${lists} lists of its guests in ${MEASURE_SECONDS} s`,
  );
  console.log(
    `${isWithin ? 'within' : 'NOT within'} the budget of ${BUDGET_PERCENT} % and ${MAX_LISTS} list`,
  );
  return isWithin ? 0 : 1;
}

async function readUsage(lab: Lab) {
  const stat = await lab.exec(NODE, 'cat "/proc/$(cat /run/ganeti/ganeti-noded.pid)/stat"');
  const count = async (text: string): Promise<number> =>
    Number((await lab.exec(NODE, ['grep', '-c', text, '/var/log/ganeti/node-daemon.log'])).stdout);
  const fields = stat.stdout.split(' ').map(Number);
  // proc(5): utime, stime, cutime and cstime.
  const ticks = fields.slice(13, 17).reduce((sum, field) => sum + field);
  const rounds = await count('RunCmd .*maintd-guests');
  const lists = await count('POST /instance_list');
  return { pid: fields[0], ticks, rounds, lists };
}
