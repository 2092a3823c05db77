// The demo on three real hosts, and the timeline that it prints.

import { join } from 'node:path';
import { isVagrant } from './backend.ts';
import { configurePcs } from './configure.ts';
import { addInstances, type NewInstance, withBlockStorage } from './instances.ts';
import { closeLab, type Lab, labAt, openLab, openMachines } from './lab.ts';
import { movedAt } from './running.ts';
import { type OfflineTimes, waitForOffline } from './timeline.ts';
import { NotYet } from './wait.ts';

type Print = (line: string) => void;

const PROJECT = join(import.meta.dirname, '..', '..');

/**
 * Seconds from confirmed fencing, for agents that work like Ganeti's example agents. Each range is from three kills
 * in this lab, measured with `npm run bench -- failover`.
 */
const UPSTREAM = { offline: '27 to 33', masterUp: '28 to 36', masterOffline: 'never' } as const;

/** Each host that dies has one mirrored instance and one on shared storage. */
const ALL_INSTANCES: readonly NewInstance[] = [
  { name: 'shop', template: 'drbd', host: 'h3', secondary: 'h2' },
  { name: 'wiki', template: 'sharedfile', host: 'h3' },
  { name: 'mail', template: 'drbd', host: 'h1', secondary: 'h2' },
  { name: 'blog', template: 'sharedfile', host: 'h1' },
];

/** An emulated machine needs minutes for each instance. So there each host has only one. */
const INSTANCES = ALL_INSTANCES.filter(({ name }) => !isVagrant || name === 'shop' || name === 'blog');

/**
 * Runs the demo on three real hosts: kills a node, then the master. The lab is removed at the end, also after a
 * failure. Only virtual machines that were up before stay.
 */
export async function runRealDemo(print: Print): Promise<void> {
  const dir = process.env.LAB_DIR ?? join(PROJECT, '.lab', 'demo');
  print('bringing up three hosts: corosync, Pacemaker, Ganeti, and our package');
  const wasUp = isVagrant && labAt().hosts.length > 0;
  if (isVagrant && !wasUp) await openMachines(3, 'setup');
  const lab = isVagrant ? labAt() : await openLab({ hosts: 3, dir, tied: true, say: print });
  try {
    if (!isVagrant) {
      print('configuring the resources with the documented pcs commands');
      await configurePcs(lab);
      await lab.exec('h1', ['gnt-cluster', 'add-tags', 'ganeti:watcher:autorepair:failover']);
    }
    print(`creating ${INSTANCES.length} instances on h3 and h1 that may be started elsewhere`);
    await withBlockStorage(lab);
    await addInstances(lab, INSTANCES);
    await show(lab, 'h1', print);
    const plain = await killAndFollow(lab, 'h3', print);
    await show(lab, 'h1', print);
    print('h3 boots again; an administrator re-adds it');
    await bringBack(lab, 'h3');
    const master = await killAndFollow(lab, 'h1', print);
    await show(lab, master.masterHost ?? 'h2', print);
    for (const line of timelineTable(plain, master)) console.log(line);
  } finally {
    if (!wasUp) await closeLab(lab);
    print(wasUp ? 'the machines stay. To remove them: vagrant destroy -f' : 'all gone');
  }
}

export interface Killing extends OfflineTimes {
  readonly killed: number;
  /** When the last of its instances ran on another host. */
  readonly running: number;
}

async function killAndFollow(lab: Lab, victim: string, print: Print): Promise<Killing> {
  const own = INSTANCES.filter(({ host }) => host === victim);
  await waitForPing(lab, own, true, print);
  const killed = Date.now() / 1000;
  await lab.kill(victim);
  print(`${victim} killed (${isVagrant ? 'its machine is destroyed' : 'SIGKILL to its init'})`);
  await waitForPing(lab, own, false, print);
  const moments = await waitForOffline(lab, victim, killed, 120_000);
  print(`${victim} fenced, and marked offline in Ganeti`);
  let running = 0;
  for (const { name, template } of own) {
    const { at, host } = await lab.waitFor(
      `${name} running elsewhere`,
      () => movedAt(lab, name, victim, killed),
      120_000,
    );
    print(`${name} (${template}) runs on ${host}`);
    running = Math.max(running, at);
  }
  await waitForPing(lab, own, true, print);
  return { ...moments, killed, running };
}

/** Only on virtual machines do instances have a network. h2 survives the whole demo. */
async function waitForPing(
  lab: Lab,
  own: readonly NewInstance[],
  shouldAnswer: boolean,
  print: Print,
): Promise<void> {
  for (const { name } of isVagrant ? own : []) {
    const description = `${name} ${shouldAnswer ? 'answers' : 'does not answer'} ping`;
    const ping = () => lab.exec('h2', ['ping', '-c', '1', '-W', '1', name], { check: false });
    await lab.waitFor(description, async () => (await ping()).code === (shouldAnswer ? 0 : 1), 30_000);
    print(description);
  }
}

async function show(lab: Lab, host: string, print: Print): Promise<void> {
  print('nodes, instances, and where Pacemaker runs the master role:');
  const nodes = await lab.exec(host, ['gnt-node', 'list', '-o', 'name,role']);
  const instances = await lab.exec(host, ['gnt-instance', 'list', '-o', 'name,disk_template,pnode,snodes']);
  const located = await lab.exec(host, ['crm_resource', '--locate', '--resource', 'ganeti-master']);
  for (const line of `${nodes.stdout}${instances.stdout}${located.stdout}`.trimEnd().split('\n'))
    console.log(`             ${line}`);
}

/** Boots a repaired node and adds it to Ganeti again, as an administrator would. */
async function bringBack(lab: Lab, host: string): Promise<void> {
  const done = async (askedHost: string, argv: readonly string[]): Promise<true | NotYet> =>
    (await lab.exec(askedHost, argv, { check: false })).code === 0 || new NotYet(argv.join(' '));
  await lab.boot(host);
  await lab.waitFor(
    `ganeti-node started on ${host}`,
    () => done(host, ['test', '-e', '/run/ganeti-ha/node.started']),
    60_000,
  );
  // Ganeti's init script must not start daemons while `gnt-node add` restarts them.
  if (isVagrant) await done(host, ['systemctl', 'is-system-running', '--wait']);
  await lab.exec('h1', ['gnt-node', 'add', '--readd', '--no-ssh-key-check', `${host}.lab.test`], {
    timeoutMs: 120_000,
  });
  // `gnt-node add` leaves ConfD stopped. On a real cluster ganeti-watcher starts it within five minutes.
  await lab.waitFor(
    `ConfD on ${host}`,
    () => done(host, ['/usr/lib/ganeti/daemon-util', 'start', 'ganeti-confd']),
    30_000,
  );
  await lab.waitFor('the same configuration on all hosts', () => spreadConfiguration(lab), 60_000);
}

/** On a slow machine Ganeti's own copies time out. With an old configuration no node takes the master role. */
async function spreadConfiguration(lab: Lab): Promise<boolean> {
  const sum = '! grep -q . /var/lib/ganeti/ssconf_offline_nodes && md5sum /var/lib/ganeti/config.data';
  const sums = await Promise.all(
    lab.hosts.map(async (host) => (await lab.exec(host, sum, { check: false })).stdout),
  );
  if (sums.every((sum) => sum !== '' && sum === sums[0])) return true;
  await lab.exec('h1', ['gnt-cluster', 'redist-conf']);
  return false;
}

/** The table at the end of the demo. The README shows it, too. */
export function timelineTable(plain: Killing, master: Killing): readonly string[] {
  const since = (from: number | undefined, to: number | undefined): string =>
    from === undefined || to === undefined ? '-' : (to - from).toFixed(1);
  const row = (...cells: readonly string[]): string =>
    [cells[0]?.padEnd(44), ...cells.slice(1).map((cell) => cell.padStart(14))].join('');
  const ours = [
    '',
    row('seconds', 'plain node', 'master'),
    row(
      'kill -> noticed by corosync',
      since(plain.killed, plain.detected),
      since(master.killed, master.detected),
    ),
    row(
      'noticed -> fencing confirmed',
      since(plain.detected, plain.fenced),
      since(master.detected, master.fenced),
    ),
    row('fencing confirmed -> new master up', '', since(master.fenced, master.masterUp)),
    row(
      'fencing confirmed -> marked offline',
      since(plain.fenced, plain.offline),
      since(master.fenced, master.offline),
    ),
    row(
      'fencing confirmed -> instances run again',
      since(plain.fenced, plain.running),
      since(master.fenced, master.running),
    ),
    row('master up -> the old one marked offline', '', since(master.masterUp, master.offline)),
    '',
  ];
  // Upstream's times are from the lab in namespaces.
  if (isVagrant) return ours;
  return [
    ...ours,
    row('from fencing confirmed, this run and upstream*', 'ganeti-ha', 'upstream'),
    row('a dead plain node is offline', since(plain.fenced, plain.offline), UPSTREAM.offline),
    row('a dead master is replaced', since(master.fenced, master.masterUp), UPSTREAM.masterUp),
    row('the dead master is offline', since(master.fenced, master.offline), UPSTREAM.masterOffline),
    '* measured before by: npm run bench -- failover',
    '',
  ];
}
