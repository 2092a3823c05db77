// A simulated process, and the `Env` in which it runs.

import type { CommandOutcome, Env, Files } from '../../../src/env/env.ts';
import type { Disk } from './disk.ts';
import { withEffectReporting } from './effects.ts';
import { createSimulatedNet } from './network.ts';
import type { ProcessLife, ProcessSpec, SimHost, SimProcess, World } from './world.ts';

/** Ends a simulated process at a chosen step. After that, none of its calls has any effect. */
class ProcessDiedError extends Error {
  constructor() {
    super('the simulated process has died here');
    this.name = 'ProcessDiedError';
  }
}

// A real process takes its promises with it when it dies. Here they reject, and nobody may be left to wait for them.
process.on('unhandledRejection', (error) => {
  if (!(error instanceof ProcessDiedError)) throw error;
});

/** A process that the world watches, to know when virtual time may advance. */
export interface TrackedProcess {
  readonly handle: SimProcess;
  /** Whether the process still has code to run at the current virtual time. False if it waits or has ended. */
  busy(): boolean;
}

type ProcessEnding = 'finished' | 'killed' | 'timed-out';

/** Runs code as a process on a host. It ends by itself, at its time limit, by `kill`, or when the host goes off. */
export function startProcess(world: World, host: SimHost, spec: ProcessSpec): TrackedProcess {
  const pid = spec.pid ?? host.nextPid();
  let end: ProcessEnding | undefined;
  const { promise: ended, resolve: resolveEnded } = Promise.withResolvers<ProcessEnding>();
  const finish = (ending: ProcessEnding): void => {
    if (end !== undefined) return;
    end = ending;
    limit.cancel();
    host.pids.delete(pid);
    resolveEnded(ending);
  };

  const limit = world.clock.after(spec.timeoutMs, () => finish('timed-out'));
  const kill = (): void => finish('killed');
  const life = trackCalls({ host, pid, isRunning: () => end === undefined }, kill, spec.dieAtStep);
  host.pids.set(pid, { signal: kill });

  const env = withEffectReporting(createEnv(world, life, spec), (kind, describe) => {
    if (life.isRunning()) world.onEffect?.({ host, command: spec.command, kind, text: describe() });
  });
  spec.run(env).then(
    () => finish('finished'),
    (error: unknown) => {
      if (error instanceof ProcessDiedError) return;
      // An uncaught error is a bug, so the process must not count as having ended normally.
      world.log(host, `CRASH ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`);
      kill();
    },
  );

  const handle: SimProcess = {
    host,
    get isRunning(): boolean {
      return end === undefined;
    },
    kill,
    ended,
  };
  return { handle, busy: life.busy };
}

/** Counts the calls that leave a process, and those for which it waits. Kills it at call number `dieAtStep`. */
function trackCalls(
  { host, pid, isRunning }: Pick<ProcessLife, 'host' | 'pid' | 'isRunning'>,
  kill: () => void,
  dieAtStep: number | undefined,
): ProcessLife & Pick<TrackedProcess, 'busy'> {
  let waiting = 0;
  let steps = 0;

  return {
    host,
    pid,
    isRunning,
    busy: () => isRunning() && waiting === 0,
    step: () => {
      if (!isRunning()) throw new ProcessDiedError();
      if (++steps !== dieAtStep) return;
      kill();
      throw new ProcessDiedError();
    },
    wait: (promise) =>
      new Promise((resolve, reject) => {
        waiting++;
        promise.then(
          (value) => {
            waiting--;
            if (isRunning()) resolve(value);
          },
          (error: unknown) => {
            waiting--;
            if (isRunning()) reject(error);
          },
        );
      }),
  };
}

/**
 * Replaces HMAC-SHA1 in simulated ConfD packets: it is much faster, and nobody attacks the simulator. Returns 40 hex
 * digits (FNV-1a over key and text).
 */
export function simulatedHmac(keyBase64: string, text: string): string {
  let hash = 0x811c9dc5;
  for (const part of [keyBase64, text]) {
    for (let index = 0; index < part.length; index++) {
      hash = Math.imul(hash ^ part.charCodeAt(index), 0x01000193);
    }
  }
  return (hash >>> 0).toString(16).padStart(8, '0').repeat(5);
}

/** The start of every scenario, 2026-01-01 00:00 UTC. A fixed time keeps the logs reproducible. */
export const SCENARIO_START_MS = Date.UTC(2026, 0, 1);

/** The minimum run time of a program, which keeps virtual time moving in a loop that only runs programs. */
const MIN_PROGRAM_MS = 5;

/** Creates the `Env` of one process on one simulated host. */
function createEnv(world: World, life: ProcessLife, spec: ProcessSpec): Env {
  const { host } = life;
  const lines: string[] = [];
  const sendLog = async (): Promise<void> => {
    const messages = lines.splice(0);
    // A process that has ended sends no log.
    if (!life.isRunning()) return;
    for (const line of messages) world.log(host, line);
  };

  return {
    vars: spec.vars,
    clock: {
      now: () => SCENARIO_START_MS + world.clock.now() + host.skewMs,
      monotonic: () => world.clock.now(),
      sleep: (ms) => {
        // Code that pauses after an error also catches its own death. A second error would have no handler.
        if (!life.isRunning()) return new Promise<void>(() => {});

        life.step();
        const timers = spec.pollsMs?.includes(ms) ? world.polling : world.clock;
        return life.wait(new Promise<void>((resolve) => timers.after(ms, resolve)));
      },
    },
    files: createFileAccess(host.disk, life),
    net: createSimulatedNet(world, life),
    log: (level, message) => {
      if (level !== 'debug') lines.push(`${level}: ${message}`);
    },
    sendLog,
    host: createHostAccess(life),
    run: (command) => {
      life.step();
      return life.wait(limitRunTime(world, command.timeoutMs, runProgram()));

      async function runProgram(): Promise<CommandOutcome> {
        const program = world.programs.get(command.program);
        if (program === undefined) return { kind: 'not-found', program: command.program };
        await world.clock.sleep(MIN_PROGRAM_MS);
        return await program(host, command);
      }
    },
  };
}

function createHostAccess(life: ProcessLife): Env['host'] {
  const { host } = life;
  return {
    uid: 0,
    pid: life.pid,
    nodename: host.name,
    addresses: () => ['127.0.0.1', host.address, ...host.addresses],
    uuid: () => {
      const digits = simulatedHmac('', `${host.name} ${host.nextPid()}`);
      return `${digits.slice(0, 8)}-0000-4000-8000-${digits.slice(0, 8)}0000`;
    },
    hmacSha1: simulatedHmac,
    processStart: (pid) => (host.pids.has(pid) ? '0' : undefined),
    signal: (pid, signal) => {
      life.step();
      const owner = host.pids.get(pid);
      // No simulated time passes before the signal that follows a stop.
      if (signal === 'SIGTERM' || signal === 'SIGKILL') owner?.signal(signal);
      return owner !== undefined;
    },
  };
}

/**
 * Kills a program that takes too long. What the program has started in the simulated world goes on, as in reality.
 */
function limitRunTime(
  world: World,
  timeoutMs: number,
  outcome: Promise<CommandOutcome>,
): Promise<CommandOutcome> {
  return new Promise((resolve, reject) => {
    const limit = world.clock.after(timeoutMs, () =>
      resolve({ kind: 'timed-out', stdout: '', stderr: '', durationMs: timeoutMs }),
    );
    outcome.then((value) => {
      limit.cancel();
      resolve(value);
    }, reject);
  });
}

/** Wraps a disk so that each change is a step at which the process can die. Reading is not a step. */
function createFileAccess(disk: Disk, life: ProcessLife): Files {
  const { read, readBase64, stat, lstat, readLink, list, checkWritable } = disk;
  const step = <A extends readonly unknown[], R>(change: (...args: A) => R): ((...args: A) => R) => {
    return (...args) => {
      life.step();
      return change(...args);
    };
  };
  return {
    read,
    readBase64,
    stat,
    lstat,
    readLink,
    list,
    checkWritable,
    write: step(disk.write),
    create: step(disk.create),
    append: step(disk.append),
    remove: step(disk.remove),
    rename: step(disk.rename),
  };
}
