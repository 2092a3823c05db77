import { Command, Option } from 'commander';
import {
  decideOff,
  decideOn,
  type MaintenanceFacts,
  type MaintenanceStep,
  predictStep,
} from '../core/maintenance.ts';
import { resolveName } from '../core/names.ts';
import { MAINTENANCE_LOCK } from '../env/paths.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { runOnNode, SSH_FAILED } from '../ganeti/ssh.ts';
import {
  changeNode,
  findMaster,
  isUnsynced,
  type MaintenanceCall,
  moveInstances,
  observeNode,
  withMaster,
} from '../maintenance/node-maintenance.ts';
import { withLock } from '../state/lock.ts';
import {
  type CommandIo,
  dataDirOption,
  operatorName,
  runDirOption,
  type Subcommand,
  USAGE_ERROR,
} from './shared.ts';

interface Options {
  readonly dryRun?: boolean;
  readonly failover?: boolean;
  readonly rolling?: boolean;
  readonly dataDir: string;
  readonly runDir: string;
}

/** One call of the command. */
export interface Session extends MaintenanceCall {
  readonly io: CommandIo;
  readonly options: Options;
  /** The arguments as typed. */
  readonly words: readonly string[];
  /** The command itself goes on when the node is empty, so the administrator must not switch it off. */
  readonly goesOn?: boolean;
}

/** How a maintenance ended here. `elsewhere`: this host is not the master, or not any more. */
export type Ending = 'done' | 'failed' | 'elsewhere';

export const maintenanceCommand: Subcommand = {
  describe: () =>
    new Command('maintenance')
      .description(
        'empty a node without stopping its instances, so that it can be switched off (`NODE on`), and use it again (`NODE off`). With --rolling: do this for all nodes, one after the other, and run a command on each',
      )
      .argument('<words...>', 'the node, and `on` or `off`; with --rolling the command, after `--`')
      .option('-n, --dry-run', 'show what would be done, and change nothing')
      .option('--failover', 'instances that cannot migrate may stop for a while')
      .addOption(
        new Option(
          '--rolling',
          'run the command on all nodes, one after the other, the master last',
        ).conflicts('dryRun'),
      )
      .addOption(dataDirOption())
      .addOption(runDirOption()),
  run: async (env, command, io) => {
    const options = command.opts<Options>();
    const { dataDir, runDir } = options;
    const words = command.args;
    const session = { env, dataDir, runDir, operator: operatorName(env), io, options, words };
    const work = options.rolling === true ? await prepareAll(session) : prepareOne(session);
    if (work === undefined) {
      io.warn('Nothing was done. Run: gnt-ha maintenance NODE on, or: gnt-ha maintenance NODE off\n');
      return USAGE_ERROR;
    }
    const ending = await withLock(env, MAINTENANCE_LOCK, 0, work, true);
    if (ending === undefined) io.warn('Nothing was done: another gnt-ha maintenance runs on this host.\n');
    if (ending === 'elsewhere') return await goOnElsewhere(session);
    return ending === 'done' ? 0 : 1;
  },
};

type Work = () => Promise<Ending>;

function prepareOne(session: Session): Work | undefined {
  const [node = '', wanted, ...more] = session.words;
  if ((wanted !== 'on' && wanted !== 'off') || more.length > 0) return undefined;
  return () => maintain(session, node, wanted, undefined);
}

async function prepareAll(session: Session): Promise<Work> {
  const { maintainAll } = await import('./rolling.ts');
  return () => maintainAll({ ...session, goesOn: true });
}

/** A server can need this long to boot, and the master role to move while jobs run. */
const MAX_WAIT_MS = 30 * 60_000;

const POLL_MS = 2_000;

/** `wait` says what has to happen first. An empty text: go on at once. */
export type Progress<T> = { readonly wait: string } | { readonly end: T };

/** Repeats until there is a result. Prints what it waits for. Undefined if the same lasts for half an hour. */
export async function repeat<T>(
  { env, io }: Session,
  next: () => Promise<Progress<T>>,
): Promise<T | undefined> {
  let printed = '';
  let since = env.clock.monotonic();
  for (;;) {
    const progress = await next();
    if ('end' in progress) return progress.end;
    const { wait } = progress;
    if (wait !== '' && wait !== printed) io.print(`waiting: ${wait}\n`);
    // A step may take hours. Only a wait can last too long.
    if (wait === '' || wait !== printed) since = env.clock.monotonic();
    printed = wait;
    if (env.clock.monotonic() - since > MAX_WAIT_MS) {
      io.warn(`Given up after ${MAX_WAIT_MS / 60_000} minutes: ${wait}. The same command goes on.\n`);
      return undefined;
    }
    if (wait !== '') await env.clock.sleep(POLL_MS);
  }
}

/**
 * Does one step after the other. All that must last is in Ganeti and Pacemaker, so the same command goes on after an
 * interruption. `run`: the rolling maintenance that this belongs to.
 */
export async function maintain(
  session: Session,
  typed: string,
  wanted: 'on' | 'off',
  run: string | undefined,
): Promise<Ending> {
  const { io, options } = session;
  const settled = new Map<string, string | undefined>();
  const ending = await repeat<Ending>(session, async () => {
    const place = await findMaster(session);
    if (place.kind === 'unclear') return { wait: place.text };
    if (place.kind === 'elsewhere') return { end: 'elsewhere' };
    const { ssconf } = place;
    const node = resolveName(typed, ssconf.nodeList);
    if (node === undefined) {
      io.warn(`The node name "${typed}" is unknown or ambiguous. Nothing was done. See: gnt-node list\n`);
      return { end: 'failed' };
    }
    const done = await withMaster(session, async (call): Promise<Progress<Ending>> => {
      const seen = await observeNode(call, session, ssconf, node);
      const facts = { ...seen, settled, mayStop: options.failover === true };
      if (options.dryRun === true) return { end: showSteps(session, facts, wanted) };
      const step = wanted === 'on' ? decideOn(facts) : decideOff(facts);
      return await takeStep(call, session, { node, wanted, run, settled }, step);
    });
    return typeof done === 'string' ? { wait: done } : done;
  });
  return ending ?? 'failed';
}

interface Task {
  readonly node: string;
  readonly wanted: 'on' | 'off';
  readonly run: string | undefined;
  readonly settled: Map<string, string | undefined>;
}

const GO_ON = { wait: '' } as const;

async function takeStep(
  call: LuxiCall,
  session: Session,
  { node, wanted, run, settled }: Task,
  step: MaintenanceStep,
): Promise<Progress<Ending>> {
  const { io, options } = session;
  switch (step.kind) {
    case 'wait':
      return { wait: step.text };
    case 'refuse':
      io.warn(`Not done: ${step.text}.\n`);
      return { end: 'failed' };
    case 'done':
      return { end: reportEnd(session, node, wanted, step.left) };
    case 'move': {
      const order = { node, mayStop: options.failover === true };
      const errors = await moveInstances(call, session, order, step.moves, (line) => io.print(`${line}\n`));
      for (const [instance, error] of errors) if (!isUnsynced(error)) settled.set(instance, error);
      const unsynced = [...errors].flatMap(([name, error]) => (isUnsynced(error) ? [name] : []));
      if (unsynced.length === 0) return GO_ON;
      await session.env.clock.sleep(SYNC_MS);
      return { wait: `the mirrors of ${unsynced.join(', ')} are updated first` };
    }
    default: {
      io.print(`${node}: ${step.text}\n`);
      const failed = await changeNode(call, session, node, step, run);
      if (failed === undefined) return GO_ON;
      io.warn(`${node}: ${failed}. To try again, run the same command.\n`);
      return { end: 'failed' };
    }
  }
}

/** How long a mirror gets before its instance is tried again. */
const SYNC_MS = 15_000;

function reportEnd(
  { io, goesOn }: Session,
  node: string,
  wanted: 'on' | 'off',
  left: readonly string[],
): Ending {
  const names = left.join('; ');
  if (wanted === 'off') {
    if (left.length === 0) io.print(`${node} is in service again.\n`);
    else io.warn(`${node} is in service again, but not with ${names}. To try again, run the same command.\n`);
  } else if (left.length === 0) {
    const next = `You may switch it off: run "poweroff" or "reboot" there. Afterwards: gnt-ha maintenance ${node} off`;
    io.print(`${node} is empty.${goesOn === true ? '' : ` ${next}`}\n`);
  } else {
    io.warn(
      `${node} is not empty. These instances stop if you switch it off: ${names}. To move or stop them: gnt-ha maintenance --failover ${node} on\n`,
    );
  }
  return left.length === 0 ? 'done' : 'failed';
}

/** Prints all steps, as if each of them succeeded. */
function showSteps({ io }: Session, first: MaintenanceFacts, wanted: 'on' | 'off'): Ending {
  let facts = first;
  const { name } = facts.node;
  io.print('Nothing is done. These would be the steps:\n');
  for (;;) {
    const step = wanted === 'on' ? decideOn(facts) : decideOff(facts);
    switch (step.kind) {
      case 'done':
        for (const text of step.left) io.print(`stays: ${text}\n`);
        return step.left.length === 0 ? 'done' : 'failed';
      case 'refuse':
      case 'wait':
        io.print(`${step.kind === 'wait' ? 'waiting' : 'impossible'}: ${step.text}\n`);
        return step.kind === 'wait' ? 'done' : 'failed';
      case 'move':
        for (const { instance, text } of step.moves) io.print(`${instance} ${text}\n`);
        break;
      default:
        io.print(`${name}: ${step.text}\n`);
    }
    facts = predictStep(facts, step);
  }
}

/** The master's own log of a rolling maintenance that has no terminal. */
const LOG = '/var/log/ganeti/gnt-ha-maintenance.log';

/**
 * Goes on with the same command on the Ganeti master. A rolling maintenance runs there in the background, because this
 * host may be rebooted by it.
 */
async function goOnElsewhere(session: Session): Promise<number> {
  const { env, io, dataDir, runDir, options, words } = session;
  const place = await findMaster(session);
  if (place.kind !== 'elsewhere') return 1;
  const { ssconf } = place;
  const node = ssconf.masterNode;
  const flags = [
    ...(options.dryRun === true ? ['--dry-run'] : []),
    ...(options.failover === true ? ['--failover'] : []),
    ...(options.rolling === true ? ['--rolling'] : []),
    ...[`--data-dir=${dataDir}`, `--run-dir=${runDir}`],
  ];
  const command = ['gnt-ha', 'maintenance', ...flags, '--', ...words];
  const isDetached = options.rolling === true;
  const detached = ['setsid', '-f', 'sh', '-c', `exec "$@" >>${LOG} 2>&1 </dev/null`, 'sh', ...command];
  io.print(`${node} is the Ganeti master, and goes on.\n`);
  const outcome = await runOnNode(env, dataDir, ssconf, {
    ...{ node, words: isDetached ? detached : command, timeoutMs: MAX_COMMAND_MS },
    onOutput: (text) => io.print(text),
  });
  if (outcome.kind === 'exited' && outcome.code !== SSH_FAILED) {
    if (isDetached) io.print(`To follow it, run there: tail -f ${LOG}\n`);
    return outcome.code;
  }
  io.warn(`There is no connection by ssh to ${node}, or it broke. Run the same command there.\n`);
  return 1;
}

/** An upgrade of a whole system, or the migration of many large instances. */
export const MAX_COMMAND_MS = 12 * 60 * 60_000;
