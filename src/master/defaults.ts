// The block that ganeti-ha adds to /etc/default/ganeti on each node that has been the master.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { DAEMON_UTIL_HOOK_PATH, NO_VOTING_SHELL_FRAGMENT_FILE } from '../env/paths.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';

/**
 * Ganeti's defaults file. `daemon-util` reads it for the watcher, the init script, failovers and upgrades.
 */
export const GANETI_DEFAULTS_FILE = '/etc/default/ganeti';

/**
 * The lines in /etc/default/ganeti that make daemon-util source two files: `NO_VOTING_SHELL_FRAGMENT_FILE` lets luxid and
 * wconfd skip the master vote, and `DAEMON_UTIL_HOOK_PATH` adapts `stop-master` and the start of the daemons.
 *
 * The block must not contain `=`, because systemd parses the same file for assignments. It must end with
 * status 0, because daemon-util runs under `set -e`.
 */
export const GANETI_DEFAULTS_BLOCK = `# BEGIN ganeti-ha
if [ -r ${NO_VOTING_SHELL_FRAGMENT_FILE} ]; then . ${NO_VOTING_SHELL_FRAGMENT_FILE}; fi
if [ -r ${DAEMON_UTIL_HOOK_PATH} ]; then . ${DAEMON_UTIL_HOOK_PATH}; fi
# END ganeti-ha
`;

/**
 * Appends `GANETI_DEFAULTS_BLOCK` to /etc/default/ganeti unless it is already there. The block stays until
 * the ganeti-ha package is removed.
 */
export function addGanetiDefaultsBlock(env: Env): Attempt {
  const found = env.files.read(GANETI_DEFAULTS_FILE);
  if (found.kind === 'unreadable') {
    return failure(found.message);
  }

  const before = found.value ?? '';
  if (before.includes(GANETI_DEFAULTS_BLOCK)) {
    return DONE;
  }

  // Refuse a symlink or another user's file, which probably belongs to a configuration tool.
  const stat = env.files.lstat(GANETI_DEFAULTS_FILE);
  if (stat.kind === 'missing') return env.files.write(GANETI_DEFAULTS_FILE, GANETI_DEFAULTS_BLOCK, 0o644);
  if (stat.kind !== 'file' || stat.uid !== env.host.uid) {
    return failure(`${GANETI_DEFAULTS_FILE} is not a regular file owned by root`);
  }

  // On a full disk, a part of the block could be written, and daemon-util would then fail.
  const writable = env.files.checkWritable('/etc/default');
  if (writable.kind === 'failed') return writable;

  // Appending leaves the bytes of the other lines alone, whatever their encoding.
  const newline = before === '' || before.endsWith('\n') ? '' : '\n';
  return env.files.append(GANETI_DEFAULTS_FILE, newline + GANETI_DEFAULTS_BLOCK);
}

/** Restores our block in /etc/default/ganeti, as after a Ganeti upgrade. Returns a problem if that fails. */
export function ensureGanetiDefaultsBlock(env: Env): readonly Problem[] {
  const added = addGanetiDefaultsBlock(env);
  if (added.kind === 'done') {
    return [];
  }

  const text = `${GANETI_DEFAULTS_FILE} lacks the lines of ganeti-ha (${added.message}), so running jobs would outlive a master failover.`;
  return [{ code: Reason.daemonSettingsUnwritable, text }];
}
