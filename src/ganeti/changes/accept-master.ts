// Updates this node's ssconf and SSH keys for a new master, because Ganeti does not update offline nodes.

import { type Attempt, DONE, type Result } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { GANETI_DATA_DIR } from '../../env/paths.ts';
import { readFileOrEmpty } from '../../env/process.ts';
import { ssconfPath } from '../ssconf.ts';

/** The mode of an ssconf file (Ganeti's SS_FILE_PERMS). */
const SSCONF_MODE = 0o444;

function writeSsconf({ files }: Env, key: string, lines: readonly string[]): Attempt {
  return files.write(ssconfPath(key), `${lines.join('\n')}\n`, SSCONF_MODE);
}

/**
 * Writes the master's name into this node's ssconf. noded reports that name in Ganeti's master vote, and each
 * master daemon checks it when it starts.
 */
export function writeMasterName(env: Env, master: string): Attempt {
  return writeSsconf(env, 'master_node', [master]);
}

/** What a node needs to know in order to accept a master. */
export interface MasterNameAndCertificates {
  readonly master: string;
  /** The lines of `ssconf_master_candidates_certs` on that master. */
  readonly certificates: readonly string[];
}

/**
 * Turns this node into a regular node of the given master. Like Ganeti's demotion of a candidate
 * (lib/backend.py, DemoteFromMC), it leaves no configuration here. The list of candidates is written last, so
 * that an interrupted call is noticed and can be repeated.
 *
 * @returns The new path of the configuration, or undefined if this node had none.
 */
export function demoteSelfToRegularNode(
  env: Env,
  { master, certificates }: MasterNameAndCertificates,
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

  const authorized = authorizeCandidates(env, certificates);
  if (authorized.kind === 'failed') {
    return authorized;
  }

  const listed = writeSsconf(env, 'master_candidates', [master]);
  return listed.kind === 'failed' ? listed : { kind: 'ok', value: savedPath };
}

const AUTHORIZED_KEYS = '/root/.ssh/authorized_keys';

/**
 * Adds the SSH keys of the master candidates to root's authorized_keys on this node. Ganeti removes the key
 * of a node that it marks offline, and a master whose key was removed here cannot log in to restore it
 * (observed with Ganeti 3.0.2). The keys are taken from the `UUID KEY` lines of `ganeti_pub_keys`, which has
 * none if the site manages SSH keys itself.
 */
function authorizeCandidates(env: Env, certificates: readonly string[]): Attempt {
  const candidates = certificates.map((line) => line.split('=')[0]);
  const authorized = readFileOrEmpty(env, AUTHORIZED_KEYS);

  const missing: string[] = [];
  for (const line of readFileOrEmpty(env, `${GANETI_DATA_DIR}/ganeti_pub_keys`).split('\n')) {
    const [uuid, type, key = '', ...comment] = line.trim().split(' ');
    if (candidates.includes(uuid) && !authorized.includes(key)) {
      missing.push([type, key, ...comment].join(' '));
    }
  }

  if (missing.length === 0) return DONE;

  const separator = authorized === '' || authorized.endsWith('\n') ? '' : '\n';
  return env.files.append(AUTHORIZED_KEYS, `${separator}${missing.join('\n')}\n`);
}
