// Invariants 22 and 23: the commands that the status advises are accepted, and its sentences are true.

import { runCommandLine } from '../../src/cli/main.ts';
import type { ProblemJson } from '../../src/cli/show.ts';
import { formatStatus } from '../../src/cli/status-text.ts';
import type { Env } from '../../src/env/env.ts';
import { Reason } from '../../src/problems/codes.ts';
import { isInMaintenance } from '../../src/state/maintenance-tags.ts';
import { isPaused } from './overrides-truth.ts';
import { ADVICE, CLAIMS, type Watched } from './violation.ts';
import type { Look } from './watch-status.ts';

/**
 * Checks each advised command of `gnt-ha`. A condition that the advice names, such as "Boot it, then run", is
 * the administrator's to meet, so only the refusals for the mode and the state of the cluster count.
 *
 * @param tried The commands that have been run for the same problem and mode before.
 * @param isCurrent Whether the cluster is still as the status saw it.
 */
export async function checkAdvice(
  watched: Watched,
  look: Look,
  tried: Set<string>,
  isCurrent: () => boolean,
): Promise<void> {
  const { status, env } = look;

  for (const problem of status.problems) {
    for (const { text, command = '', host } of problem.remedy) {
      const key = [problem.code, command, status.mode, status.quorum].join();
      const isNew = !tried.has(key);
      const isFencingHere = /^gnt-ha fence \S+$/.test(command) && host === undefined && isNew;
      tried.add(key);

      // Without `--yes` and without a terminal, the command only checks whether it may fence.
      const answer = isFencingHere ? await runCommandLine(env, command.split(' ').slice(1)) : undefined;
      const isConditionUnmet = text.includes('have quorum') && answer?.stderr.includes('may have no quorum');
      const refusal =
        (isConditionUnmet ? undefined : /(?:is not fenced|cannot fence).*/.exec(answer?.stderr ?? '')?.[0]) ??
        (isNew ? await findUsageError(command, env) : undefined) ??
        findRefusal(command, problem, watched, look);

      if (refusal !== undefined && isCurrent()) {
        watched.report(ADVICE, `${problem.code} advises ${command}, but: ${refusal}`);
      }
    }
  }
}

/** A user without root, for whom `gnt-ha` parses the command line and then does nothing. */
const UNPRIVILEGED = {
  version: 'unknown',
  lacksRoot: true,
  terminal: () => undefined,
  confirm: async () => false,
  interrupted: () => new Promise<never>(() => {}),
};

/** Returns why an advised command of `gnt-ha` could not be pasted into a shell as it is. */
async function findUsageError(line: string, env: Env): Promise<string | undefined> {
  // Only a shell could split a line with quoted names.
  const commands = /['"]/.test(line) ? [] : line.split(' && ');

  for (const [program, ...args] of commands.map((command) => command.split(' '))) {
    if (program !== 'gnt-ha') continue;

    const placeholder = args.find((word) => word === 'NODE' || word === 'INSTANCE');
    if (placeholder !== undefined) return `${placeholder} is not filled in`;

    const { stderr } = await runCommandLine(env, args, undefined, UNPRIVILEGED);
    if (stderr.startsWith('error: ')) return stderr.split('\n')[0];
  }
  return undefined;
}

/** Returns why a command that cannot be tried without an effect would be refused, or would not help. */
function findRefusal(
  command: string,
  { code, node, remedy }: ProblemJson,
  { simCluster: { world, ganeti } }: Watched,
  { status, host }: Look,
): string | undefined {
  if (command === 'gnt-ha resume' && code === Reason.monitorNotRunning) {
    const entry = ganeti.nodes().find(({ name }) => name === node);
    return isInMaintenance(entry?.tags) ? 'the node is in maintenance' : undefined;
  }

  const needsNoPause =
    /^gnt-ha (?:readmit|repair) (?!--dry-run)/.test(command) && code !== Reason.masterDisputed;
  if (!needsNoPause) return undefined;

  const endsPause = remedy.some((step) => step.command === 'gnt-ha resume');
  if (isPaused(host, world.clock.now(), 5_000) && !endsPause) return 'the cluster is paused';

  const isReturning = status.problems.some(
    (other) => other.node === command.split(' ').at(-1) && /It (?:is|is being) switched on/.test(other.text),
  );
  return isReturning ? 'ganeti-ha switches that node on by itself' : undefined;
}

/** Each way to say that a node is off, with the line of the simulator's log that makes it true. */
const PROOFS: readonly (readonly [claim: RegExp, proof: (host: string) => RegExp | undefined])[] = [
  [
    /(\S+) (?:was|is|has been) fenced(?! (?:after|unless|if|again|by a power cycle))/g,
    (host) => new RegExp(`^fencing: (?:off|reboot) ${host} done`),
  ],
  [/(\S+) was confirmed as off/g, (host) => new RegExp(`^fencing: off ${host} confirmed`)],
  [/(?<![Ii]f |says that |\S)(\S+) is (?:down|off|powered off)\b/g, () => undefined],
];

/** The risks that only say that no failover was asked for, or is possible in principle. */
const WITHOUT_POLICY =
  /^(?:no-tag|local-disks|protected|after-recover|left-to-harep|not-needed|accepted|not-checked)$/;

/** Compares the sentences of the status with the simulated world. */
export function checkClaims({ simCluster, report }: Watched, { status, host }: Look): void {
  const { world, pacemaker } = simCluster;

  for (const { code, text } of status.problems) {
    for (const [claim, proof] of PROOFS) {
      for (const [words, name = ''] of text.matchAll(claim)) {
        const named = world.host(name)?.name;
        const pattern = named === undefined ? undefined : proof(named);
        const isTrue = named === undefined || world.lines.some((line) => pattern?.test(line.text));
        if (!isTrue) report(CLAIMS, `${code} says "${words}", which is not what is known`);
      }
    }
  }

  const isRolePromised = /; the role could move to (?!no node)/.test(formatStatus(status, 0, false));
  if (isRolePromised && (!pacemaker.hasQuorum(host.name) || status.mode !== 'armed')) {
    report(CLAIMS, 'the status says that the role could move, but it would not');
  }

  if (status.health === 'critical' && !status.problems.some(({ severity }) => severity === 'critical')) {
    report(CLAIMS, 'the headline is critical, but none of the problems is');
  }

  const isUnprotected = status.instances?.some(({ protection }) => !WITHOUT_POLICY.test(protection));
  if (status.health === 'ok' && isUnprotected && !status.summary.includes('not protected')) {
    report(CLAIMS, 'the headline is a bare OK, but an instance with a failover policy is not protected');
  }
}
