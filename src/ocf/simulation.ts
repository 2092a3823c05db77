// Reads the files in simulate.d, with which an administrator simulates a fault.

import type { Env, StatResult } from '../env/env.ts';
import { isoSeconds } from '../env/format.ts';
import { SIMULATE_DIR } from '../env/paths.ts';

/**
 * Problems that can be simulated. Proof that a node is dead cannot be simulated: the agents would act on a living
 * node.
 */
export const CONDITIONS = [
  'monitor-fails',
  'start-fails',
  'stop-fails',
  'master-daemon-down',
  'master-ip-missing',
  'not-candidate',
  'luxi-hangs',
  'votes-unreachable',
  'fencing-unproven',
] as const;

type SimulatedCondition = (typeof CONDITIONS)[number];

/** The simulation files that are active for one agent on this host. */
export interface Simulations {
  /** Returns a text that starts with `SIMULATED`, or undefined if this condition is not simulated. */
  active(condition: SimulatedCondition): string | undefined;
  /** Refused files, each with the reason. They have no effect. */
  readonly refused: readonly string[];
}

/** For a file without a time in it. Starts at the modification time of the file. */
const DEFAULT_LIFETIME_MS = 10 * 60 * 1000;

/** The maximum for all files. A simulation that was forgotten must end within a day. */
const MAX_LIFETIME_MS = 24 * 3_600_000;

/** A file name can start with one of these and a dot. The file is then only for this agent. */
const AGENTS = ['ganeti-node', 'ganeti-master', 'ganeti-master-promotable'];

export const NO_SIMULATIONS: Simulations = { active: () => undefined, refused: [] };

/**
 * Reads the simulation files for one agent. `CONDITION` is for all agents, `AGENT.CONDITION` for one. Files and
 * directory must belong to root and be writable only by root: a simulation can stop the whole cluster. Never throws,
 * because Pacemaker fences a node if `stop` fails.
 */
export function readSimulations(env: Env, agentName: string): Simulations {
  const refused: string[] = [];
  const active = new Map<string, string>();
  try {
    const names = env.files.list(SIMULATE_DIR);
    if (names.length === 0) return NO_SIMULATIONS;
    const folder = env.files.lstat(SIMULATE_DIR);
    for (const name of names) {
      const seen = readOne(env, agentName, name, folder);
      if (typeof seen === 'string') {
        refused.push(seen);
      } else if (seen !== undefined) {
        active.set(seen.condition, seen.text);
      }
    }
  } catch (error) {
    refused.push(`${SIMULATE_DIR} could not be read: ${String(error)}`);
  }
  return { active: (condition) => active.get(condition), refused };
}

/** Returns the text of each simulation that is active on this host, for any agent. */
export function listAllSimulations(env: Env): readonly string[] {
  const texts = AGENTS.map((agent) => readSimulations(env, agent)).flatMap(({ active }) =>
    CONDITIONS.flatMap((condition) => active(condition) ?? []),
  );
  return [...new Set(texts)];
}

/** Returns the active simulation, or why the file is refused. Undefined for a file that is ignored. */
function readOne(env: Env, agentName: string, name: string, folder: StatResult) {
  // Editors leave such files behind.
  if (name.startsWith('.')) return undefined;
  const path = `${SIMULATE_DIR}/${name}`;
  const forAgent = AGENTS.find((agent) => name.startsWith(`${agent}.`));
  const condition = CONDITIONS.find((known) => name === (forAgent ? `${forAgent}.${known}` : known));
  if (condition === undefined) {
    return `${path} is not the name of a condition; known: ${CONDITIONS.join(', ')}`;
  }
  if (forAgent !== undefined && forAgent !== agentName) return undefined;
  if (
    !isTrusted(folder, 'directory', env.host.uid) ||
    !isTrusted(env.files.lstat(path), 'file', env.host.uid)
  ) {
    return `${path} must be a regular file of root, in a folder of root; only root may write to both`;
  }
  const content = env.files.read(path);
  if (content.kind === 'missing') return undefined;
  if (content.kind === 'unreadable') return `${path}: ${content.message}`;
  const nowMs = env.clock.now();
  if (content.mtimeMs > nowMs + MAX_LIFETIME_MS) {
    return `${path} has a time in the future, so its end is not known`;
  }
  const untilMs = Math.min(readExpiry(content.text, content.mtimeMs), content.mtimeMs + MAX_LIFETIME_MS);
  if (untilMs <= nowMs) return undefined;
  const text = `SIMULATED by ${path} until ${isoSeconds(untilMs)}.`;
  return { condition, text };
}

function isTrusted(stat: StatResult, kind: 'file' | 'directory', uid: number): boolean {
  return stat.kind === kind && (stat.uid === 0 || stat.uid === uid) && (stat.mode & 0o022) === 0;
}

/**
 * Returns when a file ends, in milliseconds since the epoch. The file may contain `until 2026-01-31T12:00:00Z` or
 * `for 30m` (s, m or h after its modification time). All other lines are notes. The result can be infinite.
 */
function readExpiry(content: string, mtimeMs: number): number {
  for (const line of content.split('\n')) {
    const time = Date.parse(/^until\s+(\S+)$/.exec(line.trim())?.[1] ?? '');
    if (!Number.isNaN(time)) return time;
    const span = /^for\s+(\d+)\s*([smh])\s*$/.exec(line.trim());
    if (span?.[1] !== undefined) return mtimeMs + Number(span[1]) * unitMs(span[2]);
  }
  return mtimeMs + DEFAULT_LIFETIME_MS;
}

function unitMs(unit: string | undefined): number {
  return unit === 'h' ? 3_600_000 : unit === 'm' ? 60_000 : 1_000;
}
