// `gnt-ha recover`: lets an administrator confirm that a node is off, and follows the recovery to its end.

import { Command, Option } from 'commander';
import { hasQuorum, situationOf } from '../cluster/rules/snapshot.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import { readGuestConfig } from '../ganeti/guest-config.ts';
import { resolveNames } from '../ganeti/names.ts';
import { listSsconfLines, readSsconf } from '../ganeti/ssconf.ts';
import { type ClusterStatus, observeStatus } from '../health/observe.ts';
import { NOT_SET_UP } from '../health/rules/health.ts';
import {
  beginRecovery,
  checkRecovery,
  describeBadCopies,
  describeFailedStarts,
  gainQuorum,
  liftOfflineLimit,
  listUnconfirmed,
  NOTHING_DONE,
  type RecoverContext,
} from '../maintenance/recover.ts';
import { confirmOff } from '../permissions/power.ts';
import { isAllowed } from '../permissions/rules/table.ts';
import { describeProblem } from '../problems/problem.ts';
import { readLogbook } from '../report/logbook.ts';
import type { FailureRecord } from '../report/records.ts';
import { type ChangeFlags, failWith, NOT_CONFIRMED, type Subcommand, USAGE_ERROR } from './shared.ts';
import { findClusterObstacle } from './why-facts.ts';

export const recoverCommand: Subcommand = {
  describe: () =>
    new Command('recover')
      .description(
        'Restart the instances and the master role of a failed node elsewhere, when that has not happened automatically: in observe mode, or because fencing failed. You confirm that the node is powered off; the command refuses while it answers. This covers one failure, and does not arm the cluster. Run it on a master candidate.',
      )
      .argument('<node...>', 'the failed nodes')
      .addOption(
        new Option(
          '--ignore-limit',
          'only lift the offline limit for these nodes, after many have failed at once; this does not confirm that they are off',
        ).conflicts(['yes', 'ignoreInstance']),
      )
      .option(
        '--ignore-instance <instance>',
        'ignore answers from the name or address of this instance, if another machine uses it; can be repeated',
        (name, names: readonly string[] = []) => [...names, name],
      )
      .option('-n, --dry-run', 'check, and change nothing')
      .option('-y, --yes', 'confirm without asking that the nodes are powered off'),
  run: (env, command, io) => recover(env, command.args, command.opts<RecoverFlags>(), io),
};

interface RecoverFlags extends ChangeFlags {
  readonly ignoreInstance?: readonly string[];
  readonly ignoreLimit?: boolean;
}

async function recover(
  env: Env,
  typed: readonly string[],
  options: RecoverFlags,
  io: CommandIo,
): Promise<number | Attempt> {
  if (env.host.uid !== 0) return failure(`Run this as root. ${NOTHING_DONE}`);
  const view = await observeStatus(env);
  if (view.kind !== 'seen' || !view.isSetUp) {
    return failure(`${view.kind === 'seen' ? describeProblem(NOT_SET_UP) : view.text}\n${NOTHING_DONE}`);
  }
  const stranger = view.snapshot.cluster.notInGaneti.find((name) => name === typed.join());
  if (stranger !== undefined && !options.ignoreLimit) {
    return await confirmStranger(env, stranger, view, { ...options, ...io });
  }
  const { found: nodes, wrong } = resolveNames(typed, view.snapshot.ssconf.nodeList);
  const instances = resolveNames(options.ignoreInstance ?? [], listSsconfLines(env.files, 'instance_list'));
  const [unknown] = [
    ...wrong.map((name) => `node name "${name}"`),
    ...instances.wrong.map((name) => `instance name "${name}"`),
  ];
  if (unknown !== undefined) {
    return failWith(io, `The ${unknown} is unknown or ambiguous. ${NOTHING_DONE}`, USAGE_ERROR);
  }
  const recovery = { env, io, nodes, ignored: instances.found };
  if (options.ignoreLimit) return await liftOfflineLimit(recovery, view, options.dryRun === true);
  if (!(await checkRecovery(recovery, view))) return failure(NOTHING_DONE);
  const unconfirmed = listUnconfirmed(nodes, view).join(', ');
  if (!options.dryRun && (unconfirmed === '' || options.yes)) return await beginAndFollow(recovery, view);
  await printBadCopies(recovery, view);
  const failedStarts = describeFailedStarts(view);
  for (const line of failedStarts) io.warn(`${line}\n`);
  if (options.dryRun) {
    const outlook = failedStarts.length === 0 ? 'can be recovered' : 'may not be recoverable yet';
    io.print(`${nodes.join(', ')} ${outlook}. ${NOTHING_DONE}\n`);
    return DONE;
  }
  io.print(`${WARNING}\n`);
  if (!(await io.confirm(`Have you made sure that ${unconfirmed} is off, and stays off?`))) {
    return NOT_CONFIRMED;
  }
  io.print('Checking again, in case something changed while you answered.\n');
  return await recover(env, typed, { ...options, yes: true }, io);
}

async function printBadCopies({ env, io, nodes }: RecoverContext, view: ClusterStatus): Promise<void> {
  for (const node of listUnconfirmed(nodes, view)) {
    for (const line of await describeBadCopies(env, node, view)) io.print(line);
  }
}

/** Pacemaker also waits for the fencing of a node that Ganeti has removed. It has nothing to recover. */
async function confirmStranger(
  env: Env,
  name: string,
  { snapshot }: ClusterStatus,
  { dryRun, yes, ...io }: ChangeFlags & CommandIo,
): Promise<number | Attempt> {
  const { answer } = snapshot.cluster;
  const situation = situationOf(snapshot, 'person');
  const isGone =
    answer.kind === 'ok' &&
    isAllowed(situation, 'confirm-off') &&
    answer.state.nodes.some((node) => node.name === name && !node.online && !node.pending);
  if (!isGone) return failure(`${name} is up, or this node has no quorum. ${NOTHING_DONE}`);
  if (dryRun) return failWith(io, NOTHING_DONE, 0);
  const question = `${name} is not a Ganeti node, so it was not probed. Have you made sure that it is off?`;
  // The answer may take minutes, so everything is checked again.
  if (!yes) {
    return (await io.confirm(question)) ? await recover(env, [name], { yes: true }, io) : NOT_CONFIRMED;
  }
  const confirmed = await confirmOff(env, situation, name);
  if (confirmed.kind === 'done') io.print(`${name} now counts as fenced.\n`);
  return confirmed;
}

const WARNING = `The node does not answer, but a node that has only lost its network still runs its guests.
If it is on, they will run twice and corrupt their data.`;

async function beginAndFollow(recovery: RecoverContext, view: ClusterStatus): Promise<number | Attempt> {
  const { env, io, nodes } = recovery;
  const isQuorate = hasQuorum(view.snapshot.cluster);
  const begun = isQuorate ? await beginRecovery(recovery, view) : await gainQuorum(recovery);
  if (begun.kind === 'failed') return failWith(io, `${begun.message}\nTo try again, run the same command.`);
  if (!isQuorate) return await recover(env, nodes, { yes: true, ignoreInstance: recovery.ignored }, io);
  await printBadCopies(recovery, view);
  io.print('The recovery continues even if you interrupt this command.\n');
  if (view.snapshot.onMaster && view.snapshot.ganeti === undefined) io.print(NO_LUXID);
  const lost = readLost(env, nodes, view);
  const told = new Set<string>();
  let changedMs = env.clock.monotonic();
  let askedMs = changedMs;
  while (env.clock.monotonic() - changedMs < MAX_IDLE_MS) {
    const { done, code } = observeProgress(env, lost, view);
    const lines = [...done];
    if (code === undefined && env.clock.monotonic() - askedMs > OBSTACLE_POLL_MS) {
      lines.push(...(await describeObstacles(env)));
      askedMs = env.clock.monotonic();
    }
    for (const line of lines.filter((text) => !told.has(text))) {
      io.print(`${line}\n`);
      told.add(line);
      if (done.includes(line)) changedMs = env.clock.monotonic();
    }
    if (code !== undefined) return code;
    await env.clock.sleep(POLL_MS);
  }
  return failure(
    `Nothing has happened for ${MAX_IDLE_MS / 60_000} minutes. For the reason, see: gnt-ha status`,
  );
}

/** Scenario: `recover-reports-that-the-quorum-was-lost-meanwhile`. */
async function describeObstacles(env: Env): Promise<readonly string[]> {
  const view = await observeStatus(env);
  if (view.kind !== 'seen') return [];
  const obstacle = findClusterObstacle(view.health);
  return obstacle === undefined ? [] : [describeProblem(obstacle), ...describeFailedStarts(view)];
}

const NO_LUXID = `luxid may start now. If Pacemaker does not start it, Ganeti's watcher does within five minutes.\n`;

const POLL_MS = 1_000;

/** Most recoveries end sooner, and never need the whole state of the cluster. */
const OBSTACLE_POLL_MS = 30_000;

/** A start of the master role has five minutes. */
const MAX_IDLE_MS = 360_000;

interface StepLog {
  /** One sentence for each step so far. */
  readonly done: readonly string[];
  /** The exit code, once nothing more will follow. */
  readonly code?: number;
}

/** `primaries`: the instances that were on these nodes when the command began, if this host knows them. */
interface Lost {
  readonly nodes: readonly string[];
  readonly primaries: readonly string[] | undefined;
  /** The nodes that were still online in Ganeti, or may have had instances. The others have nothing to recover. */
  readonly pending: readonly string[];
}

function readLost(env: Env, nodes: readonly string[], { snapshot }: ClusterStatus): Lost {
  const config = readGuestConfig(env);
  if (config.kind !== 'known') return { nodes, primaries: undefined, pending: nodes };
  const primariesOf = (node: string) => config.nodes.get(node)?.primaries ?? [];
  const pending = nodes.filter(
    (node) => !snapshot.ssconf.offlineNodes.includes(node) || primariesOf(node).length > 0,
  );
  return { nodes, primaries: nodes.flatMap(primariesOf), pending };
}

/** Reads only files of this host: ssconf, and the record of the failure that the master sends to each candidate. */
function observeProgress(env: Env, lost: Lost, { snapshot, me }: ClusterStatus): StepLog {
  const { nodes, primaries, pending } = lost;
  const { ssconf } = readSsconf(env.files);
  if (ssconf === undefined) return { done: [] };
  const { masterNode, masterCandidates, offlineNodes } = ssconf;
  const offline = nodes.filter((node) => offlineNodes.includes(node));
  const done = [
    ...(masterNode === snapshot.ssconf.masterNode ? [] : [`${masterNode} is the master now.`]),
    ...offline.map((node) => `${node} is offline in Ganeti.`),
  ];
  const { failures } = readLogbook(env);
  const see = `run on ${masterNode}: gnt-ha status`;
  const back = failures
    .flatMap((failure) => failure.nodes)
    .find(({ node, returnedMs }) => nodes.includes(node) && (returnedMs ?? 0) > snapshot.nowMs)?.node;
  if (back !== undefined) {
    return { done: [...done, `${back} is up again. For its instances, ${see}`], code: 1 };
  }
  if (offline.length < nodes.length) return { done };
  const records = nodes.flatMap((node) => failures.findLast((failure) => isOfRecovery(failure, node)) ?? []);
  const unrecorded = pending.filter((node) => !records.some((record) => isOfRecovery(record, node)));
  // No record is made of a node that a person has marked offline.
  const isExpected = unrecorded.some((node) => !snapshot.ssconf.offlineNodes.includes(node));
  if (isExpected && masterCandidates.includes(me)) return { done };
  if (unrecorded.length > 0 && primaries?.length !== 0) {
    return { done: [...done, `To see the instances come back, ${see}`], code: 1 };
  }
  const hit = listHitInstances(records, lost);
  const started = hit.flatMap(({ instance, to }) => (to === null ? [] : [`${instance} runs on ${to}.`]));
  const areAllBack = hit.length > 0 && started.length === hit.length;
  if (!areAllBack && records.some(({ endedMs }) => endedMs === null)) return { done: [...done, ...started] };
  // A record that has ended does not know of an instance that a person has failed over since.
  const left = hit.flatMap(({ instance, to }) =>
    to === null && primaries?.includes(instance) !== false
      ? [`${instance} was NOT started. For the reason, run: gnt-ha why ${instance}`]
      : [],
  );
  const next = nodes.map(
    (node) => `When ${node} works again, run on ${masterNode}: gnt-ha readmit --bring-back ${node}`,
  );
  return { done: [...done, ...started, ...left, ...next], code: left.length === 0 ? 0 : 1 };
}

/**
 * A record may also follow the failure of another node, or name a failover to a node that has died since.
 * Scenario: `recover-does-not-wait-for-another-dead-node`.
 */
function listHitInstances(records: readonly FailureRecord[], { nodes, primaries }: Lost) {
  return [...new Set(records)]
    .flatMap(({ instances }) => instances ?? [])
    .filter(({ instance, from }) => nodes.includes(from) || primaries?.includes(instance))
    .filter(({ to }) => to === null || !nodes.includes(to));
}

/** A record that has ended before the confirmation does not follow the instances any more. */
function isOfRecovery({ nodes, endedMs }: FailureRecord, node: string): boolean {
  const failed = nodes.findLast((entry) => entry.node === node);
  return (
    failed?.returnedMs === null &&
    (endedMs === null || (failed.fencedMs ?? Number.POSITIVE_INFINITY) <= endedMs)
  );
}
