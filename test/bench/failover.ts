// `npm run bench -- failover`: the time from the fencing until a guest's process runs on another node.

import { mkdtempSync, rmSync } from 'node:fs';
import { loadavg, tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { addGuests, assertNothingLost, listenToGuests } from '../lab/guests/guests.ts';
import { masterOf } from '../lab/instances.ts';
import { closeLab, type Lab, openLab } from '../lab/lab.ts';
import { preparePackage } from '../lab/package.ts';
import { findFirstMove } from '../lab/running.ts';
import { waitForDrbd } from '../lab/storage/storage.ts';
import { failoverTimes, waitForOffline } from '../lab/timeline.ts';
import {
  type GuestStorage,
  type MeasuredDeath,
  RECOVERY_LIMIT_MS,
  RECOVERY_WAYS,
  type RecoveryWay,
} from './failover-ways.ts';
import { formatMedian, median } from './measure.ts';
import { benchToken } from './token.ts';

const VICTIMS = ['a plain node', 'the master'] as const;

interface Trial {
  readonly storage: GuestStorage;
  readonly dies: (typeof VICTIMS)[number];
}

/** The times of one recovery, which are infinite if the guest did not come back. */
interface RecoverySeconds {
  /** From the fencing until the guest's process ran. */
  readonly seconds: number;
  /** From the power cut until the guest acknowledged a write again. */
  readonly awaySeconds: number;
}

interface TrialResult extends Trial, RecoverySeconds {
  readonly way: RecoveryWay;
}

const POLL_MS = 250;

/**
 * Measures ganeti-ha and its two references with one real guest, and prints a table with their ratios.
 * `LAB_PACKAGE` names another package of ganeti-ha to measure, such as that of an earlier commit.
 *
 * @param selected `all`, the name of one way, or `token` for the benchmark of Corosync's timeouts.
 * @returns The exit code, which is 1 if ganeti-ha has not recovered a guest.
 */
export async function benchFailover(selected = 'all', roundsText = '3'): Promise<number> {
  const ways = Object.entries(RECOVERY_WAYS).filter(([name]) => ['all', name].includes(selected));
  const isKnown = ways.length > 0 || selected === 'token';
  if (!isKnown || !/^[1-9]\d*$/.test(roundsText)) {
    const names = ['all', ...Object.keys(RECOVERY_WAYS), 'token'];
    console.error(`usage: npm run bench -- failover [${names.join('|')} [ROUNDS]]`);
    return 2;
  }

  await preparePackage();
  const rounds = Number(roundsText);
  if (selected === 'token') return (await benchToken(rounds)) ? 0 : 1;

  // The references run first: no drill covers them, and a broken one should end the run early.
  const results: TrialResult[] = [];
  for (const [, way] of ways.toReversed()) {
    for (const trials of planLabs(way, rounds)) results.unshift(...(await measureInNewLab(way, trials)));
  }

  console.log(`\n${formatTable(results).join('\n')}`);
  const ours = results.filter(({ way }) => way === RECOVERY_WAYS['ganeti-ha']);
  if (ours.length > 0) console.log(`\n${formatAbsences(ours).join('\n')}`);
  return ours.every(({ seconds }) => Number.isFinite(seconds)) ? 0 : 1;
}

/** Returns the trials of a way, with one list for each lab. */
function planLabs({ storages, readmit }: RecoveryWay, rounds: number): readonly (readonly Trial[])[] {
  const victims = Array.from({ length: rounds }, () => VICTIMS).flat();
  const trials = storages.flatMap((storage) => victims.map((dies) => ({ storage, dies })));
  return readmit === undefined ? trials.map((trial) => [trial]) : [trials];
}

async function measureInNewLab(way: RecoveryWay, trials: readonly Trial[]): Promise<readonly TrialResult[]> {
  const dir = mkdtempSync(join(tmpdir(), 'ganeti-ha-failover-'));
  const blockStorage = way.storages.includes('DRBD');
  const lab = await openLab({ hosts: 3, realGuests: true, blockStorage, watcher: false, dir, tied: true });
  const results: TrialResult[] = [];

  try {
    await way.configure(lab);
    for (const [index, trial] of trials.entries()) {
      const death = await addGuestOnVictim(lab, `web${index}`, trial);
      console.log(`${way.title}, ${trial.storage}, ${trial.dies} dies at a load of ${loadavg()[0]}`);
      results.push({ ...trial, way, ...(await cutPowerAndMeasure(lab, way, death)) });
      if (results.length === trials.length) break;

      await way.readmit?.(lab, death.victim);
      const remove = ['gnt-instance', 'remove', '--force', '--shutdown-timeout=0', death.guest];
      await lab.exec(await masterOf(lab), remove, { timeoutMs: 120_000 });
    }
    return results;
  } finally {
    await closeLab(lab);
    rmSync(dir, { recursive: true, force: true });
  }
}

type PlannedDeath = Omit<MeasuredDeath, 'killed'>;

async function addGuestOnVictim(lab: Lab, guest: string, { storage, dies }: Trial): Promise<PlannedDeath> {
  const master = await masterOf(lab);
  const [spare = '', plainNode = ''] = lab.hosts.filter((host) => host !== master);
  const victim = dies === 'the master' ? master : plainNode;

  await addGuests(lab, [{ name: guest, host: victim, ...(storage === 'DRBD' && { secondary: spare }) }]);
  if (storage === 'DRBD') await waitForDrbd(lab, spare, /ds:UpToDate\/UpToDate/, 120_000);
  return { guest, victim, master, spare };
}

/** Cuts the victim's power, and waits until its guest writes again. Throws if the guest has lost a write. */
async function cutPowerAndMeasure(lab: Lab, way: RecoveryWay, death: PlannedDeath): Promise<RecoverySeconds> {
  const client = listenToGuests(lab);
  try {
    await Promise.all([sleep(way.settleMs), client.waitUntilHeard(death.guest)]);
    const killed = Date.now() / 1000;
    await lab.kill(death.victim);

    const seconds = await measureRecovery(lab, way, { ...death, killed });
    if (!Number.isFinite(seconds)) return { seconds, awaySeconds: seconds };

    await client.waitUntilHeard(death.guest);
    const awaySeconds = Date.now() / 1000 - killed;
    assertNothingLost(client.verdict());
    await printStages(lab, { ...death, killed }, seconds, awaySeconds);
    return { seconds, awaySeconds };
  } finally {
    client.close();
  }
}

/** Returns the seconds from the fencing until the guest's process ran. */
async function measureRecovery(lab: Lab, way: RecoveryWay, death: MeasuredDeath): Promise<number> {
  const { guest, victim, killed } = death;
  const fenced = await lab.waitFor(
    'the fencing',
    () => failoverTimes(lab, victim, killed).fenced,
    90_000,
    100,
  );

  const findStart = () => findFirstMove(lab, guest, victim, killed)?.at;
  const isOver = () => findStart() !== undefined || Date.now() > fenced * 1000 + RECOVERY_LIMIT_MS;
  await way.react?.(lab, death, isOver);
  while (!isOver()) await sleep(POLL_MS);

  const started = findStart();
  if (started === undefined) {
    console.log(`  not recovered: ${JSON.stringify(failoverTimes(lab, victim, killed))}`);
    return Number.POSITIVE_INFINITY;
  }
  return started - fenced;
}

async function printStages(
  lab: Lab,
  { victim, master, killed }: MeasuredDeath,
  seconds: number,
  awaySeconds: number,
): Promise<void> {
  const {
    fenced = Number.NaN,
    masterUp,
    marked,
    offline,
  } = await waitForOffline(lab, victim, killed, 60_000);
  const stages = Object.entries({
    'power cut': killed,
    'new master': victim === master ? masterUp : undefined,
    'offline flag': marked,
    'end of the offline job': offline,
    'guest process': fenced + seconds,
    'first write': killed + awaySeconds,
  });
  const texts = stages.flatMap(([name, at]) =>
    at === undefined ? [] : `${name} ${(at - fenced).toFixed(1)}`,
  );
  console.log(`  seconds from the fencing: ${texts.join(', ')}`);
}

function formatRow(title: string, cell: (dies: Trial['dies']) => string): string {
  return `| ${[title, ...VICTIMS.map(cell)].join(' | ')} |`;
}

function formatHeading(title: string): string[] {
  return [formatRow(title, (dies) => `${dies} dies`), formatRow('---', () => '---')];
}

/** Returns a Markdown table of the times for which the guests were away. */
function formatAbsences(results: readonly TrialResult[]): readonly string[] {
  const rows = [...Map.groupBy(results, ({ storage }) => storage)].map(([storage, runs]) =>
    formatRow(`power cut -> guest on ${storage} answers`, (dies) =>
      formatMedian(runs.filter((run) => run.dies === dies).map(({ awaySeconds }) => awaySeconds)),
    ),
  );
  return [...formatHeading('with ganeti-ha'), ...rows];
}

/** Returns a Markdown table. Each reference is followed by the ratio of ganeti-ha's median to its own. */
function formatTable(results: readonly TrialResult[]): readonly string[] {
  const ours: RecoveryWay = RECOVERY_WAYS['ganeti-ha'];
  const lines = formatHeading('fencing -> guest process');

  for (const [storage, runs] of Map.groupBy(results, (result) => result.storage)) {
    const ways = new Set(runs.map(({ way }) => way));
    const listSeconds = (way: RecoveryWay, dies: Trial['dies']): readonly number[] =>
      runs.filter((run) => run.way === way && run.dies === dies).map(({ seconds }) => seconds);

    for (const way of ways) {
      lines.push(formatRow(`${storage}: ${way.title}`, (dies) => formatMedian(listSeconds(way, dies))));
      if (way === ours || !ways.has(ours)) continue;

      const computeRatio = (dies: Trial['dies']) =>
        median(listSeconds(ours, dies)) / median(listSeconds(way, dies));
      lines.push(formatRow('**ratio**', (dies) => `**${computeRatio(dies).toFixed(2)}**`));
    }
  }
  return lines.map((line) => line.replaceAll('Infinity', 'never'));
}
