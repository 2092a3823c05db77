// Changes which master this node names and accepts. Ganeti itself sends no such update to an offline node.

import type { Attempt, Result } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { GANETI_DATA_DIR } from '../../env/paths.ts';
import { ssconfPath } from '../ssconf.ts';

/** Ganeti's SS_FILE_PERMS. */
const SSCONF_MODE = 0o444;

function writeSsconf({ files }: Env, key: string, lines: readonly string[]): Attempt {
  return files.write(ssconfPath(key), `${lines.join('\n')}\n`, SSCONF_MODE);
}

/** Writes the name that noded gives in Ganeti's vote, and that each master daemon checks when it starts. */
export function writeMasterName(env: Env, master: string): Attempt {
  return writeSsconf(env, 'master_node', [master]);
}

export interface MasterCredentials {
  readonly master: string;
  /** The lines of `ssconf_master_candidates_certs` on that master. */
  readonly certificates: readonly string[];
}

/**
 * Turns this node into a regular node of the given master. Like Ganeti's demotion of a candidate (lib/backend.py,
 * DemoteFromMC), it leaves no configuration here. The list of candidates is written last, so that an interrupted call
 * is noticed and can be repeated.
 *
 * @returns The new path of the configuration, or undefined if this node had none.
 */
export function demoteSelf(
  env: Env,
  { master, certificates }: MasterCredentials,
): Result<string | undefined> {
  const path = `${GANETI_DATA_DIR}/config.data`;
  const hasConfiguration = env.files.stat(path).kind !== 'missing';
  const savedPath = hasConfiguration ? `${path}.forked-${Math.floor(env.clock.now() / 1_000)}` : undefined;

  if (savedPath !== undefined) {
    const saved = env.files.rename(path, savedPath);
    if (saved.kind === 'failed') {
      return saved;
    }
  }

  const trusted = writeSsconf(env, 'master_candidates_certs', certificates);
  if (trusted.kind === 'failed') {
    return trusted;
  }

  const listed = writeSsconf(env, 'master_candidates', [master]);
  return listed.kind === 'failed' ? listed : { kind: 'ok', value: savedPath };
}
