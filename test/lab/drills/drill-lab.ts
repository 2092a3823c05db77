// Runs drills in a real lab. Each begins with healthy hosts and resources. After a failure the evidence is saved.

import { basename, join } from 'node:path';
import { after, before, type TestContext, test } from 'node:test';
import { type Attempt, DONE, failure } from '../../../src/env/attempt.ts';
import { SlowLab } from '../../runner/results.ts';
import { CommandFailed } from '../command.ts';
import type { ConfigureOptions } from '../configure.ts';
import { configureBySetup, configureCrmsh, configurePcs, startedOn } from '../configure.ts';
import { findHolder } from '../holder/client.ts';
import { closeLab, type Lab, labAt, NotYet, openLab, type UpOptions } from '../lab.ts';
import { fullName } from '../network.ts';
import { labPaths } from '../paths.ts';
import { readTimeline } from '../timeline.ts';
import { WaitTimeout } from '../wait.ts';
import { agreesWithScenario } from './agreement.ts';
import { checkInvariants, type Expected, hasDamage, type Mark, markNow } from './invariants.ts';
import { outcomeSince } from './outcome.ts';

export interface DrillOptions {
  readonly hosts: number;
  /** Instances are Linux guests under QEMU: see guests/guests.ts. */
  readonly realGuests?: boolean;
  /** Real LVM and DRBD: see storage/storage.ts. */
  readonly blockStorage?: boolean;
  /** False: cron runs no ganeti-watcher, not even beside real guests. */
  readonly watcher?: false;
  /** The documented snippet that configures the resources. `setup` is the README's `gnt-ha setup`. Default: pcs. */
  readonly snippet?: 'pcs' | 'crmsh' | 'pcs-promotable' | 'setup';
  /** Not for `setup`. */
  readonly configure?: ConfigureOptions;
  /** False: the drills are not compared with scenarios, because they check the data of their instances. */
  readonly hasScenarios?: false;
}

/** What a drill can use. */
export interface Scene {
  readonly lab: Lab;
  readonly t: TestContext;
  /** When the drill began. The invariants check everything since then. */
  readonly mark: Mark;
  /** Checks all invariants now. They are checked again at the end of the drill. */
  check(expected?: Expected): Promise<void>;
}

export interface Drills {
  /**
   * Defines a drill. `steps` returns what must have happened at its end. By default no host was fenced or marked
   * offline. The decisions and Pacemaker's actions must match the scenario of the same title, see agreement.ts.
   */
  drill(title: string, steps: (scene: Scene) => Promise<Expected | undefined>): void;
}

/**
 * Opens one lab for all drills of this file, and closes it at the end, also after a failure. Drills run in order.
 * After a failed drill the others are skipped, because the state of the lab is unknown.
 */
export function drillsOn(options: DrillOptions): Drills {
  let opened: Lab | undefined;
  let failed: string | undefined;
  before(async () => {
    opened = await openDrillLab(options);
  });
  after(async () => {
    if (opened !== undefined) await closeLab(opened);
  });
  const drill: Drills['drill'] = (title, steps) => {
    test(title, async (t) => {
      if (opened === undefined || failed !== undefined)
        return t.skip(`"${failed}" left the lab in no known state`);
      failed = title;
      await runDrill(opened, t, title, steps, options);
      failed = undefined;
    });
  };
  return { drill };
}

async function runDrill(
  lab: Lab,
  t: TestContext,
  title: string,
  steps: (scene: Scene) => Promise<Expected | undefined>,
  { hasScenarios }: DrillOptions,
): Promise<void> {
  const beganSeconds = Date.now() / 1000;
  let mark = markNow(lab);
  try {
    await waitUntilHealthy(lab);
    mark = markNow(lab);
    const master = await lab.ganetiMaster();
    const check = (expected: Expected = {}) => checkInvariants(lab, mark, expected);
    const expected = await steps({ lab, t, mark, check });
    await check(expected);
    if (hasScenarios === false) return;
    await agreesWithScenario(expected?.scenario ?? title, master, outcomeSince(lab, mark), expected?.decided);
  } catch (error) {
    const isSaved = error instanceof Error && error.message.includes('; evidence in ');
    if (!isSaved) t.diagnostic(`evidence in ${await lab.collect(title)}`);
    throw isOnlySlow(lab, mark, error) ? new SlowLab(String(error), { cause: error }) : error;
  } finally {
    printTimeline(lab, t, beganSeconds);
  }
}

/** Only the end of a drill would show whether a real guest has lost a write, so with those each failure is final. */
function isOnlySlow(lab: Lab, mark: Mark, error: unknown): boolean {
  const isTimeout = error instanceof WaitTimeout || (error instanceof CommandFailed && error.result.timedOut);
  return isTimeout && !lab.hasRealGuests && !hasDamage(lab, mark);
}

/** Each drill file has its own lab folder, so that two files can run at the same time. */
export function ownFolder(): string {
  const [, file = 'drill'] = process.argv;
  return join(labPaths().dir, basename(file).replace(/\..*$/, ''));
}

/**
 * Opens a lab with new disks in the folder of this drill file. By default cron runs ganeti-watcher only beside real
 * guests. The other drills count jobs, or keep a daemon stopped, and the watcher would come at a random moment.
 */
export async function openOwnLab(
  hosts: number,
  options: Pick<UpOptions, 'realGuests' | 'blockStorage' | 'packages' | 'watcher' | 'deb'> = {},
): Promise<Lab> {
  const dir = ownFolder();
  const old = labAt(dir);
  if (findHolder(old.paths) !== undefined)
    throw new Error(
      `a lab is up in ${dir}: \`LAB_DIR=${dir} npm run lab -- down\` first, or set another LAB_DIR`,
    );
  // A killed run may have left disks, and the new lab would use them.
  await closeLab(old);
  return await openLab({ watcher: options.realGuests ?? false, ...options, hosts, dir, tied: true });
}

async function openDrillLab({ hosts, snippet = 'pcs', configure, ...options }: DrillOptions): Promise<Lab> {
  const lab = await openOwnLab(hosts, options);
  try {
    if (snippet === 'setup') await configureBySetup(lab);
    else if (snippet === 'crmsh') await configureCrmsh(lab, configure);
    else await configurePcs(lab, configure, snippet);
    await waitUntilHealthy(lab);
  } catch (error) {
    console.error(`evidence in ${await lab.collect('opening')}`);
    await closeLab(lab);
    throw error;
  }
  return lab;
}

/**
 * Waits until all hosts are members, all nodes are online in Ganeti and all resources run. Also cleans up old
 * failures.
 */
export async function waitUntilHealthy(lab: Lab, timeoutMs = 90_000): Promise<void> {
  await lab.waitFor(
    'a healthy lab: all hosts members, all nodes online in Ganeti, all resources started',
    async () => {
      const health = await checkHealth(lab);
      return health.kind === 'done' || new NotYet(health.message);
    },
    timeoutMs,
    300,
  );
}

async function checkHealth(lab: Lab): Promise<Attempt> {
  const all = lab.hosts.join(' ');
  const hostsOn = (await lab.hostsOn()).join(' ');
  if (hostsOn !== all) return failure(`hosts on: ${hostsOn}`);
  const members = (await lab.membersOnline()).join(' ');
  if (members !== all) return failure(`members: ${members}`);
  const xml = await lab.crmMon();
  // crm_mon lists a degraded monitor (190) as a failure, too. It disappears together with its reason.
  const failures = [...xml.matchAll(/<failure [^>]*>/g)].filter(([tag]) => !tag.includes('exitcode="190"'));
  if (failures.length > 0) {
    await forgetFailures(lab, await lab.reachableHost());
    return failure('failures on record, cleaned up');
  }
  const nodes = startedOn(xml, 'ganeti-node').toSorted().join(' ');
  const masters = startedOn(xml, 'ganeti-master');
  if (nodes !== all || masters.length !== 1)
    return failure(`ganeti-node on ${nodes}, ganeti-master on ${masters.join(' ')}`);
  const roles = [...(await lab.gntNodeFlags(masters[0])).values()];
  const wrong = roles.filter(({ role }) => role !== 'master' && role !== 'candidate');
  return wrong.length === 0 ? DONE : failure(wrong.map(({ name, role }) => `${name} is ${role}`).join(', '));
}

/**
 * Waits until Pacemaker has nothing to do. If the first result of a monitor is "degraded", Pacemaker 3.0 keeps it as
 * pending, and `crm_resource --wait` never ends. So an idle controller counts, too.
 */
export const SETTLE = `until crm_resource --wait --timeout=3s ||
  crmadmin --status "$(crmadmin --quiet --dc_lookup)" | grep -q S_IDLE; do sleep 0.2; done`;

/**
 * Cleans up failures, but not while Pacemaker is recovering. The cleanup removes the resource from the executor. A
 * start at that moment fails with "Internal communication failure (No such device)". Afterwards it waits until the
 * failed resources have started again.
 */
export async function forgetFailures(lab: Lab, host: string): Promise<void> {
  const settle = () => lab.exec(host, SETTLE, { check: false });
  await settle();
  await lab.exec(host, ['pcs', 'resource', 'cleanup']);
  await settle();
}

/** Boots a host and waits until ganeti-node and noded run there. The node's flags in Ganeti do not change. */
export async function bootAndWait(lab: Lab, host: string, timeoutMs = 90_000): Promise<void> {
  await lab.boot(host);
  await lab.waitFor(
    `${host} a member again, with ganeti-node started and noded running`,
    async () => {
      const xml = await lab.crmMon();
      const nodes = startedOn(xml, 'ganeti-node');
      if (!nodes.includes(host)) return new NotYet(`ganeti-node on ${nodes.join(' ')}`);
      const noded = await lab.exec(host, [DAEMON_UTIL, 'check', 'ganeti-noded'], { check: false });
      return noded.code === 0 || new NotYet('noded is not running');
    },
    timeoutMs,
  );
}

/**
 * Waits until ganeti-node has stopped on an isolated host, by that host's own crm_mon. This takes seconds. If the
 * host is connected again too early, it does not stop ganeti-node at all.
 */
export async function waitForNodeRoleStopped(lab: Lab, host: string): Promise<void> {
  await lab.waitFor(
    `ganeti-node stopped on ${host}`,
    async () => {
      const nodes = startedOn(await lab.crmMon(host), 'ganeti-node');
      return !nodes.includes(host) || new NotYet(`it is on [${nodes.join(' ')}]`);
    },
    60_000,
  );
}

/** Returns whether the journal of a host has a line since the mark that matches the pattern. */
export async function agentLogged(lab: Lab, mark: Mark, host: string, pattern: string): Promise<boolean> {
  const { stdout } = await lab.exec(host, [
    'journalctl',
    '--output=cat',
    `--since=@${mark.since.toFixed(3)}`,
  ]);
  return new RegExp(pattern).test(stdout);
}

/**
 * Waits until a host may become master again. While its files are stale or the node is drained, the agent lets
 * Pacemaker keep the role off it. A later monitor ends that. It can take a minute, because a monitor may reuse the
 * previous result if nothing has changed in Pacemaker.
 */
export async function waitForCandidacy(lab: Lab, host: string): Promise<void> {
  await lab.waitFor(
    `ganeti-master-candidate=true on ${host}`,
    async () => {
      const query = ['attrd_updater', '--query', '--name', 'ganeti-master-candidate', '--node', host];
      const { stdout } = await lab.exec(await lab.reachableHost(), query);
      return stdout.includes('value="true"') || new NotYet(stdout);
    },
    90_000,
  );
}

const DAEMON_UTIL = '/usr/lib/ganeti/daemon-util';

/** Sets repaired nodes online in Ganeti and cleans up failures, as an administrator would. The nodes must be up. */
export async function readmit(lab: Lab, ...hosts: readonly string[]): Promise<void> {
  const master = await lab.waitFor('a Ganeti master', () => lab.ganetiMaster(), 30_000);
  for (const host of hosts) await setOnline(lab, master, host);
  await forgetFailures(lab, master);
  await waitUntilHealthy(lab);
}

/** Repeats `gnt-ha readmit`, which is refused until all daemons of the node run. */
export async function setOnline(lab: Lab, master: string, host: string): Promise<void> {
  const options = { check: false, timeoutMs: 120_000 };
  const tryOnce = async (): Promise<true | NotYet> => {
    const run = await lab.exec(master, ['gnt-ha', 'readmit', fullName(host)], options);
    return run.code === 0 || new NotYet(run.stderr);
  };
  await lab.waitFor(`${host} set online`, tryOnce, 60_000);
}

/** Boots a host and sets it online in Ganeti. */
export async function bringBack(lab: Lab, host: string): Promise<void> {
  await bootAndWait(lab, host);
  await readmit(lab, host);
}

const PRINTED_EVENTS = new Set([
  'power-off',
  'boot',
  'network-cut',
  'network-healed',
  'bmc-refused',
  'membership',
  'fenced',
  'fencing-failed',
  'luxid',
  'master_node',
  'offline_nodes',
]);

/** Prints the timeline of a drill. An event that several hosts saw at the same time gets one line. */
function printTimeline(lab: Lab, t: TestContext, beganSeconds: number): void {
  const seen = new Set<string>();
  for (const { t: at, host, by, event, value } of readTimeline(lab)) {
    if (at < beganSeconds || !PRINTED_EVENTS.has(event)) continue;
    const description = `${event} ${value ?? '(unreadable)'}`.trimEnd();
    const isLocal = by === 'lab' || event === 'luxid';
    const key = isLocal ? `${host} ${description} ${at}` : `${description} ${Math.round(at / 5)}`;
    if (seen.has(key)) continue;
    seen.add(key);
    t.diagnostic(`${(at - beganSeconds).toFixed(1).padStart(6)} s  ${host}  ${description}`);
  }
}
