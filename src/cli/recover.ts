// `gnt-ha recover`: takes the word of a person that a node is off, and follows the recovery to its end.

import { Command } from 'commander';
import { hasQuorum, situationOf } from '../cluster/rules/snapshot.ts';
import type { CommandIo, Env } from '../env/env.ts';
import { readGuestConfig } from '../ganeti/guest-config.ts';
import { listSsconfLines, readSsconf } from '../ganeti/ssconf.ts';
import { type ClusterView, viewCluster } from '../health/observe.ts';
import { NOT_SET_UP } from '../health/rules/health.ts';
import {
  beginRecovery,
  checkRecovery,
  describeBadCopies,
  gainQuorum,
  listUnconfirmed,
  NOTHING_DONE,
  type RecoverContext,
} from '../maintenance/recover.ts';
import { confirmOff } from '../permissions/power.ts';
import { isAllowed } from '../permissions/rules/table.ts';
import { readLogbook } from '../report/logbook.ts';
import type { FailureRecord } from '../report/records.ts';
import { type ChangeFlags, failWith, resolveNames, type Subcommand, USAGE_ERROR } from './shared.ts';

/** The node is offline, but this host cannot see what becomes of its instances. */
const NOT_KNOWN = 3;

export const recoverCommand: Subcommand = {
  describe: () =>
    new Command('recover')
      .description(
        'bring back the master role and the instances of a node that is off, but not fenced. It takes your word for that, and refuses while the node answers. Run it on a master candidate that is up. Exit code 0: the instances run again, 1: refused, or something is left, 3: not known here',
      )
      .argument('<node...>', "Ganeti's names of the nodes, or the short ones")
      .option(
        '--ignore-instance <name>',
        'another machine answers at the name or address of this instance, so that is no sign of life; can be repeated',
        (name, names: readonly string[] = []) => [...names, name],
      )
      .option('-n, --dry-run', 'check, and change nothing')
      .option('-y, --yes', 'do not ask: you have made sure that the node is off'),
  run: (env, command, io) => recover(env, command.args, command.opts<RecoverFlags>(), io),
};

type RecoverFlags = ChangeFlags & { readonly ignoreInstance?: readonly string[] };

async function recover(
  env: Env,
  typed: readonly string[],
  options: RecoverFlags,
  io: CommandIo,
): Promise<number> {
  const refuse = (text: string, code = 1): number => {
    io.warn(`${text}${NOTHING_DONE}`);
    return code;
  };
  if (env.host.uid !== 0) return refuse('Run this as root. ');
  const view = await viewCluster(env);
  if (view.kind !== 'seen' || !view.isSetUp)
    return refuse(`${view.kind === 'seen' ? NOT_SET_UP.text : view.text}\n`);
  const stranger = view.snapshot.cluster.notInGaneti.find((name) => name === typed.join());
  if (stranger !== undefined) return await confirmStranger(env, stranger, view, { ...options, ...io });
  const { found: nodes, wrong } = resolveNames(typed, view.snapshot.ssconf.nodeList);
  const instances = resolveNames(options.ignoreInstance ?? [], listSsconfLines(env.files, 'instance_list'));
  const [unknown] = [
    ...wrong.map((name) => `node name "${name}"`),
    ...instances.wrong.map((name) => `instance name "${name}"`),
  ];
  if (unknown !== undefined) return refuse(`The ${unknown} is unknown or ambiguous. `, USAGE_ERROR);
  const recovery = { env, io, nodes, ignored: instances.found };
  if (!(await checkRecovery(recovery, view))) return refuse('');
  const unconfirmed = listUnconfirmed(nodes, view).join(', ');
  const isConfirmed = options.dryRun !== true && (unconfirmed === '' || options.yes === true);
  if (isConfirmed) return await beginAndFollow(recovery, view);
  await printBadCopies(recovery, view);
  if (options.dryRun === true) {
    io.print(`Nothing speaks against the recovery of ${nodes.join(', ')}. ${NOTHING_DONE}`);
    return 0;
  }
  io.print(`${WARNING}\n`);
  if (!(await io.confirm(`Have you made sure that ${unconfirmed} is off, and stays off?`)))
    return refuse('To do it without a question, add --yes. ');
  io.print('Your answer may have taken a while, so everything is checked again.\n');
  return await recover(env, typed, { ...options, yes: true }, io);
}

async function printBadCopies({ env, io, nodes }: RecoverContext, view: ClusterView): Promise<void> {
  for (const node of listUnconfirmed(nodes, view))
    for (const line of await describeBadCopies(env, node, view)) io.print(line);
}

/** Pacemaker also waits for the fencing of a node that Ganeti has removed. It has nothing to recover. */
async function confirmStranger(
  env: Env,
  name: string,
  { snapshot }: ClusterView,
  { dryRun, yes, ...io }: ChangeFlags & CommandIo,
): Promise<number> {
  const { print, warn } = io;
  const [{ answer }, situation] = [snapshot.cluster, situationOf(snapshot, 'person')];
  const isGone =
    answer.kind === 'ok' &&
    isAllowed(situation, 'confirm-off') &&
    answer.state.nodes.some((node) => node.name === name && !node.online && !node.pending);
  const question = `${name} is no node of Ganeti, so it is not asked. Have you made sure that it is off?`;
  if (!isGone || dryRun === true || (yes !== true && !(await io.confirm(question)))) {
    warn(`${isGone ? '' : `${name} is up, or this node has no quorum. `}${NOTHING_DONE}`);
    return isGone && dryRun === true ? 0 : 1;
  }
  // The answer may have taken minutes.
  if (yes !== true) return await recover(env, [name], { yes: true }, io);
  const confirmed = await confirmOff(env, situation, name);
  if (confirmed.kind === 'failed') warn(`${confirmed.message}\n`);
  else print(`${name} counts as fenced, by your word.\n`);
  return confirmed.kind === 'done' ? 0 : 1;
}

const WARNING = `Nothing answers. That is no proof: a node without a network still runs its guests.
If it is on, they will run twice, and destroy their data.`;

async function beginAndFollow(recovery: RecoverContext, view: ClusterView): Promise<number> {
  const { env, io, nodes } = recovery;
  const isQuorate = hasQuorum(view.snapshot.cluster);
  const begun = isQuorate ? await beginRecovery(recovery, view) : await gainQuorum(recovery);
  if (begun.kind === 'failed') return failWith(io, `${begun.message}. To try again, run the same command.`);
  if (!isQuorate) return await recover(env, nodes, { yes: true, ignoreInstance: recovery.ignored }, io);
  await printBadCopies(recovery, view);
  io.print('The recovery goes on even if you end this command.\n');
  if (view.snapshot.onMaster && view.snapshot.ganeti === undefined) io.print(NO_LUXID);
  const config = readGuestConfig(env);
  const primaries =
    config.kind === 'known' ? nodes.flatMap((node) => config.nodes.get(node)?.primaries ?? []) : undefined;
  const told = new Set<string>();
  let changedMs = env.clock.monotonic();
  while (env.clock.monotonic() - changedMs < MAX_IDLE_MS) {
    const { done, code } = observeProgress(env, { nodes, primaries }, view);
    for (const line of done.filter((text) => !told.has(text))) {
      io.print(`${line}\n`);
      told.add(line);
      changedMs = env.clock.monotonic();
    }
    if (code !== undefined) return code;
    await env.clock.sleep(POLL_MS);
  }
  io.warn(`Nothing has happened for ${MAX_IDLE_MS / 60_000} minutes. For the reason, see: gnt-ha status\n`);
  return 1;
}

const NO_LUXID = `luxid may start now. If Pacemaker does not start it, Ganeti's watcher does within five minutes.\n`;

const POLL_MS = 1_000;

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
}

/** Reads only files of this host: ssconf, and the record of the failure that the master sends to each candidate. */
function observeProgress(env: Env, { nodes, primaries }: Lost, { snapshot, me }: ClusterView): StepLog {
  const read = readSsconf(env.files);
  if (read.kind !== 'ok') return { done: [] };
  const { masterNode, masterCandidates, offlineNodes } = read.ssconf;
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
  if (back !== undefined)
    return { done: [...done, `${back} is up again, so your word ends. For its instances, ${see}`], code: 1 };
  if (offline.length < nodes.length) return { done };
  const records = nodes.flatMap((node) => failures.findLast((failure) => isOfRecovery(failure, node)) ?? []);
  // No record is made of a node that a person has marked offline.
  const isExpected =
    masterCandidates.includes(me) && nodes.every((node) => !snapshot.ssconf.offlineNodes.includes(node));
  if (records.length < nodes.length && isExpected) return { done };
  if (records.length < nodes.length && primaries?.length !== 0)
    return { done: [...done, `To see the instances come back, ${see}`], code: NOT_KNOWN };
  // A record may also follow the failure of another node. Scenario: `recover-does-not-wait-for-another-dead-node`.
  const hit = [...new Set(records)]
    .flatMap(({ instances }) => instances ?? [])
    .filter(({ instance, from }) => nodes.includes(from) || primaries?.includes(instance));
  const started = hit.flatMap(({ instance, to }) => (to === null ? [] : [`${instance} runs on ${to}.`]));
  const areAllBack = hit.length > 0 && started.length === hit.length;
  if (!areAllBack && records.some(({ endedMs }) => endedMs === null)) return { done: [...done, ...started] };
  // A record that has ended does not know of an instance that a person has failed over since.
  const left = hit.flatMap(({ instance, to }) =>
    to === null && primaries?.includes(instance) !== false
      ? [`${instance} was NOT started. For the reason, ${see}`]
      : [],
  );
  const next = nodes.map(
    (node) => `When ${node} works again, run on ${masterNode}: gnt-ha readmit --bring-back ${node}`,
  );
  return { done: [...done, ...started, ...left, ...next], code: left.length === 0 ? 0 : 1 };
}

/** A record that has ended before the confirmation does not follow the instances any more. */
function isOfRecovery({ nodes, endedMs }: FailureRecord, node: string): boolean {
  const failed = nodes.findLast((entry) => entry.node === node);
  return (
    failed?.returnedMs === null &&
    (endedMs === null || (failed.fencedMs ?? Number.POSITIVE_INFINITY) <= endedMs)
  );
}
