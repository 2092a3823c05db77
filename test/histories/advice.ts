// Checks that the advice works: when all nodes are back, running the commands that status prints leads to OK.

import { findProblem } from '../campaign/watch-health.ts';
import { SHUTDOWN_TIMEOUT_MS, SHUTDOWN_TIMEOUT_TEXT } from '../simulator/scenario/poweroff.ts';
import { withoutDomain } from './clusters.ts';
import type { Run } from './run.ts';
import { fingerprint } from './state.ts';
import { findConsole, listSteps, takeStep } from './steps.ts';

/** The time for the nodes to join, and for the master role to start. */
const RETURN_MS = 60_000;

/** The time for status to show what a command has changed. */
const EFFECT_MS = 25_000;

/** How long the administrator waits, each time that status has no new command. The longest cooldown is ten minutes. */
const WAITS_MS = [30_000, 90_000, 240_000, 420_000];

/** These commands only show something. */
const READS_ONLY =
  /^gnt-ha (why|status|report|check|incidents)|--dry-run|^gnt-job (info|list|watch)|^gnt-cluster (getmaster|master-ping)/;

/** Advice for a node that is still missing, or that gives up writes, is wrong when all nodes are back. */
const NOT_FOLLOWED = /^gnt-ha (recover|fence)[^&]*$|--accept-old-copy/;

/** Ganeti's commands, and the commands of a scenario that stand for them. */
const GANETI_COMMANDS = {
  'gnt-cluster activate-master-ip': 'activate-master-ip',
  'gnt-cluster redist-conf': 'redist-conf',
  'gnt-instance activate-disks': 'activate-disks',
  'gnt-instance failover': 'fail-over-instance',
  'gnt-instance reboot': 'reboot-instance',
  'gnt-instance startup': 'start-instance',
  'gnt-node add --readd': 'readd',
  'gnt-node modify -C yes': 'promote',
};

/** Longer than the longest pause between two attempts to fence a node. */
const RETRY_MS = 420_000;

/**
 * Fails if a shutdown hangs. Only a failing fencing may cause that: Pacemaker stops on its coordinator only after
 * all other actions, so that node stays on until systemd's timeout.
 */
async function checkShutdowns(run: Run): Promise<void> {
  const { lines } = run.sim.world;
  const isFencingFailing = (atMs: number): boolean =>
    lines.some(({ ms, text }) => ms <= atMs && atMs - ms < RETRY_MS && /^fencing: off \S+ failed/.test(text));

  if (run.stopping.size > 0 && isFencingFailing(run.nowMs)) await run.wait(SHUTDOWN_TIMEOUT_MS);

  const forced = lines.filter(({ ms, text }) => text === SHUTDOWN_TIMEOUT_TEXT && !isFencingFailing(ms));
  for (const { host } of forced) run.fail(`shutdown: ${host} has timed out`);
  for (const host of run.stopping) run.fail(`shutdown: ${host} is still on`);
}

/** Ends all network cuts, boots all nodes, and starts Corosync on them. */
async function bringNodesBack(run: Run): Promise<void> {
  await checkShutdowns(run);
  if (listSteps(run, ['heal', 'boot']).length === 0 && run.withoutCorosync.size === 0) return;

  await takeStep(run, { name: 'heal', target: 'all' });
  await takeStep(run, { name: 'boot', target: 'all' });
  for (const host of run.withoutCorosync) run.type(`start-cluster ${host}`);
  run.withoutCorosync.clear();
  await run.wait(RETURN_MS);
}

/**
 * Acts as an administrator who knows only what status prints, until it says OK or has nothing more to offer. Returns the
 * states on the way. It stops early at one of `solved`, the states from which the advice has worked before.
 */
export async function followAdvice(
  run: Run,
  solved: ReadonlySet<string> = new Set(),
): Promise<readonly string[]> {
  const states: string[] = [];
  const waitsMs = [...WAITS_MS];
  const tried = new Set<string>();
  run.comparison = undefined;
  if (run.hasTyped(['stop-instance'])) {
    await bringNodesBack(run);
    await takeStep(run, { name: 'start', target: 'all' });
    await run.wait(EFFECT_MS);
  }

  for (;;) {
    // The advice, or a fencing that was pending, may have switched a node off again.
    await bringNodesBack(run);

    const host = findConsole(run)?.name ?? 'h1';
    const status = await run.gntHa(host, 'status --all');
    if (status.startsWith('OK:')) {
      checkAllIsWell(run);
      return states;
    }

    const codes = [...new Set(status.match(/(?<=^ +[A-Z]+ +)GNH\d+/gm))].sort().join(' ');
    const state = `${fingerprint(run)} ${codes}`;
    if (solved.has(state)) return states;
    states.push(state);

    const advice = listAdvice(status).find((found) => !tried.has(JSON.stringify(found)));
    if (advice !== undefined) {
      tried.add(JSON.stringify(advice));
      for (const command of advice.commands) await runAdvice(run, advice.host ?? host, command);
      await run.wait(EFFECT_MS);
      continue;
    }

    const waitMs = waitsMs.shift();
    if (waitMs === undefined) {
      run.fail(`advice: status stays at ${codes}`);
      return states;
    }

    await run.wait(waitMs);
    tried.clear();
  }
}

interface Advice {
  /** Undefined if status does not name a node on which to run it. */
  readonly host: string | undefined;
  readonly commands: readonly string[];
}

/** Returns the command lines in the output of status that change something, in their order. */
function listAdvice(status: string): readonly Advice[] {
  const lines = status.matchAll(/(?:un on (h\d+)\S*)?:\s+(gnt-\w+ .*?)(?= #|[.,;]? *$|[.,;] )/gm);

  return [...lines]
    .filter(([, , line = '']) => !READS_ONLY.test(line) && !NOT_FOLLOWED.test(line))
    .map(([, host, line = '']) => ({ host, commands: line.split(' && ') }));
}

async function runAdvice(run: Run, host: string, command: string): Promise<void> {
  if (command.startsWith('gnt-ha ')) return await runOwnCommand(run, host, command.slice('gnt-ha '.length));

  const known = Object.entries(GANETI_COMMANDS).find(([start]) => command.startsWith(start));
  if (known === undefined) return run.fail(`advice: the simulator cannot run ${command}`);

  const [start, verb] = known;
  run.type(withoutDomain(command.replace(start, verb)));
}

async function runOwnCommand(run: Run, host: string, args: string): Promise<void> {
  // The advice to recover a node that is back includes switching it off.
  if (args.startsWith('recover ')) {
    run.type(withoutDomain(args.replace('recover', 'power-off')));
    await run.wait(EFFECT_MS);
  }

  const asksFirst = /^(resume|fence|recover)/.test(args);
  await run.gntHa(host, asksFirst ? `${args} --yes` : args);
}

/** Compares the OK with the real state. */
function checkAllIsWell(run: Run): void {
  const { ganeti } = run.sim;

  if (ganeti.hostsWithLuxid().length !== 1) run.fail('advice: status says OK without exactly one master');
  for (const node of ganeti.offlineNodes()) run.fail(`advice: status says OK, but ${node} is offline`);

  for (const instance of ganeti.instances()) {
    const problem = instance.entry.admin_state === 'up' ? findProblem(run.sim, instance) : 'is stopped';
    if (problem !== undefined) run.fail(`advice: status says OK, but ${instance.entry.name} ${problem}`);
  }
}
