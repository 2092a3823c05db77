// Runs a tool that must end with exit code 0, and says why it has not.

import { failure, type Result } from './attempt.ts';
import type { Command, Env, Outcome } from './env.ts';

export type CommandLine = readonly [program: string, ...args: string[]];

/** Returns what the tool has printed. The message of a failure begins with the tool and its subcommand. */
export async function runTool(
  env: Env,
  [program, ...args]: CommandLine,
  timeoutMs: number,
  options: Pick<Command, 'input' | 'directory'> = {},
): Promise<Result<string>> {
  const outcome = await env.run({ program, args, timeoutMs, ...options });
  if (outcome.kind === 'exited' && outcome.code === 0) return { kind: 'ok', value: outcome.stdout };
  const name = /^[a-z][a-z-]*$/.test(args[0] ?? '') ? `${program} ${args[0]}` : program;
  return failure(`${outcome.kind === 'not-found' ? '' : `${name}: `}${describeOutcome(outcome)}`);
}

/** The Debian packages of the tools that a node may lack. */
const PACKAGES = [
  [/^(crm|cibadmin|attrd_updater|stonith_admin)/, 'pacemaker-cli-utils'],
  [/^corosync-(cfgtool|cmapctl|quorumtool)$/, 'corosync'],
  [/^nft$/, 'nftables'],
] as const;

/** Returns the reason why a command has failed, for messages. */
export function describeOutcome(outcome: Outcome): string {
  switch (outcome.kind) {
    case 'exited': {
      // With --output-as=xml Pacemaker's tools print their error messages as XML on standard output.
      const errorText = outcome.stderr.trim() || /message="([^"]*)"/.exec(outcome.stdout)?.[1] || '';
      return `exit code ${outcome.code}${errorText === '' ? '' : ` (${errorText.replaceAll(/\s+/g, ' ')})`}`;
    }
    case 'killed':
      return `it was killed by ${outcome.signal}`;
    case 'timed-out':
      return 'no answer in time';
    case 'not-found': {
      const [, name] = PACKAGES.find(([pattern]) => pattern.test(outcome.program)) ?? [];
      return `${outcome.program} is not installed${name === undefined ? '' : ` (package ${name})`}`;
    }
    case 'not-started':
      return outcome.message;
  }
}
