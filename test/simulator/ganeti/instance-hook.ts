// The simulator's copy of agents/hooks/instance-hook. test/packaging/instance-hook.test.ts runs the same cases on both.

import type { Env } from '../../../src/env/env.ts';
import {
  GANETI_DATA_DIR,
  GANETI_RUN_DIR,
  GATE_FILE,
  GOING_DOWN_FILE,
  MAINTD_PID_FILE,
  MASTER_STARTED,
  MASTER_STARTING,
} from '../../../src/env/paths.ts';
import { uptimeMs } from '../../../src/env/process.ts';
import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';

export const MIGRATIONS_DIR = '/run/ganeti-ha/migrations';

/** What Ganeti knows when it calls the hook. */
export interface HookCall {
  readonly op: Opcode;
  readonly name: string;
  readonly primary: string;
  readonly secondary?: string | undefined;
  /** The node that gets the guest, if that is not the primary node. */
  readonly target?: string | undefined;
  readonly isUp: boolean;
}

/** Source: BuildHooksEnv in lib/cmdlib/instance_migration.py and instance.py. */
export function toVariables({
  op,
  name,
  primary,
  secondary = '',
  target,
  isUp,
}: HookCall): Record<string, string> {
  const toWord = (flag: unknown): string => (flag === true ? 'True' : 'False');
  const opcode = op.OP_ID.replace('OP_INSTANCE_', '');
  return {
    GANETI_OP_CODE: op.OP_ID,
    GANETI_INSTANCE_NAME: name,
    GANETI_INSTANCE_PRIMARY: primary,
    GANETI_INSTANCE_SECONDARIES: secondary,
    GANETI_INSTANCE_STATUS: isUp ? 'up' : 'down',
    ...(target && { [opcode === 'MOVE' ? 'GANETI_TARGET_NODE' : 'GANETI_NEW_PRIMARY']: target }),
    [`GANETI_${opcode}_CLEANUP`]: toWord(op.cleanup),
    GANETI_IGNORE_CONSISTENCY: toWord(op.ignore_consistency),
  };
}

type Files = Env['files'];

/** With `ask` and `ask-in-doubt` the program `ganeti-hook` decides. */
export function decideHook(files: Files, call: HookCall): 'pass' | 'ask' | 'ask-in-doubt' {
  if (isUnconfirmedMaster(files, call)) return 'ask-in-doubt';
  if (hasMasterRole(files) && !isBeyondDoubt(files, call)) return 'ask-in-doubt';
  const isTargetGoingDown = readLines(files, GOING_DOWN_FILE)[0] === (call.target ?? call.primary);
  return mayBreakCondition(files, call) || isTargetGoingDown ? 'ask' : 'pass';
}

function isUnconfirmedMaster(files: Files, { name }: HookCall): boolean {
  return (
    !hasMasterRole(files) &&
    findInJobs(files, name, /"OP_ID"/g).length > 0 &&
    readLines(files, CIB_FILE).some((line) => line.includes('type="ganeti-master'))
  );
}

export function hasMasterRole(files: Files): boolean {
  return [MASTER_STARTED, MASTER_STARTING].some((file) => files.stat(file).kind !== 'missing');
}

const NEW_PRIMARY = /"pnode": *"[^"]*"/g;

function mayBreakCondition(files: Files, { op, name, isUp, primary, secondary }: HookCall): boolean {
  const find = (pattern: RegExp): readonly string[] => findInJobs(files, name, pattern);
  switch (op.OP_ID) {
    case 'OP_INSTANCE_STARTUP':
      return !isUp && find(/"only-if:instance-up"/g).length > 0;
    case 'OP_INSTANCE_FAILOVER':
      return find(/"primary:[^"]*"/g).some((text) => text !== `"primary:${primary}"`);
    case 'OP_INSTANCE_SET_PARAMS':
      if (find(/"only-if:unmoved"/g).length > 0) return true;
      if (find(/"only-if:primary-offline"/g).length === 0) return false;
      if (!isOffline(files, primary)) return true;
      return secondary !== undefined && find(NEW_PRIMARY).some((text) => !text.includes(`"${secondary}"`));
    default:
      return false;
  }
}

function isBeyondDoubt(files: Files, { op, name, primary, secondary }: HookCall): boolean {
  const [head = '', ...lines] = readLines(files, GATE_FILE);
  const [pid, start, seen] = head.split(' ');
  const [migrated = '-Infinity'] = readLines(files, `${MIGRATIONS_DIR}/${name}`);
  const isCurrent = Number(seen) > Math.max(uptimeSeconds(files) - 360, Number(migrated));
  if (readLines(files, MAINTD_PID_FILE)[0] !== `${pid} ${start}` || !isCurrent) return false;
  if (lines.includes(`doubt ${name}`)) return false;
  if (lines.includes(`dead ${primary}`)) return true;
  // A mirror may have broken since that pass.
  if (op.OP_ID === 'OP_INSTANCE_FAILOVER' && secondary !== undefined) return false;
  if (op.ignore_consistency === true || isOffline(files, primary)) return false;
  return op.OP_ID !== 'OP_INSTANCE_SET_PARAMS' || findInJobs(files, name, NEW_PRIMARY).length === 0;
}

export function uptimeSeconds(files: Files): number {
  return Math.floor((uptimeMs({ files }) ?? 0) / 1_000);
}

function findInJobs(files: Files, name: string, pattern: RegExp): readonly string[] {
  return files
    .list(`${GANETI_RUN_DIR}/livelocks`)
    .flatMap((lock) => readLines(files, `${GANETI_DATA_DIR}/queue/job-${Number(lock.split('_')[1])}`))
    .flatMap((job) => (job.includes(`"${name}"`) ? (job.match(pattern) ?? []) : []));
}

function isOffline(files: Files, node: string): boolean {
  return readLines(files, `${GANETI_DATA_DIR}/ssconf_offline_nodes`).includes(node);
}

function readLines(files: Files, path: string): readonly string[] {
  const read = files.read(path);
  return read.kind === 'text' ? read.text.split('\n') : [];
}
