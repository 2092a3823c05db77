// Runs drills in a real lab. Each begins with healthy hosts and resources. After a failure the evidence is
// saved.

import { after, type TestContext, test } from 'node:test';
import { type Attempt, DONE, failure } from '../../../src/env/attempt.ts';
import { LAB_OPENED_PREFIX, SlowLab } from '../../runner/results.ts';
import { CommandFailed } from '../command.ts';
import { listNodesRunning } from '../configure.ts';
import { closeLab, type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { readTimeline } from '../timeline.ts';
import { WaitTimeout } from '../wait.ts';
import {
  checkHistory,
  checkInvariants,
  type ExpectedOutcome,
  type HistoryMark,
  hasDamage,
  markNow,
} from './invariants.ts';
import { type ClusterKind, openCluster, prepareOrClose } from './open-lab.ts';
import { outcomeSince } from './outcome.ts';
import { assertMatchesScenario } from './scenario-comparison.ts';

export interface DrillOptions extends ClusterKind {
  /** Arguments of `pcs resource update NAME`, for example `{ 'ganeti-node': ['debug=true'] }`. */
  readonly update?: Readonly<Record<string, readonly string[]>>;
  /** False to skip the comparison with scenarios, for drills that check their instances' data instead. */
  readonly hasScenarios?: false;
}

const MONITOR = ['op', 'monitor', 'interval=5s', 'timeout=30s', 'meta', 'migration-threshold=20'];

/**
 * Resource settings for drills that wait for several monitors, or let several fail. The documented snippet
 * has an interval of 20 s and allows three failures.
 */
export const QUICK_MONITORS = { 'ganeti-node': MONITOR, 'ganeti-master': MONITOR };

/** The time within which every agent has run a monitor under `QUICK_MONITORS`. */
export const QUICK_ROUND_MS = 8_000;

/** The context that is passed to the steps of a drill. */
export interface DrillContext {
  readonly lab: Lab;
  readonly t: TestContext;
  /** When the drill began. The invariants check everything since then. */
  readonly mark: HistoryMark;
  /** Checks all invariants now. They are checked again at the end of the drill. */
  check(expected?: ExpectedOutcome): Promise<void>;
}

export interface Drills {
  /**
   * Defines a drill. `steps` returns what must have happened by its end; by default, no host may be fenced or
   * marked offline. The decisions and Pacemaker's actions must match the scenario of the same title (see
   * scenario-comparison.ts).
   */
  drill(title: string, steps: (scene: DrillContext) => Promise<ExpectedOutcome | undefined>): void;
}

/** The lab of this file, as long as the next drill can use it. `kind` identifies its options. */
let reusable: { readonly lab: Lab; readonly kind: string } | undefined;

async function closeReusableLab(): Promise<void> {
  const lab = reusable?.lab;
  reusable = undefined;
  if (lab !== undefined) await closeLab(lab);
}

/**
 * Returns the function that defines independent drills on one kind of cluster. A drill reuses the previous
 * drill's lab if that drill had the same options, passed, and left the cluster healthy.
 */
export function drillsOn(options: DrillOptions): Drills {
  const { update = {}, hasScenarios: _, ...cluster } = options;
  const kind = JSON.stringify([cluster, update]);
  after(closeReusableLab);

  const open = async (t: TestContext): Promise<Lab> => {
    const beganMs = performance.now();
    await closeReusableLab();
    const lab = await prepareOrClose(await openCluster(cluster), async (opened) => {
      for (const [name, settings] of Object.entries(update)) {
        await opened.exec('h1', ['pcs', 'resource', 'update', name, ...settings]);
      }
    });

    t.diagnostic(`${LAB_OPENED_PREFIX} ${((performance.now() - beganMs) / 1000).toFixed(0)} s`);
    return lab;
  };

  const drill: Drills['drill'] = (title, steps) => {
    test(title, async (t) => {
      if (reusable?.kind !== kind) reusable = { lab: await open(t), kind };

      let isReusable = false;
      try {
        const {
          offlineNow = [],
          isUndone,
          isLabSpent,
        } = await runDrill(reusable.lab, t, title, steps, options);
        isReusable = offlineNow.length === 0 && !isUndone && !isLabSpent;
      } finally {
        if (!isReusable) await closeReusableLab();
      }
    });
  };

  return { drill };
}

async function runDrill(
  lab: Lab,
  t: TestContext,
  title: string,
  steps: (scene: DrillContext) => Promise<ExpectedOutcome | undefined>,
  { hasScenarios }: DrillOptions,
): Promise<ExpectedOutcome> {
  const beganSeconds = Date.now() / 1000;
  let mark = markNow(lab);

  try {
    await waitUntilHealthy(lab);
    mark = markNow(lab);
    const master = await lab.ganetiMaster();

    const check = (expected: ExpectedOutcome = {}) => checkInvariants(lab, mark, expected);
    const expected = (await steps({ lab, t, mark, check })) ?? {};

    if (expected.isUndone) {
      checkHistory(lab, mark, expected);
    } else {
      await check(expected);
    }

    if (hasScenarios !== false) {
      await assertMatchesScenario(
        expected.scenario ?? title,
        master,
        outcomeSince(lab, mark),
        expected.decided,
      );
    }
    return expected;
  } catch (error) {
    const isSaved = error instanceof Error && error.message.includes('; evidence in ');
    if (!isSaved) t.diagnostic(`evidence in ${await lab.collectEvidence(title)}`);
    throw isOnlySlow(lab, mark, error) ? new SlowLab(String(error), { cause: error }) : error;
  } finally {
    printTimeline(lab, t, beganSeconds);
  }
}

/**
 * Whether a drill merely timed out and may be repeated. With real guests every failure is final, because only
 * the end of the drill would show a lost write.
 */
function isOnlySlow(lab: Lab, mark: HistoryMark, error: unknown): boolean {
  const isTimeout = error instanceof WaitTimeout || (error instanceof CommandFailed && error.result.timedOut);
  return isTimeout && !lab.hasRealGuests && !hasDamage(lab, mark);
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
    await cleanUpFailures(lab, await lab.reachableHost());
    return failure('failures on record, cleaned up');
  }

  const nodes = listNodesRunning(xml, 'ganeti-node').toSorted().join(' ');
  const masters = listNodesRunning(xml, 'ganeti-master');
  if (nodes !== all || masters.length !== 1) {
    return failure(`ganeti-node on ${nodes}, ganeti-master on ${masters.join(' ')}`);
  }

  const roles = [...(await lab.gntNodeFlags(masters[0])).values()];
  const wrong = roles.filter(({ role }) => role !== 'master' && role !== 'candidate');
  return wrong.length === 0 ? DONE : failure(wrong.map(({ name, role }) => `${name} is ${role}`).join(', '));
}

/**
 * A script that waits until Pacemaker has nothing to do. An idle controller also counts: if a monitor's first
 * result is "degraded", Pacemaker 3.0 keeps it pending, and `crm_resource --wait` never ends.
 */
export const WAIT_UNTIL_IDLE = `until crm_resource --wait --timeout=3s ||
  crmadmin --status "$(crmadmin --quiet --dc_lookup)" | grep -q S_IDLE; do sleep 0.2; done`;

/**
 * Cleans up failures, but not while Pacemaker is recovering. The cleanup removes the resource from the
 * executor. A start at that moment fails with "Internal communication failure (No such device)". Afterwards
 * it waits until the failed resources have started again.
 */
export async function cleanUpFailures(lab: Lab, host: string): Promise<void> {
  const settle = () => lab.exec(host, WAIT_UNTIL_IDLE, { check: false });
  await settle();
  await lab.exec(host, ['pcs', 'resource', 'cleanup']);
  await settle();
}

/** Boots all hosts except `missing`, whose BMC reports "off". All hosts must be off. */
export async function bootAllExcept(lab: Lab, missing: string): Promise<void> {
  const others = lab.hosts.filter((host) => host !== missing);
  await Promise.all(others.map((host) => lab.boot(host)));

  // The lab's BMC reports power until it has cut it itself, so the node would get the time of a boot.
  await lab.exec(await lab.reachableHost(), ['/usr/local/sbin/lab-bmc', 'off', missing]);
}

/** Boots a host and waits until ganeti-node and noded run there. The node's flags in Ganeti do not change. */
export async function bootAndWait(lab: Lab, host: string, timeoutMs = 90_000): Promise<void> {
  await lab.boot(host);
  await lab.waitFor(
    `${host} a member again, with ganeti-node started and noded running`,
    async () => {
      const xml = await lab.crmMon();
      const nodes = listNodesRunning(xml, 'ganeti-node');
      if (!nodes.includes(host)) return new NotYet(`ganeti-node on ${nodes.join(' ')}`);

      const noded = await lab.exec(host, [DAEMON_UTIL, 'check', 'ganeti-noded'], { check: false });
      return noded.code === 0 || new NotYet('noded is not running');
    },
    timeoutMs,
  );
}

/**
 * Waits until ganeti-node has stopped on an isolated host, by that host's own crm_mon. This takes seconds. If
 * the host is connected again too early, it does not stop ganeti-node at all.
 */
export async function waitForNodeRoleStopped(lab: Lab, host: string): Promise<void> {
  await lab.waitFor(
    `ganeti-node stopped on ${host}`,
    async () => {
      const nodes = listNodesRunning(await lab.crmMon(host), 'ganeti-node');
      return !nodes.includes(host) || new NotYet(`it is on [${nodes.join(' ')}]`);
    },
    60_000,
  );
}

/** Returns whether the journal of a host has a line since the mark that matches the pattern. */
export async function hasJournalLine(
  lab: Lab,
  mark: HistoryMark,
  host: string,
  pattern: string,
): Promise<boolean> {
  const { stdout } = await lab.exec(host, [
    'journalctl',
    '--output=cat',
    `--since=@${mark.since.toFixed(3)}`,
  ]);
  return new RegExp(pattern).test(stdout);
}

/**
 * Waits until a host may become master again. While its files are stale or the node is drained, the agent
 * lets Pacemaker keep the role off it. A later monitor ends that. It can take a minute, because a monitor may
 * reuse the previous result if nothing has changed in Pacemaker.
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

export const DAEMON_UTIL = '/usr/lib/ganeti/daemon-util';

/**
 * Sets repaired nodes online in Ganeti and cleans up failures, as an administrator would. The nodes must be
 * up.
 */
export async function readmit(lab: Lab, ...hosts: readonly string[]): Promise<void> {
  const master = await lab.waitFor('a Ganeti master', () => lab.ganetiMaster(), 30_000);
  for (const host of hosts) await setOnline(lab, master, host);

  await cleanUpFailures(lab, master);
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
export async function bootAndReadmit(lab: Lab, host: string): Promise<void> {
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
