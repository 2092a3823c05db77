// Connects a resource agent to its process: the real `Env`, the log, the output and the exit code.

import { createRealEnv } from '../src/env/real.ts';
import { createBufferedLog } from '../src/ocf/log.ts';
import { ExitCode } from '../src/ocf/result.ts';
import { type Agent, runAgent } from '../src/ocf/run-agent.ts';

/** Runs one action of a resource agent, sets the exit code, prints the result and flushes the log. */
export async function runAgentProcess(agent: Agent, args: readonly string[]): Promise<void> {
  const buffered = createBufferedLog({ isTerminal: () => process.stderr.isTTY === true, write: writeError });

  try {
    const flushLog = async (): Promise<void> => {
      try {
        const instance = process.env.OCF_RESOURCE_INSTANCE ?? agent.name;
        await buffered.flush(env, `${agent.name}(${instance})[${process.pid}]`);
      } catch (error) {
        writeError(`WARNING: the log was not sent: ${messageOf(error)}\n`);
      }
    };

    const env = createRealEnv(process.env, buffered.log, flushLog);
    const answer = await runAgent(agent, env, args);

    // Set the exit code before any output, so that a full disk cannot turn a successful stop into a failure.
    process.exitCode = answer.code;
    if (answer.stdout !== '') process.stdout.write(answer.stdout);
    await flushLog();

    // Print the exit reason after the log, because Pacemaker uses the last line that starts with
    // `ocf-exit-reason:`.
    if (answer.stderr !== '') writeError(answer.stderr);
  } catch (error) {
    process.exitCode ??= ExitCode.generic;
    writeError(`ocf-exit-reason:GNH011 ${messageOf(error)}\n`);
  }
}

let hasErrorHandler = false;

/** Writes to standard error, and ignores a failure to do so. */
function writeError(text: string): void {
  // A failed write emits an error event, which would end the process with code 1 or 7 if left unhandled.
  if (!hasErrorHandler) {
    process.stderr.on('error', () => undefined);
    hasErrorHandler = true;
  }

  process.stderr.write(text);
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
