// The log of an agent: collects lines, and sends them to syslog or standard error.

import type { Attempt } from '../env/attempt.ts';
import type { Env, LogLevel } from '../env/env.ts';
import { toOneLine } from '../env/format.ts';

interface BufferedLine {
  readonly level: LogLevel;
  readonly message: string;
}

const PRIORITY = { error: 'err', warning: 'warning', info: 'info', debug: 'debug' } as const;

/**
 * The total time allowed for sending all buffered lines to syslog. It is short, so that a hung syslog cannot
 * delay the agent's `stop`.
 */
const LOGGER_BUDGET_MS = 500;

interface StandardError {
  /**
   * Whether standard error is a terminal. Call this only when needed: Node.js spends 3 ms loading modules for
   * the check.
   */
  isTerminal(): boolean;
  write(text: string): void;
}

/** A log that keeps its lines in memory, so that an action that logs nothing starts no `logger` process. */
interface BufferedLog {
  readonly log: (level: LogLevel, message: string) => void;
  /** Sends the collected lines with a syslog tag such as `agent(instance)[pid]`, and clears them. Never fails. */
  readonly flush: (env: Env, tag: string) => Promise<void>;
}

/**
 * Creates a log that behaves like `ocf_log` in resource-agents:
 * - Lines normally go to syslog.
 * - On a terminal, or if `HA_LOGFACILITY` is unset, they go to standard error instead.
 * - The file `HA_LOGFILE` gets a copy.
 * - Debug lines need `HA_debug` above 0, or the resource parameter `debug=true`.
 */
export function createBufferedLog(stderr: StandardError): BufferedLog {
  const lines: BufferedLine[] = [];

  return {
    log: (level, message) => {
      lines.push({ level, message: toOneLine(message) });
    },
    flush: async (env, tag) => {
      const wanted = lines.splice(0).filter(({ level }) => level !== 'debug' || isDebugEnabled(env));
      if (wanted.length === 0) return;

      const facility = env.vars.HA_LOGFACILITY ?? env.vars.HA_logfacility ?? 'none';
      const isForStderr = stderr.isTerminal() || facility === 'none' || facility === '';
      const unsent = isForStderr ? wanted : await sendToSyslog(env, tag, facility, wanted);

      // Pacemaker logs standard error, so lines that syslog has refused are not lost.
      for (const line of unsent) stderr.write(formatLine(line));
      copyToFile(env, tag, wanted);
    },
  };
}

/**
 * Logs the message of a failed result as a warning that begins with `prefix`. Use it where the caller
 * continues despite the failure.
 */
export function warnIfFailed({ log }: Pick<Env, 'log'>, result: Attempt, prefix = ''): void {
  if (result.kind === 'failed') log('warning', prefix + result.message);
}

/** Sends the lines with one `logger` process for each level, and returns those that syslog did not accept. */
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
    if (remainingMs <= 0) {
      unsent.push(...linesOfLevel);
      continue;
    }

    const outcome = await env.run({
      program: 'logger',
      args: ['--tag', tag, '--priority', `${facility}.${PRIORITY[level]}`],
      input: linesOfLevel.map(formatLine).join(''),
      timeoutMs: remainingMs,
    });
    if (outcome.kind !== 'exited' || outcome.code !== 0) unsent.push(...linesOfLevel);
  }

  return unsent;
}

function copyToFile(env: Env, tag: string, lines: readonly BufferedLine[]): void {
  const file = env.vars.HA_LOGFILE;
  if (file === undefined || !file.startsWith('/')) return;

  const stamp = new Date(env.clock.now()).toISOString();
  const text = lines.map((line) => `${tag}:\t${stamp} ${formatLine(line)}`).join('');
  env.files.append(file, text);
}

function formatLine({ level, message }: BufferedLine): string {
  return `${level.toUpperCase()}: ${message}\n`;
}

function isDebugEnabled(env: Env): boolean {
  return Number(env.vars.HA_debug) > 0 || env.vars.OCF_RESKEY_debug === 'true';
}
