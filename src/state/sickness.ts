// Finds out whether this host is too sick to be the master: it cannot write its files, or cannot run its daemon.

import type { Env } from '../env/env.ts';
import { GANETI_DATA_DIR, OWN_STATE_DIR, REPAIR_STATE } from '../env/paths.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { advise } from '../problems/remedy.ts';
import { findRepeatedRestarts } from './progress.ts';
import { readRunState } from './run-state.ts';

/** `/var/lib` comes first, because a node that cannot write there also spoils Ganeti's vote. */
export const SICK_PARTS = ['/var/lib', '/run', '/var/log', 'ganeti-maintd'] as const;

export type SickPart = (typeof SICK_PARTS)[number];

export interface Sickness {
  readonly part: SickPart;
  readonly problem: Problem;
}

/** Each of these folders may be a file system of its own. */
const FOLDERS: readonly (readonly [SickPart, string])[] = [
  ['/var/lib', GANETI_DATA_DIR],
  ['/var/lib', OWN_STATE_DIR],
  ['/run', '/run'],
  ['/var/log', '/var/log/ganeti'],
];

/**
 * Returns the first folder that is full or read-only. Ganeti's daemons still answer then, but its jobs fail. Without
 * this check, the problem would first show when a dead node must be marked offline.
 */
export function checkDisks({ files }: Env): Sickness | undefined {
  for (const [part, folder] of FOLDERS) {
    const checked = files.checkWritable(folder);
    if (checked.kind === 'done') continue;
    const text = `No file can be written below ${part} (${checked.message}); this node cannot work as master.`;
    return {
      part,
      problem: {
        code: Reason.diskUnwritable,
        text,
        remedy: advise('Free some space, or remount it read-write. Check', `df -h ${folder}`),
      },
    };
  }
  return undefined;
}

/** A daemon that works writes its state three times as often. */
const NO_PASS_MS = 60_000;

/**
 * Starts no process, because each monitor calls it. A daemon that is restarted often, but ends passes in between, still
 * repairs instances. Scenario: `a-maintenance-daemon-that-is-killed-fifty-times-repairs-each-instance-once`.
 */
export function findSickness(env: Env): Sickness | undefined {
  const disk = checkDisks(env);
  if (disk !== undefined || readRunState(env) !== 'started' || !findRepeatedRestarts(env)) return disk;
  const state = env.files.stat(REPAIR_STATE);
  if (state.kind === 'file' && Math.abs(env.clock.now() - state.mtimeMs) < NO_PASS_MS) return undefined;
  const text = `ganeti-maintd keeps restarting without finishing a pass; no instance is repaired.`;
  return { part: 'ganeti-maintd', problem: { code: Reason.maintdStuck, text } };
}
