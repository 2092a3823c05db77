// The simulator's copy of packaging/instance-hook. test/packaging/instance-hook.test.ts runs the same cases on both.

import {
  GANETI_DATA_DIR,
  GATE_FILE,
  GOING_DOWN_FILE,
  MAINTD_PID_FILE,
  MASTER_STARTED,
  MASTER_STARTING,
} from '../../../src/env/paths.ts';
import { formatPrimary, JOB_CONDITIONS } from '../../../src/ganeti/conditions.ts';

export const MIGRATIONS_DIR = '/run/ganeti-ha/migrations';

/** What Ganeti tells the hook, and what the hook finds on its node. */
export interface HookCall {
  /** Without `OP_INSTANCE_`. */
  readonly opcode: string;
  readonly name: string;
  readonly primary: string;
  readonly secondary?: string | undefined;
  /** The node that gets the guest, if that is not the primary node. */
  readonly target?: string | undefined;
  readonly isUp: boolean;
  /** The opcode in the file of its job. Only the master has that. */
  readonly op: Readonly<Record<string, unknown>>;
  readonly uptimeSeconds: number;
  readonly read: (path: string) => string | undefined;
}

/** `no-gate` and `pass` let the job go on. `ask`: the program `ganeti-hook` decides. */
export type HookDecision =
  | { readonly kind: 'no-gate' | 'pass' | 'ask' }
  | { readonly kind: 'refuse'; readonly because: string };

export function decideHook(call: HookCall): HookDecision {
  const condition = findBrokenCondition(call);
  if (condition !== undefined) return { kind: 'refuse', because: `${condition} does not hold` };
  const { opcode, op, primary, target = primary, read } = call;
  const givesGuest = ['STARTUP', 'FAILOVER', 'MIGRATE', 'MOVE'].includes(opcode) && op.cleanup !== true;
  if (givesGuest && readLines(call, GOING_DOWN_FILE)[0] === target)
    return { kind: 'refuse', because: `${target} goes down` };
  if ([MASTER_STARTED, MASTER_STARTING].every((file) => read(file) === undefined)) return { kind: 'no-gate' };
  return { kind: isBeyondDoubt(call) ? 'pass' : 'ask' };
}

function findBrokenCondition(call: HookCall): string | undefined {
  const { opcode, isUp, primary, secondary } = call;
  const isToCopy = secondary === undefined || hasText(call, secondary);
  const conditions: Readonly<Record<string, readonly [name: string, holds: boolean]>> = {
    STARTUP: [JOB_CONDITIONS.isUp, isUp],
    FAILOVER: [JOB_CONDITIONS.isUnmoved, hasText(call, formatPrimary(primary))],
    SET_PARAMS: [JOB_CONDITIONS.isPrimaryOffline, isPrimaryOffline(call) && isToCopy],
  };
  const [name = '', holds = true] = conditions[opcode] ?? [];
  return !holds && hasText(call, name) ? name : undefined;
}

function isBeyondDoubt(call: HookCall): boolean {
  const { opcode, op, name, primary, secondary, uptimeSeconds } = call;
  const [head = '', ...lines] = readLines(call, GATE_FILE);
  const [pid, start, seen] = head.split(' ');
  const [migrated = '-Infinity'] = readLines(call, `${MIGRATIONS_DIR}/${name}`);
  const isCurrent = Number(seen) > Math.max(uptimeSeconds - 360, Number(migrated));
  if (readLines(call, MAINTD_PID_FILE)[0] !== `${pid} ${start}` || !isCurrent) return false;
  if (lines.includes(`doubt ${name}`)) return false;
  if (lines.includes(`dead ${primary}`)) return true;
  // A mirror may have broken since that pass.
  if (opcode === 'FAILOVER' && secondary !== undefined) return false;
  return !(op.ignore_consistency || isPrimaryOffline(call) || (opcode === 'SET_PARAMS' && op.pnode));
}

function isPrimaryOffline(call: HookCall): boolean {
  return readLines(call, `${GANETI_DATA_DIR}/ssconf_offline_nodes`).includes(call.primary);
}

function hasText({ op }: HookCall, text: string): boolean {
  return JSON.stringify(op).includes(`"${text}"`);
}

function readLines({ read }: HookCall, path: string): readonly string[] {
  return read(path)?.split('\n') ?? [];
}
