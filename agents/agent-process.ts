// The process around each resource agent: the real `Env`, the log, the output and the exit code.

import { realEnv } from '../src/env/real.ts';
import { bufferedLog } from '../src/ocf/log.ts';
import { ExitCode } from '../src/ocf/result.ts';
import { type Agent, runAgent } from '../src/ocf/run-agent.ts';

/**
 * Runs one action of an agent in this process: prints the result, sends the log and sets the exit code. The exit code
 * is set before anything is printed. Otherwise a full disk behind the log or standard error could turn a successful
 * stop into a failure.
 */
export async function runAgentProcess(agent: Agent, args: readonly string[]): Promise<void> {
  const buffered = bufferedLog({ isTerminal: () => process.stderr.isTTY === true, write: writeError });
  try {
    const send = async (): Promise<void> => {
      try {
        const instance = process.env.OCF_RESOURCE_INSTANCE ?? agent.name;
        await buffered.flush(env, `${agent.name}(${instance})[${process.pid}]`);
      } catch (error) {
        writeError(`WARNING: the log was not sent: ${messageOf(error)}\n`);
      }
    };
    const env = realEnv(process.env, buffered.log, send);
    const answer = await runAgent(agent, env, args);
    process.exitCode = answer.code;
    if (answer.stdout !== '') process.stdout.write(answer.stdout);
    await send();
    // Print the exit reason after the log, because Pacemaker uses the last line that starts with its prefix.
    if (answer.stderr !== '') writeError(answer.stderr);
  } catch (error) {
    process.exitCode ??= ExitCode.generic;
    writeError(`ocf-exit-reason:GNH011 ${messageOf(error)}\n`);
  }
}

let hasErrorHandler = false;

/**
 * Writes to standard error. If that fails, the stream emits an error event. Without a handler the event would end the
 * process with code 1 or 7.
 */
function writeError(text: string): void {
  if (!hasErrorHandler) process.stderr.on('error', () => undefined);
  hasErrorHandler = true;
  process.stderr.write(text);
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
