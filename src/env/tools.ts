// Runs tools that are expected to exit with code 0, and describes their failures.

import { failure, type Result } from './attempt.ts';
import type { Command, CommandOutcome, Env } from './env.ts';

export type CommandLine = readonly [program: string, ...args: string[]];

/**
 * Runs a tool, and returns its standard output if it exits with code 0. The message of a failure begins with
 * the tool and its subcommand.
 */
export async function runTool(
  env: Env,
  [program, ...args]: CommandLine,
  timeoutMs: number,
  options: Pick<Command, 'input' | 'directory'> = {},
): Promise<Result<string>> {
  const outcome = await env.run({ program, args, timeoutMs, ...options });
  if (outcome.kind === 'exited' && outcome.code === 0) return { kind: 'ok', value: outcome.stdout };
  if (outcome.kind === 'not-found') return failure(describeCommandFailure(outcome));

  const hasSubcommand = /^[a-z][a-z-]*$/.test(args[0] ?? '');
  const name = hasSubcommand ? `${program} ${args[0]}` : program;
  return failure(`${name}: ${describeCommandFailure(outcome)}`);
}

/** The Debian packages of the tools that a node may lack. */
const PACKAGES = [
  [/^(crm|cibadmin|attrd_updater|stonith_admin)/, 'pacemaker-cli-utils'],
  [/^corosync-(cfgtool|cmapctl|quorumtool)$/, 'corosync'],
  [/^nft$/, 'nftables'],
] as const;

/** Returns the reason why a command has failed, for messages. */
export function describeCommandFailure(outcome: CommandOutcome): string {
  switch (outcome.kind) {
    case 'exited': {
      // With --output-as=xml Pacemaker's tools print their error messages as XML on standard output.
      const errorText = outcome.stderr.trim() || /message="([^"]*)"/.exec(outcome.stdout)?.[1] || '';
      const details = errorText === '' ? '' : ` (${errorText.replaceAll(/\s+/g, ' ')})`;
      return `exit code ${outcome.code}${details}`;
    }
    case 'killed':
      return `it was killed by ${outcome.signal}`;
    case 'timed-out':
      return 'no answer in time';
    case 'not-found': {
      const [, name] = PACKAGES.find(([pattern]) => pattern.test(outcome.program)) ?? [];
      const hint = name === undefined ? '' : ` (package ${name})`;
      return `${outcome.program} is not installed${hint}`;
    }
    case 'not-started':
      return outcome.message;
  }
}
