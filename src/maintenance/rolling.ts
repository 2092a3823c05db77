// `gnt-ha maintenance --rolling`: empties one node after the other, and runs a command on each.

import { locateMaster } from '../cluster/self.ts';
import { type Attempt, DONE } from '../env/attempt.ts';
import { LUXI_SOCKET } from '../env/paths.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { removeTags, setTags } from '../ganeti/opcodes.ts';
import { queryNodes } from '../ganeti/queries.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { describeFailureOn, runOnNode, SSH_FAILED } from '../ganeti/ssh.ts';
import { viewCluster } from '../health/observe.ts';
import { formatProblem } from '../ocf/result.ts';
import { observeSituation } from '../permissions/guard.ts';
import { runRollingCommand } from '../permissions/nodes.ts';
import {
  checkEmptyingAhead,
  type Ending,
  MAX_COMMAND_MS,
  maintain,
  repeat,
  type Session,
} from './maintain.ts';
import { chooseNext, findDoneTags, isAbandoned, isReboot, type RollingNode } from './rules/rolling.ts';
import { rollingTag } from './rules/tags.ts';
import {
  attemptOnMaster,
  findNodeProblem,
  observeResyncs,
  queryNode,
  reasonOf,
  runJob,
  withMaster,
} from './steps.ts';

/**
 * Runs the command on each node, while the node is empty. Goes on where an earlier call of the same command was
 * interrupted. Stops at the first problem.
 */
export async function maintainAll(session: Session): Promise<Ending> {
  const { env, io, words } = session;
  // Ganeti's tags have no blanks, and at most 128 characters.
  const run = env.host.hmacSha1('', JSON.stringify(words)).slice(0, 12);
  let order: readonly string[] | undefined;
  for (;;) {
    const place = await waitForMaster(session);
    if (place === undefined) return 'failed';
    if (place.kind === 'other') return 'not-master';
    const { ssconf } = place;
    const nodes = await waitForNodes(session, ssconf);
    if (nodes === undefined) return 'failed';
    if (isAbandoned(nodes, run, env.clock.now())) {
      io.print('This command was last run more than a week ago. It begins with the first node again.\n');
      if (!(await forget(session, nodes, run))) return 'failed';
      continue;
    }
    const isFirst = order === undefined;
    order ??= await askHroller(session);
    const choice = chooseNext(nodes, run, order);
    if (choice.kind === 'refused') {
      io.warn(`Nothing was done: ${choice.text}\n`);
      return 'failed';
    }
    if (choice.kind === 'all-done') return await finish(session, nodes, run);
    const open = isFirst ? nodes.filter(({ tags }) => findDoneTags(tags, run).length === 0) : [];
    const isBegun = choice.node.tags.includes(rollingTag('rolling', run));
    if (!isBegun && !(await mayBegin(session, ssconf, open))) return 'failed';
    const ending = await maintainNext(session, ssconf, choice.node, run);
    if (ending !== 'done') return ending;
  }
}

/**
 * `open`: the nodes to check in advance, so that the last node does not stop a run that has rebooted all others.
 * Prints why not. Scenario: `a-rolling-maintenance-checks-all-nodes-before-the-first`.
 */
async function mayBegin(session: Session, ssconf: Ssconf, open: readonly RollingNode[]): Promise<boolean> {
  if (!(await isClusterHealthy(session))) return false;
  const obstacles: string[] = [];
  for (const { name } of open) {
    const emptied = await checkEmptyingAhead(session, ssconf, name);
    const obstacle =
      emptied.kind === 'failed' ? emptied.message : await findCommandObstacle(session, ssconf, name);
    if (obstacle !== undefined) obstacles.push(obstacle);
  }
  if (obstacles.length > 0) session.io.warn(`Nothing was done.\n${obstacles.join('\n')}\n`);
  return obstacles.length === 0;
}

/** Returns why the command could not be started on the node. */
async function findCommandObstacle(
  { env, words }: Session,
  ssconf: Ssconf,
  node: string,
): Promise<string | undefined> {
  // The shell of the node reads the first words as variables, if they have this form.
  const program = words.find((word) => !/^\w+=/.test(word)) ?? 'true';
  const search = { node, words: ['command', '-v', program], timeoutMs: SSH_TIMEOUT_MS };
  const outcome = await runOnNode(env, ssconf, search);
  const isMissing = outcome.kind === 'exited' && outcome.code !== 0 && outcome.code !== SSH_FAILED;
  return isMissing ? `${node} has no command "${program}".` : describeFailureOn(node, outcome);
}

function waitForMaster(session: Session) {
  return repeat(session, async () => {
    const located = await locateMaster(session.env);
    return located.kind === 'unknown' ? { wait: located.text } : { end: located };
  });
}

/** Returns the nodes that a rolling maintenance visits, in Ganeti's order. */
async function waitForNodes(session: Session, { masterNode }: Ssconf): Promise<RollingNode[] | undefined> {
  const nodes = await repeat(session, async () => {
    const answer = await withMaster(session, queryNodes);
    return answer.kind === 'failed' ? { wait: answer.message } : { end: answer.value };
  });
  return nodes?.map(({ name, tags = [] }) => ({ name, tags, isMaster: name === masterNode }));
}

/** hroller prints groups of nodes, one in each line. Empty without an answer: any order is safe for single nodes. */
async function askHroller({ env }: Session): Promise<readonly string[]> {
  const args = [`-L${LUXI_SOCKET}`, '--no-headers'];
  const outcome = await env.run({ program: 'hroller', args, timeoutMs: 30_000 });
  return outcome.kind === 'exited' && outcome.code === 0 ? outcome.stdout.split(/[,\s]+/) : [];
}

/** Removes the tags of the finished nodes. The next rolling maintenance begins with the first node again. */
async function forget(session: Session, nodes: readonly RollingNode[], run: string): Promise<boolean> {
  const forgotten = await attemptOnMaster(session, async (call) => {
    const why = reasonOf(session, 'all nodes');
    const ops = nodes.flatMap(({ name, tags }) => {
      const done = findDoneTags(tags, run);
      return done.length === 0 ? [] : [removeTags({ kind: 'node', name }, done, why)];
    });
    return ops.length === 0 ? DONE : await runJob(call, session, ops);
  });
  if (forgotten.kind === 'failed')
    session.io.warn(
      `The tags of the finished nodes stay: ${forgotten.message}. Run the same command again.\n`,
    );
  return forgotten.kind === 'done';
}

async function finish(session: Session, nodes: readonly RollingNode[], run: string): Promise<Ending> {
  if (!(await forget(session, nodes, run))) return 'failed';
  session.io.print('All nodes are done.\n');
  return 'done';
}

/** After a node has come back, Pacemaker and the agents need some time until nothing is reported any more. */
const HEALTHY_WITHIN_MS = 180_000;

async function isClusterHealthy(session: Session): Promise<boolean> {
  const { env, io } = session;
  let untilMs = env.clock.monotonic() + HEALTHY_WITHIN_MS;
  const isHealthy = await repeat(session, async () => {
    const view = await viewCluster(env, {});
    const { state, problems } = view.kind === 'seen' ? view.health : { state: 'unknown', problems: [] };
    if (view.kind === 'seen' && state === 'ok' && !view.health.isActing) return { end: true };
    const why = problems.map(formatProblem)[0] ?? 'the cluster is busy, or its state is unknown.';
    // The mirrors of the node that has just come back may need much longer to catch up.
    const isSyncing = problems.length > 0 && problems.every(({ code }) => code === 'GNH435');
    if (isSyncing) untilMs = env.clock.monotonic() + HEALTHY_WITHIN_MS;
    if (env.clock.monotonic() < untilMs)
      return { wait: (isSyncing && (await observeResyncs(session))) || why };
    io.warn(`No further node was begun, because the cluster is not healthy: ${why} See: gnt-ha status\n`);
    return { end: false };
  });
  return isHealthy === true;
}

async function maintainNext(
  session: Session,
  ssconf: Ssconf,
  { name, tags }: RollingNode,
  run: string,
): Promise<Ending> {
  // The command was begun before an interruption. If the node has booted since, it need not run again.
  const bootTag = tags.find((tag) => tag.startsWith(rollingTag('boot', '')));
  const currentBoot = bootTag === undefined ? undefined : await waitUntilBack(session, ssconf, name);
  if (bootTag === undefined || (currentBoot !== undefined && rollingTag('boot', currentBoot) === bootTag)) {
    const emptied = await maintain(session, name, 'on', run);
    if (emptied !== 'done') return emptied;
    if (!(await runCommand(session, ssconf, name))) return 'failed';
  } else if (currentBoot === undefined) return 'failed';
  return await maintain(session, name, 'off', run);
}

/** Runs the command on the empty node, and waits until the node works again. Returns whether there is no doubt. */
async function runCommand(session: Session, ssconf: Ssconf, node: string): Promise<boolean> {
  const { env, io, words } = session;
  const stop = (why: string): false => {
    io.warn(`${node}: ${why}. It stays in maintenance. When it is healthy, run the same command again.\n`);
    return false;
  };
  const bootBefore = await readBoot(session, ssconf, node);
  if (bootBefore === undefined) return stop('this master has no connection to it by ssh');
  const remembered = await attemptOnMaster(session, (call) => rememberBoot(call, session, node, bootBefore));
  if (remembered.kind === 'failed') return stop(remembered.message);
  io.print(`${node}: runs ${words.join(' ')}\n`);
  const outcome = await runRollingCommand(env, await observeSituation(env, 'person'), ssconf, {
    node,
    words,
    timeoutMs: MAX_COMMAND_MS,
    onOutput: (text) => io.print(text),
  });
  if (outcome.kind === 'failed') return stop(outcome.message);
  if (outcome.kind !== 'exited') return stop('the command did not end');
  if (outcome.code !== 0 && outcome.code !== SSH_FAILED)
    return stop(`the command failed with exit code ${outcome.code}`);
  const reboots = session.options.reboot === true || isReboot(words);
  const bootAfter = await waitUntilBack(session, ssconf, node, reboots ? bootBefore : undefined);
  if (bootAfter === undefined) return stop('it did not come back');
  // If the connection broke and the node has not rebooted, the command may still run there.
  return (
    outcome.code === 0 || bootAfter !== bootBefore || stop('the connection broke, but it did not reboot')
  );
}

/** Remembers that the command begins on the node. Throws LuxiError. */
async function rememberBoot(call: LuxiCall, session: Session, node: string, boot: string): Promise<Attempt> {
  const why = reasonOf(session, node);
  const subject = { kind: 'node', name: node } as const;
  const { tags = [] } = (await queryNode(call, node)) ?? {};
  const old = tags.filter((tag) => tag.startsWith(rollingTag('boot', '')));
  return await runJob(call, session, [
    ...(old.length === 0 ? [] : [removeTags(subject, old, why)]),
    setTags(subject, [rollingTag('boot', boot)], why),
  ]);
}

/** A node that shuts down answers for some seconds more. */
const HEALTHY_MS = 30_000;

/**
 * Waits until the node has worked for half a minute, and announces no shutdown. Returns its boot, or undefined if this
 * takes too long. `oldBoot`: the node must have booted since.
 */
async function waitUntilBack(
  session: Session,
  ssconf: Ssconf,
  node: string,
  oldBoot?: string,
): Promise<string | undefined> {
  const { clock } = session.env;
  let healthy: { readonly boot: string; readonly sinceMs: number } | undefined;
  return await repeat(session, async () => {
    const problem = await findNodeProblem(session, ssconf, node);
    const boot = problem === undefined ? await readBoot(session, ssconf, node) : undefined;
    if (boot === undefined) {
      healthy = undefined;
      return { wait: `${node} has to be back` };
    }
    if (boot === oldBoot || (await mayShutDown(session, ssconf, node))) {
      healthy = undefined;
      return { wait: `${node} has to reboot` };
    }
    if (healthy?.boot !== boot) healthy = { boot, sinceMs: clock.monotonic() };
    return clock.monotonic() - healthy.sinceMs < HEALTHY_MS
      ? { wait: `${node} has to work for ${HEALTHY_MS / 1_000} s` }
      : { end: boot };
  });
}

const SSH_TIMEOUT_MS = 20_000;

/** Where systemd and sysvinit announce a shutdown. Without an answer one may have begun. */
async function mayShutDown({ env }: Session, ssconf: Ssconf, node: string): Promise<boolean> {
  const words = ['test', '!', '-e', '/run/systemd/shutdown/scheduled', '-a', '!', '-e', '/run/shutdown.pid'];
  const outcome = await runOnNode(env, ssconf, { node, words, timeoutMs: SSH_TIMEOUT_MS });
  return outcome.kind !== 'exited' || outcome.code !== 0;
}

/**
 * Returns a text that changes with every boot. Containers share the kernel's ID, so the start of process 1 counts, too.
 */
async function readBoot(session: Session, ssconf: Ssconf, node: string): Promise<string | undefined> {
  const { env } = session;
  const words = ['cat', '/proc/sys/kernel/random/boot_id', '/proc/1/stat'];
  const outcome = await runOnNode(env, ssconf, { node, words, timeoutMs: SSH_TIMEOUT_MS });
  if (outcome.kind !== 'exited' || outcome.code !== 0) return undefined;
  const [id = '', stat = ''] = outcome.stdout.split('\n');
  // The name of the process is in parentheses. Its start time is the twentieth field after it (proc(5)).
  const start = stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19] ?? '';
  return env.host.hmacSha1('', `${id} ${start}`).slice(0, 12);
}
