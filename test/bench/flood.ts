// The benchmark of a failover while port 1816 is flooded.

import { makePackage } from '../../packaging/deb/package.ts';
import { configurePcs } from '../lab/configure.ts';
import { openOwnLab } from '../lab/drills/open-lab.ts';
import { FAILOVER_TAG } from '../lab/drills/setup-assertions.ts';
import { flood, readDaemonMemory } from '../lab/flood.ts';
import { addInstances } from '../lab/instances.ts';
import { closeLab } from '../lab/lab.ts';
import { findFirstMove } from '../lab/running.ts';
import { median } from './measure.ts';

const ROUNDS = 3;

const BUDGET = { megabytes: 150, ratio: 1.2 } as const;

const FLOOD_SECONDS = 40;

/** `npm run bench -- flood`: exit code 1 if the daemon grows too much, or the failover takes too long. */
export async function benchFlood(): Promise<number> {
  await makePackage();
  const quiet: Round[] = [];
  const flooded: Round[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    quiet.push(await killNode(false));
    flooded.push(await killNode(true));
  }
  const show = (title: string, values: readonly number[]): number => {
    const [middle, least, most] = [median(values), Math.min(...values), Math.max(...values)].map((value) =>
      value.toFixed(1),
    );
    console.log(`${title.padEnd(48)} ${middle} (${least} to ${most})`);
    return median(values);
  };
  const before = show(
    'power cut until the instance runs, s',
    quiet.map(({ seconds }) => seconds),
  );
  const ratio =
    show(
      'the same during a flood, s',
      flooded.map(({ seconds }) => seconds),
    ) / before;
  show(
    'sent by the flood, MB',
    flooded.map(({ sent }) => sent),
  );
  show(
    'most memory of the daemon, MB',
    flooded.map(({ daemon }) => daemon),
  );
  show(
    'most memory of its HTTP process, MB',
    flooded.map(({ http }) => http),
  );
  const isWithin =
    ratio <= BUDGET.ratio && flooded.every(({ daemon, http }) => Math.max(daemon, http) < BUDGET.megabytes);
  console.log(
    `${ratio.toFixed(2)} times as long: ${isWithin ? 'within' : 'NOT within'} ${BUDGET.ratio} times and ${BUDGET.megabytes} MB`,
  );
  return isWithin ? 0 : 1;
}

type Round = Readonly<Record<'seconds' | 'sent' | 'daemon' | 'http', number>>;

async function killNode(isFlooded: boolean): Promise<Round> {
  const lab = await openOwnLab(3);
  try {
    await configurePcs(lab);
    await addInstances(lab, [{ name: 'web', template: 'sharedfile', host: 'h3', tags: [FAILOVER_TAG] }]);
    const flooding = isFlooded ? flood(lab, 'h2', FLOOD_SECONDS) : 0;
    await lab.exec('h1', 'sleep 5');
    const killed = Date.now() / 1_000;
    await lab.kill('h3');
    const moved = await lab.waitFor(
      'web on another host',
      () => findFirstMove(lab, 'web', 'h3', killed)?.at,
      120_000,
    );
    return { seconds: moved - killed, sent: (await flooding) / 1e6, ...(await readDaemonMemory(lab, 'h1')) };
  } finally {
    await closeLab(lab);
  }
}
