// One round of `npm run chaos`: an administrator begins something, faults come, and the hosts are mended.

import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessageOf } from '../../../src/env/format.ts';
import { SHUN_PROGRAM_PATH, SHUNNED_NODES_FILE } from '../../../src/env/paths.ts';
import { isInstanceObservedHealthy } from '../../../src/instances/rules/health.ts';
import { MAINTENANCE_TAG } from '../../../src/state/maintenance-tags.ts';
import { cleanUpFailures, waitUntilHealthy } from '../drills/drill-lab.ts';
import {
  allowStarts,
  breakStarts,
  killQemu,
  migrateByHand,
  waitUntilSettled,
} from '../drills/guest-drills.ts';
import { readStatus } from '../drills/setup-assertions.ts';
import { pullPlug } from '../fencing/hardware.ts';
import { qemuStates } from '../guests/guests.ts';
import { listInstances, masterOf } from '../instances.ts';
import { type Lab, NotYet, waitFor } from '../lab.ts';
import { cutCorosync, healCorosync } from '../links.ts';
import { fullName } from '../network.ts';
import { cutMirrors, healMirrors } from '../storage/storage.ts';
import { readTimeline } from '../timeline.ts';
import { Administrator } from './administrator.ts';
import { doChore } from './chores.ts';
import type { Chaos } from './context.ts';
import { listHarm } from './harm.ts';
import { isAutomaticReturnAnnounced } from './power-on.ts';
import { acknowledgeIncidents, causeReportedFault, endReportedFaults } from './reported-faults.ts';
import { type Chore, choose, type Fault, type Round } from './schedule.ts';

/** How long after the faults the administrator leaves a node to ganeti-ha, if status says that it will return. */
const AUTOMATIC_RETURN_MS = 150_000;

/** A round without faults. Throws if a node or a guest has come to harm. */
export async function runQuietRound(admin: Administrator, chore: Chore): Promise<void> {
  const { lab, client, guests } = admin.chaos;
  const assertNoHarm = (): void => {
    const harm = listHarm(client.verdict(), readTimeline(lab), admin.leaves);
    if (harm.length > 0) throw new Error(`nobody asked for this: ${harm.join('; ')}`);
  };
  await doChore(admin, chore);
  assertNoHarm();
  await lab.waitFor('all nodes in service', () => bringNodesIntoService(admin.chaos), 420_000, 2_000);
  await waitUntilHealthy(lab, 180_000);
  await waitUntilSettled(lab, client, guests);
  assertNoHarm();
}

/**
 * Throws if the cluster or a guest does not come back. After the faults only hosts and daemons are mended, and nobody
 * starts a guest that the administrator has not stopped.
 */
export async function runRound(chaos: Chaos, round: Round, chores: Iterator<Chore, never>): Promise<void> {
  const { lab, client, guests, report, count } = chaos;
  const { ended } = await beginActivity(chaos, round);
  const frozen = new Set<string>();
  const admin = new Administrator(chaos, frozen);
  const life = liveThroughFaults(admin, [chores.next().value, chores.next().value]);
  for (const fault of round.faults) {
    await sleep(fault.afterMs);
    const hit = await causeFault(chaos, fault, frozen);
    if (hit === undefined) continue;
    report(`${fault.kind}: ${hit}`);
    count(fault.kind);
  }
  await sleep(round.lastsMs);
  await mendHosts(chaos, frozen);
  frozen.clear();
  await Promise.all([ended, life]);
  await admin.startAgain('ganeti', await lab.hostsOn());
  const patientUntilMs = performance.now() + AUTOMATIC_RETURN_MS;
  const takeNextStep = async (): Promise<true | NotYet> => {
    await admin.startAgain('cluster', await listHostsWithoutPacemaker(lab));
    const isReturning = performance.now() < patientUntilMs && (await isAutomaticReturnAnnounced(lab));
    return isReturning ? new NotYet('ganeti-ha brings a node back') : await bringNodesIntoService(chaos);
  };
  await lab.waitFor('all nodes in service', takeNextStep, AUTOMATIC_RETURN_MS + 420_000, 2_000);
  await waitUntilHealthy(lab, 180_000);
  for (const guest of admin.stoppedGuests) {
    const start = async () => admin.attempt(await masterOf(lab), `gnt-instance startup ${guest}`);
    await lab.waitFor(`the start of ${guest}`, start, 300_000, 10_000);
  }
  if (round.faults.some(({ kind }) => kind === 'guest that cannot start')) {
    await lab.waitFor('all repairs ended', () => allowNewRepairs(chaos), 480_000, 2_000);
  }
  await waitUntilSettled(lab, client, guests, 480_000);
  await restartGuestsWithoutRuntime(chaos);
}

/** The first chore meets the faults, and the second one the recovery. A fault may break off each of them. */
async function liveThroughFaults(admin: Administrator, chores: readonly Chore[]): Promise<void> {
  const { lab, report } = admin.chaos;
  for (const chore of chores) {
    try {
      await waitFor('a master', () => lab.ganetiMaster(), 45_000, 2_000);
      await doChore(admin, chore);
    } catch (error) {
      report(`life: ${chore.kind} is given up: ${errorMessageOf(error)}`);
    }
  }
}

async function listHostsWithoutPacemaker(lab: Lab): Promise<readonly string[]> {
  const hosts = await lab.hostsOn();
  const found = await Promise.all(
    hosts.map((host) => lab.exec(host, ['pidof', 'pacemakerd'], { check: false })),
  );
  return hosts.filter((_, index) => found[index]?.code !== 0);
}

/** `ended` resolves when the administrator's command has ended, with any result. */
async function beginActivity(
  { lab, guests, report }: Chaos,
  { activity, choice }: Round,
): Promise<{ readonly ended?: Promise<unknown> }> {
  const master = await masterOf(lab);
  const guest = choose(guests, choice);
  const { host: source = master, secondary } = (await listInstances(lab, master)).get(guest) ?? {};
  const others = lab.hosts.filter((host) => host !== source);
  // Ganeti drains no master.
  if (activity === 'migration' || (activity === 'drain' && source === master)) {
    const target = secondary ?? choose(others, (choice * guests.length) % 1);
    report(`${guest} migrates from ${source} to ${target}; the master is ${master}`);
    await migrateByHand(lab, master, guest, secondary === undefined ? target : undefined);
    return {};
  }
  if (activity === 'nothing') return {};
  if (activity === 'lost uplink') {
    report(`${activity}: ${await causeReportedFault(lab, source, activity)}; the master was ${master}`);
    return {};
  }
  report(`${activity} of ${source}; the master is ${master}`);
  const command =
    activity === 'drain'
      ? ['gnt-node', 'modify', '-f', '--drained=yes', source]
      : ['gnt-ha', 'maintenance', source];
  return { ended: lab.exec(master, command, { check: false, timeoutMs: 240_000 }).catch(() => undefined) };
}

const DAEMONS = ['ganeti-maintd', 'ganeti-luxid', 'ganeti-wconfd', 'ganeti-noded'] as const;

/** Returns what was hit. Undefined if there was nothing to hit. */
async function causeFault(
  { lab, guests }: Chaos,
  { kind, choice }: Fault,
  frozen: Set<string>,
): Promise<string | undefined> {
  const hosts = (await lab.hostsOn()).filter((name) => !frozen.has(name));
  const host = choose(hosts, choice);
  switch (kind) {
    case 'power cut':
      return (await lab.kill(host)) ? host : undefined;
    case 'pulled plug':
      return (await pullPlug(lab, host)) ? host : undefined;
    case 'network cut':
      return (await lab.cut(host)) ? host : undefined;
    case 'cut of Corosync and the mirrors':
    case 'cut of both networks':
    case 'cut of the mirrors':
      return await cutPartly(lab, host, kind).catch(() => undefined);
    case 'pause': {
      const pause = ['gnt-ha', 'pause', '--for', '20m', '--reason', 'chaos'];
      return await lab.exec(host, pause).then(
        () => `from ${host}`,
        () => undefined,
      );
    }
    case 'slow BMC':
      await lab.setBmcState({ fail: true, delaySeconds: 2 });
      void sleep(SLOW_BMC_MS)
        .then(() => lab.setBmcState({ fail: false, delaySeconds: 0 }))
        .catch(() => undefined);
      return `all BMCs, for ${SLOW_BMC_MS / 1_000} s`;
    case 'freeze':
      await lab.freeze(host);
      frozen.add(host);
      return host;
    case 'shutdown':
      // Pacemaker may fence the host meanwhile, if another fault lets a stop fail.
      await lab.shutdown(host).catch(() => lab.kill(host));
      return host;
    case 'blackout':
      await Promise.all(hosts.map((name) => lab.kill(name)));
      await Promise.all(hosts.filter((name) => name !== host).map((name) => lab.boot(name)));
      return `all hosts, and ${host} stays off`;
    case 'shunning':
      return await shunOne(lab, hosts, choice);
    case 'failing BMC':
      // The delay keeps Pacemaker below its limit of attempts.
      await lab.setBmcState({ fail: true, delaySeconds: 2 });
      return 'all BMCs';
    case 'killed guest':
    case 'guest that cannot start': {
      const guest = choose(guests, choice);
      const running = Object.keys(await qemuStates(lab, guest)).filter((name) => hosts.includes(name));
      if (running.length === 0) return undefined;
      const on = choose(running, (choice * guests.length) % 1);
      const broken = kind === 'killed guest' ? Promise.resolve() : breakStarts(lab, on);
      return await broken
        .then(() => killQemu(lab, on, guest))
        .then(
          () => `${guest} on ${on}`,
          () => undefined,
        );
    }
    case 'lost storage':
      return await causeReportedFault(lab, host, kind);
    case 'killed job':
      return await killFirst(lab, hosts, 'jqueue/exec[.]py');
    case 'killed daemon': {
      const daemon = choose(DAEMONS, (choice * hosts.length) % 1);
      const on = await killFirst(lab, [host, ...hosts], `(^|/)${daemon}( |$)`);
      return on && `${daemon} on ${on}`;
    }
    default:
      return kind satisfies never;
  }
}

const SLOW_BMC_MS = 45_000;

async function cutPartly(lab: Lab, host: string, kind: Fault['kind']): Promise<string> {
  if (kind === 'cut of Corosync and the mirrors') await cutCorosync(lab, host);
  if (kind === 'cut of both networks') await lab.cut(host);
  if (lab.hasBlockStorage) await cutMirrors(lab, host);
  return host;
}

/** The order fails if a noded is dead. It then holds on the master, which is a fault, too. */
async function shunOne(lab: Lab, hosts: readonly string[], choice: number): Promise<string | undefined> {
  const master = await lab.ganetiMaster();
  const others = hosts.filter((name) => name !== master);
  if (master === undefined || others.length === 0) return undefined;
  const host = choose(others, choice);
  const shun = lab.exec(master, [SHUN_PROGRAM_PATH, 'power-off', host], { check: false, timeoutMs: 60_000 });
  return await shun.then(
    () => host,
    () => undefined,
  );
}

/** On each host, because one that was off or had no noded has missed the order. */
async function endShunning(lab: Lab): Promise<void> {
  const script = `[ -e ${SHUNNED_NODES_FILE} ] || exit 0
    for host in ${lab.hosts.join(' ')}; do
      if ${SHUN_PROGRAM_PATH} health $host | grep -q WARNING; then ${SHUN_PROGRAM_PATH} power-on $host; fi
    done`;
  for (const host of await lab.hostsOn()) {
    await lab.exec(host, script, { check: false, timeoutMs: 60_000 }).catch(() => undefined);
  }
}

/** Kills the matching processes on the first of these hosts that has one. A host only sees its own processes. */
async function killFirst(lab: Lab, hosts: readonly string[], pattern: string): Promise<string | undefined> {
  for (const host of hosts) {
    const result = await lab
      .exec(host, ['pkill', '-KILL', '-f', pattern], { check: false })
      .catch(() => undefined);
    if (result?.code === 0) return host;
  }
  return undefined;
}

async function mendHosts({ lab, report }: Chaos, frozen: ReadonlySet<string>): Promise<void> {
  report('the faults end');
  await lab.setBmcState({ fail: false, delaySeconds: 0, dead: [] });
  for (const host of lab.hosts) {
    if (frozen.has(host)) await thawUnlessFenced(lab, host);
    await lab.heal(host);
  }
  const mends = [allowStarts, healCorosync, ...(lab.hasBlockStorage ? [healMirrors] : [])];
  await Promise.allSettled((await lab.hostsOn()).flatMap((host) => mends.map((mend) => mend(lab, host))));
  await endShunning(lab);
  await endReportedFaults(lab);
  await restartDaemons(lab);
}

/** The fencing may cut the power at any moment. */
async function thawUnlessFenced(lab: Lab, host: string): Promise<void> {
  const tryOnce = async (): Promise<true> => {
    if (await lab.isOn(host)) await lab.thaw(host);
    return true;
  };
  await lab.waitFor(`${host} thawed or off`, tryOnce, 20_000);
}

/** As the page of GNH400 advises. Pacemaker looks after the maintenance daemon. */
async function restartDaemons(lab: Lab): Promise<void> {
  const script = `util=/usr/lib/ganeti/daemon-util
    start() { $util check "ganeti-$1" || { rm -f "/run/ganeti/ganeti-$1.pid"; $util start "ganeti-$1"; }; }
    start noded
    if [ -e /run/ganeti-ha/master.started ]; then start wconfd; start luxid; fi`;
  const hosts = await lab.hostsOn();
  await Promise.allSettled(hosts.map((host) => lab.exec(host, script, { check: false, timeoutMs: 20_000 })));
}

/** Does the administrator's next step. A host may be fenced late, so each call looks at all hosts again. */
async function bringNodesIntoService({ lab, report }: Chaos): Promise<true | NotYet> {
  const hostsOn = await lab.hostsOn();
  // A pause holds back the fencing. It may have been stored by a minority, and come back with it.
  await endPauses(lab, await lab.reachableHost());
  // A lab host boots in seconds. If it then hears of its own fencing, Pacemaker there stops and stays down.
  if (hostsOn.length < lab.hosts.length && /<fence_event [^>]*status="pending"/.test(await lab.crmMon())) {
    return new NotYet('a fencing is under way');
  }
  for (const host of lab.hosts.filter((name) => !hostsOn.includes(name))) {
    report(`${host} is switched on`);
    await lab.boot(host);
  }
  await Promise.allSettled(lab.hosts.map((host) => allowStarts(lab, host)));
  const members = await lab.membersOnline();
  const master = await lab.ganetiMaster();
  if (master === undefined || members.length < lab.hosts.length) {
    await endShunning(lab);
    await restartDaemons(lab);
    return new NotYet(`master: ${master}, members: ${members.join(' ')}`);
  }
  const hasNoIncident = await acknowledgeIncidents(lab, master);
  const { stdout: tagged } = await lab.exec(master, ['gnt-cluster', 'search-tags', `^${MAINTENANCE_TAG}$`], {
    check: false,
  });
  for (const [host, { role }] of await lab.gntNodeFlags(master)) {
    const command = findRemedy(host, role, tagged.includes(fullName(host)));
    if (command === undefined) continue;
    const { code, stderr } = await lab.exec(master, command, { check: false, timeoutMs: 240_000 });
    if (code === 0) report(command.join(' '));
    return new NotYet(`${command.join(' ')}: exit code ${code} ${stderr}`);
  }
  if (!hasNoIncident) return new NotYet('an incident is open');
  await cleanUpFailures(lab, master);
  return (await lab.hostsOn()).length === lab.hosts.length || new NotYet('a host was fenced late');
}

function findRemedy(host: string, role: string, isInMaintenance: boolean): readonly string[] | undefined {
  if (role === 'offline' || isInMaintenance) return ['gnt-ha', 'readmit', host];
  if (role === 'drained') return ['gnt-node', 'modify', '-f', '--drained=no', host];
  return role === 'regular' ? ['gnt-node', 'modify', '-f', '--master-candidate=yes', host] : undefined;
}

/** As GNH401 advises. If a migration has failed three times, it was right to give up. */
async function allowNewRepairs({ lab, report }: Chaos): Promise<true | NotYet> {
  const master = await masterOf(lab);
  for (const { name, tags } of (await listInstances(lab, master)).values()) {
    const failure = tags.find((text) => text.includes(':failure:'));
    if (failure === undefined) continue;
    report(`the tag ${failure} of ${name} is removed`);
    await lab.exec(master, ['gnt-ha', 'repair', '--retry', name], { check: false, timeoutMs: 240_000 });
  }
  const { repairPlan } = await readStatus(lab, master, '--all');
  const isWell = repairPlan?.instances.every(
    ({ state, observed, mirror }) =>
      !['failed', 'unclear', 'not-healthy'].includes(state) && isInstanceObservedHealthy(observed, mirror),
  );
  return isWell === true || new NotYet(JSON.stringify({ repairPlan }));
}

/** As GNH436 advises. These guests run, but could not take part in another migration. */
async function restartGuestsWithoutRuntime({ lab, client, guests, report }: Chaos): Promise<void> {
  const master = await masterOf(lab);
  const configured = await listInstances(lab, master);
  for (const guest of guests) {
    const file = `/run/ganeti/kvm-hypervisor/conf/${fullName(guest)}.runtime`;
    const { code } = await lab.exec(configured.get(guest)?.host ?? '', ['test', '-e', file], {
      check: false,
    });
    if (code === 0) continue;
    report(`${guest} has no runtime file, and is rebooted`);
    await lab.exec(master, ['gnt-instance', 'reboot', '--shutdown-timeout=0', guest], { timeoutMs: 90_000 });
    await client.waitUntilHeard(guest);
  }
}

/** By their IDs, because `resume --yes` would also remove bans and standbys, and clear failures. That could hide a bug. */
async function endPauses(lab: Lab, host: string): Promise<void> {
  const { stdout } = await lab.exec(host, ['gnt-ha', 'resume', '--dry-run'], { check: false });
  const ids = stdout.match(/(?<=^Found: pause )\S+/gm);
  if (ids !== null) await lab.exec(host, ['gnt-ha', 'resume', ...ids], { check: false });
}
