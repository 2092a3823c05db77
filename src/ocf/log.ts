// The log of an agent: collects lines, and sends them to syslog or standard error.

import type { Attempt } from '../env/attempt.ts';
import type { Env, LogLevel } from '../env/env.ts';

interface BufferedLine {
  readonly level: LogLevel;
  readonly message: string;
}

const PRIORITY = { error: 'err', warning: 'warning', info: 'info', debug: 'debug' } as const;

/** For all lines together. `stop` must be quick, and a syslog that does not answer must not delay it. */
const LOGGER_BUDGET_MS = 500;

/**
 * Sends log lines as the shell library of resource-agents does. They go to syslog, but to standard error on a
 * terminal or without `HA_LOGFACILITY`. `HA_LOGFILE` gets a copy. Debug lines are dropped unless `HA_debug` is above
 * 0, or the resource has `debug=true`.
 */
export function bufferedLog(stderr: {
  /** Called only if there are lines to write, because Node loads much code for the answer (3 ms). */
  isTerminal(): boolean;
  write(text: string): void;
}) {
  // An action that logs nothing starts no `logger` process.
  const lines: BufferedLine[] = [];
  return {
    log: (level: LogLevel, message: string) => {
      lines.push({ level, message: message.replace(/\s*\n\s*/g, ' ') });
    },
    /** Sends the collected lines and forgets them. `tag` is for syslog: `agent(instance)[pid]`. Never fails. */
    flush: async (env: Env, tag: string) => {
      const wanted = lines.splice(0).filter(({ level }) => level !== 'debug' || isDebugEnabled(env));
      if (wanted.length === 0) return;
      const facility = env.vars.HA_LOGFACILITY ?? env.vars.HA_logfacility ?? 'none';
      const isForStderr = stderr.isTerminal() || facility === 'none' || facility === '';
      const unsent = isForStderr ? wanted : await sendToSyslog(env, tag, facility, wanted);
      for (const { level, message } of unsent) stderr.write(`${level.toUpperCase()}: ${message}\n`);
      copyToFile(env, tag, wanted);
    },
  };
}

/** Logs the message of a failure as a warning, after `prefix`. For steps whose failure does not stop the caller. */
export function warnIfFailed({ log }: Pick<Env, 'log'>, result: Attempt, prefix = ''): void {
  if (result.kind === 'failed') log('warning', prefix + result.message);
}

/** Returns the lines that syslog did not accept. They go to standard error, which Pacemaker logs. */
async function sendToSyslog(
  env: Env,
  tag: string,
  facility: string,
  lines: readonly BufferedLine[],
): Promise<readonly BufferedLine[]> {
  const endMs = env.clock.monotonic() + LOGGER_BUDGET_MS;
  const unsent: BufferedLine[] = [];
  for (const level of ['error', 'warning', 'info', 'debug'] as const) {
    const linesOfLevel = lines.filter((line) => line.level === level);
    if (linesOfLevel.length === 0) continue;
    const remainingMs = endMs - env.clock.monotonic();
    const outcome =
      remainingMs > 0 &&
      (await env.run({
        program: 'logger',
        args: ['--tag', tag, '--priority', `${facility}.${PRIORITY[level]}`],
        input: linesOfLevel.map(({ message }) => `${level.toUpperCase()}: ${message}\n`).join(''),
        timeoutMs: remainingMs,
      }));
    if (outcome === false || outcome.kind !== 'exited' || outcome.code !== 0) unsent.push(...linesOfLevel);
  }
  return unsent;
}

function copyToFile(env: Env, tag: string, lines: readonly BufferedLine[]): void {
  const file = env.vars.HA_LOGFILE;
  if (file === undefined || !file.startsWith('/')) return;
  const stamp = new Date(env.clock.now()).toISOString();
  env.files.append(
    file,
    lines.map(({ level, message }) => `${tag}:\t${stamp} ${level.toUpperCase()}: ${message}\n`).join(''),
  );
}

function isDebugEnabled(env: Env): boolean {
  return Number(env.vars.HA_debug) > 0 || env.vars.OCF_RESKEY_debug === 'true';
}
