// `gnt-ha maintenance --rolling`: empties one node after the other, and runs a command on each.

import { observeSituation } from '../cluster/situation.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { changeTags, removeTags, setTags } from '../ganeti/opcodes.ts';
import { queryNodes } from '../ganeti/queries.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { describeFailureOn, runOnNode, SSH_FAILED } from '../ganeti/ssh.ts';
import { observeStatus } from '../health/observe.ts';
import { runRollingCommand } from '../permissions/nodes.ts';
import { Reason } from '../problems/codes.ts';
import { formatProblem } from '../problems/problem.ts';
import { checkEmptyingAhead, maintain } from './maintain.ts';
import { chooseNext, findDoneTags, isAbandoned, isReboot, type RollingNode } from './rules/rolling.ts';
import { rollingTag } from './rules/tags.ts';
import {
  MAX_COMMAND_MS,
  type NodeSession,
  queryNode,
  reasonOf,
  repeat,
  runJobOnMaster,
  type Session,
  stepOnMaster,
  waitingFor,
} from './session.ts';
import { findNodeProblem, observeResyncs } from './steps.ts';

/** The turn of one node. `words`: the administrator's command. */
interface RollingTurn extends NodeSession {
  readonly words: readonly string[];
}

/**
 * Runs the command on each node, while the node is empty. Continues where an earlier call of the same command was
 * interrupted. Stops at the first problem.
 */
export async function maintainAll(session: Session, words: readonly string[]): Promise<Attempt> {
  const { env, io } = session;
  // Ganeti's tags have no blanks, and at most 128 characters.
  const run = env.host.hmacSha1('', JSON.stringify(words)).slice(0, 12);
  let isFirst = true;
  for (;;) {
    const listed = await repeat(session, () => stepOnMaster(session, listNodes));
    if (listed.kind === 'failed') return listed;
    const { ssconf, nodes } = listed;
    if (isAbandoned(nodes, run, env.clock.now())) {
      io.print('This command was last run more than a week ago. It begins with the first node again.\n');
      const forgotten = await forget(session, nodes, run);
      if (forgotten.kind === 'failed') return forgotten;
      continue;
    }
    const open = isFirst ? nodes.filter(({ tags }) => findDoneTags(tags, run).length === 0) : [];
    isFirst = false;
    const choice = chooseNext(nodes, run);
    if (choice.kind === 'refused') return failure(`Nothing was done: ${choice.text}`);
    if (choice.kind === 'all-done') {
      io.print('All nodes are done.\n');
      return await forget(session, nodes, run);
    }
    const { name: node, tags } = choice.node;
    const turn = { ...session, ssconf, node, run, words };
    const allowed = tags.includes(rollingTag('rolling', run)) ? DONE : await checkBeginning(turn, open);
    const ending = allowed.kind === 'failed' ? allowed : await maintainNext(turn, tags);
    if (ending.kind === 'failed') return ending;
  }
}

/**
 * `open`: the nodes to check in advance, so that the last node does not stop a run that has rebooted all others.
 * Scenario: `a-rolling-maintenance-checks-all-nodes-before-the-first`.
 */
async function checkBeginning(turn: RollingTurn, open: readonly RollingNode[]): Promise<Attempt> {
  const healthy = await awaitHealthyCluster(turn);
  if (healthy.kind === 'failed') return healthy;
  const obstacles: string[] = [];
  for (const { name } of open) {
    const later = { ...turn, node: name };
    const emptied = await checkEmptyingAhead(later);
    const obstacle = emptied.kind === 'failed' ? emptied.message : await findCommandObstacle(later);
    if (obstacle !== undefined) obstacles.push(obstacle);
  }
  return obstacles.length === 0 ? DONE : failure(`Nothing was done.\n${obstacles.join('\n')}`);
}

/** Returns why the command could not be started on the node. */
async function findCommandObstacle({ env, ssconf, node, words }: RollingTurn): Promise<string | undefined> {
  // The shell of the node reads the first words as variables, if they have this form.
  const program = words.find((word) => !/^\w+=/.test(word)) ?? 'true';
  const search = { node, words: ['command', '-v', program], timeoutMs: SSH_TIMEOUT_MS };
  const outcome = await runOnNode(env, ssconf, search);
  const isMissing = outcome.kind === 'exited' && outcome.code !== 0 && outcome.code !== SSH_FAILED;
  return isMissing ? `${node} has no command "${program}".` : describeFailureOn(node, outcome);
}

/** Returns the nodes that a rolling maintenance visits, in Ganeti's order. */
async function listNodes(call: LuxiCall, ssconf: Ssconf) {
  const entries = await queryNodes(call);
  const nodes = entries.map(({ name, tags = [] }) => ({ name, tags, isMaster: name === ssconf.masterNode }));
  return { ...DONE, ssconf, nodes };
}

/** Removes the tags of the finished nodes. The next rolling maintenance begins with the first node again. */
async function forget(session: Session, nodes: readonly RollingNode[], run: string): Promise<Attempt> {
  const why = reasonOf(session, 'all nodes');
  const ops = nodes.flatMap(({ name, tags }) =>
    changeTags({ kind: 'node', name }, { set: [], remove: findDoneTags(tags, run) }, why),
  );
  const removed = await runJobOnMaster(session, ops);
  if (removed.kind === 'done') return DONE;
  return failure(`The progress tags were not removed: ${removed.message}. Run the same command again.`);
}

/** After a node has come back, Pacemaker and the agents need some time until nothing is reported any more. */
const HEALTHY_WITHIN_MS = 180_000;

async function awaitHealthyCluster(session: NodeSession): Promise<Attempt> {
  const { env } = session;
  let untilMs = env.clock.monotonic() + HEALTHY_WITHIN_MS;
  return await repeat(session, async () => {
    const view = await observeStatus(env, {});
    const { state, problems } = view.kind === 'seen' ? view.health : { state: 'unknown', problems: [] };
    if (view.kind === 'seen' && state === 'ok' && !view.health.isActing) return DONE;
    const why = problems.map(formatProblem)[0] ?? 'the cluster is busy, or its state is unknown.';
    // The mirrors of the node that has just come back may need much longer to catch up.
    const isSyncing = problems.length > 0 && problems.every(({ code }) => code === Reason.mirrorBehind);
    if (isSyncing) untilMs = env.clock.monotonic() + HEALTHY_WITHIN_MS;
    if (env.clock.monotonic() < untilMs) {
      return waitingFor((isSyncing && (await observeResyncs(session))) || why);
    }
    return failure(`Stopped before ${session.node}, because the cluster is not healthy: ${why}`);
  });
}

async function maintainNext(turn: RollingTurn, tags: readonly string[]): Promise<Attempt> {
  // The command was begun before an interruption. If the node has booted since, it need not run again.
  const bootTag = tags.find((tag) => tag.startsWith(rollingTag('boot', '')));
  const back = bootTag === undefined ? undefined : await waitUntilBack(turn);
  if (back?.kind === 'failed') return back;
  if (back === undefined || rollingTag('boot', back.boot) === bootTag) {
    const emptied = await maintain(turn, 'on');
    const ran = emptied.kind === 'failed' ? emptied : await runCommand(turn);
    if (ran.kind === 'failed') return ran;
  }
  return await maintain(turn, 'off');
}

/** Runs the command on the empty node, and waits until the node works again. Fails if there is any doubt. */
async function runCommand(turn: RollingTurn): Promise<Attempt> {
  const { env, io, ssconf, node, words, options } = turn;
  const stop = (why: string) =>
    failure(`${node}: ${why}. It stays in maintenance. When it is healthy, run the same command again.`);
  const bootBefore = await readBoot(turn);
  if (bootBefore === undefined) return stop('the master cannot reach it by ssh');
  const remembered = await rememberBoot(turn, bootBefore);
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
  if (outcome.code !== 0 && outcome.code !== SSH_FAILED) {
    return stop(`the command failed with exit code ${outcome.code}`);
  }
  const back = await waitUntilBack(turn, options.reboot || isReboot(words) ? bootBefore : undefined);
  if (back.kind === 'failed') return stop('it did not come back in time');
  // If the connection broke and the node has not rebooted, the command may still run there.
  const hasEnded = outcome.code === 0 || back.boot !== bootBefore;
  return hasEnded ? DONE : stop('the connection broke, but it did not reboot');
}

/** Remembers that the command begins on the node. */
async function rememberBoot(session: NodeSession, boot: string): Promise<Attempt> {
  const why = reasonOf(session, session.node);
  const subject = { kind: 'node', name: session.node } as const;
  const found = await queryNode(session);
  if (found.kind === 'failed') return found;
  const { tags = [] } = found.value;
  const old = tags.filter((tag) => tag.startsWith(rollingTag('boot', '')));
  return await runJobOnMaster(session, [
    ...(old.length === 0 ? [] : [removeTags(subject, old, why)]),
    setTags(subject, [rollingTag('boot', boot)], why),
  ]);
}

/** A node that shuts down answers for some seconds more. */
const HEALTHY_MS = 30_000;

/**
 * Waits until the node has worked for half a minute, and announces no shutdown. Returns its boot, or fails if this
 * takes too long. `oldBoot`: the node must have booted since.
 */
async function waitUntilBack(session: NodeSession, oldBoot?: string) {
  const { node } = session;
  const { clock } = session.env;
  let healthy: { readonly boot: string; readonly sinceMs: number } | undefined;
  return await repeat(session, async () => {
    const problem = await findNodeProblem(session);
    const boot = problem === undefined ? await readBoot(session) : undefined;
    if (boot === undefined || boot === oldBoot || (await mayShutDown(session))) {
      healthy = undefined;
      return waitingFor(`${node} ${boot === undefined ? 'is not back yet' : 'has to reboot'}`);
    }
    if (healthy?.boot !== boot) healthy = { boot, sinceMs: clock.monotonic() };
    return clock.monotonic() - healthy.sinceMs < HEALTHY_MS
      ? waitingFor(`${node} must stay healthy for ${HEALTHY_MS / 1_000} s`)
      : { ...DONE, boot };
  });
}

const SSH_TIMEOUT_MS = 20_000;

/** Where systemd and sysvinit announce a shutdown. Without an answer one may have begun. */
async function mayShutDown({ env, ssconf, node }: NodeSession): Promise<boolean> {
  const words = ['test', '!', '-e', '/run/systemd/shutdown/scheduled', '-a', '!', '-e', '/run/shutdown.pid'];
  const outcome = await runOnNode(env, ssconf, { node, words, timeoutMs: SSH_TIMEOUT_MS });
  return outcome.kind !== 'exited' || outcome.code !== 0;
}

/**
 * Returns a text that changes with every boot. Containers share the kernel's ID, so the start of process 1 counts, too.
 */
async function readBoot({ env, ssconf, node }: NodeSession): Promise<string | undefined> {
  const words = ['cat', '/proc/sys/kernel/random/boot_id', '/proc/1/stat'];
  const outcome = await runOnNode(env, ssconf, { node, words, timeoutMs: SSH_TIMEOUT_MS });
  if (outcome.kind !== 'exited' || outcome.code !== 0) return undefined;
  const [id = '', stat = ''] = outcome.stdout.split('\n');
  // The name of the process is in parentheses. Its start time is the twentieth field after it (proc(5)).
  const start = stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19] ?? '';
  return env.host.hmacSha1('', `${id} ${start}`).slice(0, 12);
}
