// `gnt-ha recover`: lets an administrator confirm that a node is off, and follows the recovery to its end.

import { Command, Option } from 'commander';
import { hasQuorum, permissionContextFromSnapshot } from '../cluster/rules/snapshot.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import { resolveNames } from '../ganeti/names.ts';
import { readInstanceNames } from '../ganeti/ssconf.ts';
import { type ClusterStatus, observeStatus } from '../health/observe.ts';
import { HA_NOT_SET_UP_PROBLEM } from '../health/rules/health.ts';
import {
  beginDeadNodeRecovery,
  describeFailedMasterStarts,
  describeSignsOfLife,
  describeUnusableDrbdCopies,
  exemptNodesFromMarkOfflineLimit,
  forceQuorumOnLoneNode,
  listNodesNotConfirmedOff,
  mayConfirmNodesOff,
  NOTHING_CHANGED_MESSAGE,
  type RecoverCommandContext,
} from '../maintenance/recover.ts';
import { askFenceDevices } from '../maintenance/signs-of-life.ts';
import { confirmNodeIsOff } from '../permissions/power.ts';
import { isAllowed } from '../permissions/rules/table.ts';
import { formatProblemForTerminal } from '../problems/problem.ts';
import { printRecoveryProgress } from './recover-progress.ts';
import {
  type DryRunAndYesFlags,
  printErrorAndReturnExitCode,
  type Subcommand,
  USAGE_ERROR,
  USER_DID_NOT_CONFIRM_FAILURE,
} from './shared.ts';

export const recoverCommand: Subcommand = {
  describe: () =>
    new Command('recover')
      .description(
        'Restart the instances and the master role of a failed node elsewhere, when that has not happened automatically: in observe mode, or because fencing failed. You confirm that the node is powered off; the command refuses while it answers, or while its fence device says that it is on. This covers one failure, and does not arm the cluster. Run it on a master candidate.',
      )
      .argument('<node...>', 'the failed nodes')
      .addOption(
        new Option(
          '--ignore-limit',
          'only lift the offline limit for these nodes, after many have failed at once; this does not confirm that they are off',
        ).conflicts(['yes', 'ignoreInstance', 'ignoreFenceDevice']),
      )
      .option(
        '--ignore-instance <instance>',
        'ignore answers from the name or address of this instance, if another machine uses it; can be repeated',
        (name, names: readonly string[] = []) => [...names, name],
      )
      .option(
        '--ignore-fence-device',
        'do not ask the fence devices, if one says "on" although you have seen that the node is off',
      )
      .option('-n, --dry-run', 'check, and change nothing')
      .option('-y, --yes', 'confirm without asking that the nodes are powered off'),
  run: (env, command, io) => recover(env, command.args, command.opts<RecoverFlags>(), io),
};

interface RecoverFlags extends DryRunAndYesFlags {
  readonly ignoreInstance?: readonly string[];
  readonly ignoreFenceDevice?: boolean | undefined;
  readonly ignoreLimit?: boolean;
}

async function recover(
  env: Env,
  typed: readonly string[],
  options: RecoverFlags,
  io: CommandIo,
): Promise<number | Attempt> {
  const result = await observeStatus(env);
  if (result.kind !== 'ok') return failure(`${result.text}\n${NOTHING_CHANGED_MESSAGE}`);
  const status = result.value;
  if (!status.isSetUp) {
    return failure(`${formatProblemForTerminal(HA_NOT_SET_UP_PROBLEM)}\n${NOTHING_CHANGED_MESSAGE}`);
  }

  const nonGanetiNode = status.snapshot.cluster.notInGaneti.find((name) => name === typed.join());
  if (nonGanetiNode !== undefined && !options.ignoreLimit) {
    return await confirmNonGanetiNode(env, nonGanetiNode, status, { ...options, ...io });
  }

  const { found: nodes, wrong } = resolveNames(typed, status.snapshot.ssconf.nodeList);
  const instances = resolveNames(options.ignoreInstance ?? [], readInstanceNames(env.files));
  const unknownNames = [
    ...wrong.map((name) => `node name "${name}"`),
    ...instances.wrong.map((name) => `instance name "${name}"`),
  ];
  if (unknownNames.length > 0) {
    return printErrorAndReturnExitCode(
      io,
      `The ${unknownNames[0]} is unknown or ambiguous. ${NOTHING_CHANGED_MESSAGE}`,
      USAGE_ERROR,
    );
  }

  const recovery = { env, io, nodes, ignored: instances.found, areDevicesIgnored: options.ignoreFenceDevice };
  if (options.ignoreLimit) {
    return await exemptNodesFromMarkOfflineLimit(recovery, status, options.dryRun === true);
  }

  const isRecoverable = await mayConfirmNodesOff(recovery, status);
  if (!isRecoverable) return failure(NOTHING_CHANGED_MESSAGE);

  const isConfirmed = options.yes || listNodesNotConfirmedOff(nodes, status).length === 0;
  if (isConfirmed && !options.dryRun) return await beginAndFollow(recovery, status);
  return await previewAndConfirm(recovery, status, options);
}

/**
 * Prints what may hinder the recovery, asks the administrator whether the failed nodes are powered off, and
 * recovers them. A dry run stops before the question.
 */
async function previewAndConfirm(
  recovery: RecoverCommandContext,
  status: ClusterStatus,
  options: RecoverFlags,
): Promise<number | Attempt> {
  const { env, io, nodes } = recovery;

  await printBadCopies(recovery, status);
  const failedStarts = describeFailedMasterStarts(status);
  for (const line of failedStarts) io.warn(`${line}\n`);

  if (options.dryRun) {
    const outlook = failedStarts.length === 0 ? 'can be recovered' : 'may not be recoverable yet';
    io.print(`${nodes.join(', ')} ${outlook}. ${NOTHING_CHANGED_MESSAGE}\n`);
    return DONE;
  }

  io.print(`${WARNING}\n`);
  const unconfirmed = listNodesNotConfirmedOff(nodes, status).join(', ');
  const isConfirmed = await io.confirm(`Have you made sure that ${unconfirmed} is off, and stays off?`);
  if (!isConfirmed) return USER_DID_NOT_CONFIRM_FAILURE;

  io.print('Checking again, in case something changed while you answered.\n');
  return await recover(env, nodes, { ...options, yes: true }, io);
}

async function printBadCopies(
  { env, io, nodes }: RecoverCommandContext,
  status: ClusterStatus,
): Promise<void> {
  for (const node of listNodesNotConfirmedOff(nodes, status)) {
    for (const line of await describeUnusableDrbdCopies(env, node, status)) io.print(line);
  }
}

/**
 * Tells Pacemaker that a node which is not part of the Ganeti cluster is off. Such a node has no instances to
 * recover, but Pacemaker still waits for its fencing.
 */
async function confirmNonGanetiNode(
  env: Env,
  name: string,
  { snapshot }: ClusterStatus,
  { dryRun, yes, ignoreFenceDevice, ...io }: RecoverFlags & CommandIo,
): Promise<number | Attempt> {
  const { answer } = snapshot.cluster;
  const permissionContext = permissionContextFromSnapshot(snapshot, 'person');
  const isGone =
    answer.kind === 'ok' &&
    isAllowed(permissionContext, 'confirm-off') &&
    answer.value.nodes.some((node) => node.name === name && !node.online && !node.pending);
  if (!isGone) return failure(`${name} is up, or this node has no quorum. ${NOTHING_CHANGED_MESSAGE}`);

  const answers = ignoreFenceDevice ? [] : await askFenceDevices(env, name);
  const signs = answers.filter(({ kind }) => kind === 'device');
  if (signs.length > 0) return failure(describeSignsOfLife(name, signs) + NOTHING_CHANGED_MESSAGE);
  if (dryRun) return printErrorAndReturnExitCode(io, NOTHING_CHANGED_MESSAGE, 0);

  if (!yes) {
    const question = `${name} is not a Ganeti node, so it was not probed. Have you made sure that it is off?`;
    const isConfirmed = await io.confirm(question);
    // The administrator may take minutes to answer, so everything is checked again.
    return isConfirmed
      ? await recover(env, [name], { yes: true, ignoreFenceDevice }, io)
      : USER_DID_NOT_CONFIRM_FAILURE;
  }

  const confirmed = await confirmNodeIsOff(env, permissionContext, name);
  if (confirmed.kind === 'done') io.print(`${name} now counts as fenced.\n`);
  return confirmed;
}

const WARNING = `The node does not answer, but a node that has only lost its network still runs its guests.
If it is on, they will run twice and corrupt their data.`;

const NO_LUXID = `luxid may start now. If Pacemaker does not start it, Ganeti's watcher does within five minutes.\n`;

/**
 * Starts the recovery and follows it to its end. If this node has no quorum, the function first restores
 * quorum and then runs the whole command again.
 */
async function beginAndFollow(
  recovery: RecoverCommandContext,
  status: ClusterStatus,
): Promise<number | Attempt> {
  const { env, io, nodes } = recovery;

  const isQuorate = hasQuorum(status.snapshot.cluster);
  const begun = isQuorate
    ? await beginDeadNodeRecovery(recovery, status)
    : await forceQuorumOnLoneNode(recovery);
  if (begun.kind === 'failed') {
    return printErrorAndReturnExitCode(io, `${begun.message}\nTo try again, run the same command.`);
  }
  if (!isQuorate) {
    const overrides = { ignoreInstance: recovery.ignored, ignoreFenceDevice: recovery.areDevicesIgnored };
    return await recover(env, nodes, { ...overrides, yes: true }, io);
  }

  await printBadCopies(recovery, status);
  io.print('The recovery continues even if you interrupt this command.\n');
  if (status.snapshot.onMaster && status.snapshot.ganeti === undefined) io.print(NO_LUXID);

  return await printRecoveryProgress(recovery, status);
}
