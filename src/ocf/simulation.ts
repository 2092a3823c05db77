// Reads the files in simulate.d, with which an administrator simulates a fault.

import type { Env, StatResult } from '../env/env.ts';
import { formatIsoSeconds } from '../env/format.ts';
import { SIMULATED_FAULTS_DIR } from '../env/paths.ts';
import { parseDuration, parseTimestamp } from '../env/typed-times.ts';

/**
 * The faults that can be simulated. It is deliberately impossible to simulate proof that a node is dead,
 * because the agents would then treat a running node as dead.
 */
export const SIMULATED_FAULT_NAMES = [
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

type SimulatedCondition = (typeof SIMULATED_FAULT_NAMES)[number];

/**
 * The faults that an administrator currently simulates for one agent on this host, with files in simulate.d.
 */
export interface SimulatedFaults {
  /**
   * Returns a message that names the file which simulates the given fault, or undefined if that fault is not
   * being simulated.
   */
  active(condition: SimulatedCondition): string | undefined;
  /** Why files in simulate.d were rejected, for example for a wrong name or owner. One message per file. */
  readonly refused: readonly string[];
}

/** How long a simulation lasts after its file was modified, unless the file specifies a time. */
const DEFAULT_LIFETIME_MS = 10 * 60 * 1000;

/** The longest that any simulation lasts, so that a forgotten one ends within a day. */
const MAX_LIFETIME_MS = 24 * 3_600_000;

/** The agents to which a file named `AGENT.CONDITION` can restrict a simulation. */
const AGENTS = ['ganeti-node', 'ganeti-master', 'ganeti-master-promotable'];

export const NO_SIMULATED_FAULTS: SimulatedFaults = { active: () => undefined, refused: [] };

/**
 * Reads the simulated faults for one agent from simulate.d. A file named `FAULT` applies to all agents, and
 * `AGENT.FAULT` to one agent.
 *
 * Only root may own or be able to write the files and their directory, because a simulation can stop the
 * whole cluster.
 *
 * Never throws, because Pacemaker fences a node on which `stop` fails.
 */
export function readSimulatedFaults(env: Env, agentName: string): SimulatedFaults {
  const texts = new Map<SimulatedCondition, string>();
  const refused: string[] = [];

  try {
    const names = env.files.list(SIMULATED_FAULTS_DIR);
    if (names.length === 0) return NO_SIMULATED_FAULTS;

    const folder = env.files.lstat(SIMULATED_FAULTS_DIR);
    for (const name of names) {
      const file = readSimulationFile(env, agentName, name, folder);
      if (file.kind === 'refused') refused.push(file.message);
      if (file.kind === 'active') texts.set(file.condition, file.text);
    }
  } catch (error) {
    refused.push(`${SIMULATED_FAULTS_DIR} could not be read: ${String(error)}`);
  }

  return { active: (condition) => texts.get(condition), refused };
}

/** Returns a sentence for each simulation that is active on this host, for any agent. */
export function describeActiveSimulatedFaults(env: Env): readonly string[] {
  const texts = AGENTS.flatMap((agent) => SIMULATED_FAULT_NAMES.map(readSimulatedFaults(env, agent).active));
  return [...new Set(texts)].filter((text) => text !== undefined);
}

type SimulationFile =
  | { readonly kind: 'active'; readonly condition: SimulatedCondition; readonly text: string }
  | { readonly kind: 'refused'; readonly message: string }
  | { readonly kind: 'ignored' };

const IGNORED: SimulationFile = { kind: 'ignored' };

function refuse(message: string): SimulationFile {
  return { kind: 'refused', message };
}

function readSimulationFile(env: Env, agentName: string, name: string, folder: StatResult): SimulationFile {
  // Ignore hidden files without a warning, because editors leave swap files behind.
  if (name.startsWith('.')) return IGNORED;

  const path = `${SIMULATED_FAULTS_DIR}/${name}`;
  const forAgent = AGENTS.find((agent) => name.startsWith(`${agent}.`));
  const condition = SIMULATED_FAULT_NAMES.find(
    (known) => name === (forAgent ? `${forAgent}.${known}` : known),
  );
  if (condition === undefined) {
    return refuse(`${path} is not the name of a condition; known: ${SIMULATED_FAULT_NAMES.join(', ')}`);
  }
  if (forAgent !== undefined && forAgent !== agentName) return IGNORED;

  const { uid } = env.host;
  const isProtected = isTrusted(folder, 'directory', uid) && isTrusted(env.files.lstat(path), 'file', uid);
  if (!isProtected) {
    return refuse(`${path} must be a regular file of root, in a folder of root; only root may write to both`);
  }

  const content = env.files.read(path);
  if (content.kind === 'missing') return IGNORED;
  if (content.kind === 'unreadable') return refuse(`${path}: ${content.message}`);

  const nowMs = env.clock.now();
  if (content.mtimeMs > nowMs + MAX_LIFETIME_MS) {
    return refuse(`${path} has a time in the future, so its end is not known`);
  }

  const expiryMs = readExpiry(content.value, content.mtimeMs);
  if (expiryMs === undefined) {
    return refuse(`${path} must be empty, or have one line such as "for 30m" or "until 2026-01-31T12:00Z"`);
  }

  const untilMs = Math.min(expiryMs, content.mtimeMs + MAX_LIFETIME_MS);
  if (untilMs <= nowMs) return IGNORED;

  return {
    kind: 'active',
    condition,
    text: `Fault SIMULATED by ${path} until ${formatIsoSeconds(untilMs)}.`,
  };
}

/** Whether a file or directory belongs to root or to `uid`, and nobody else may write to it. */
function isTrusted(stat: StatResult, kind: 'file' | 'directory', uid: number): boolean {
  return stat.kind === kind && (stat.uid === 0 || stat.uid === uid) && (stat.mode & 0o022) === 0;
}

/**
 * Returns when a simulated fault expires, in milliseconds since the epoch, or undefined if the file's content
 * leaves that unclear. The result can be Infinity.
 *
 * One line in the file can override the default lifetime, and any other line is then a note:
 * - `until 2026-01-31T12:00:00Z`
 * - `for 30m`, counted from the file's mtime
 */
function readExpiry(content: string, mtimeMs: number): number | undefined {
  const lines = content
    .split(/[\r\n]/)
    .map((line) => line.replace(/#.*/, '').trim())
    .filter((line) => line !== '');
  if (lines.length === 0) return mtimeMs + DEFAULT_LIFETIME_MS;

  const [expiry, ...others] = lines
    .map((line) => /^(for|until)\b(.*)/i.exec(line))
    .filter((found) => found !== null);
  if (expiry === undefined || others.length > 0) return undefined;

  const [, word = '', value = ''] = expiry;
  if (word.toLowerCase() === 'until') return parseTimestamp(value.trim());

  const durationMs = parseDuration(value);
  return durationMs === undefined ? undefined : mtimeMs + durationMs;
}
