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

/** What a node needs in its ssconf to accept RPC calls from a new master. */
export interface MasterNameAndCertificates {
  readonly master: string;
  /** The lines of `ssconf_master_candidates_certs` on that master. */
  readonly certificates: readonly string[];
}

/**
 * Makes this node a regular node (not a master candidate) under the given master.
 *
 * config.data is moved aside, since a regular node has none (lib/backend.py, DemoteFromMC). The ssconf list
 * of candidates is written last, so that an interrupted demotion is noticed and can be repeated.
 *
 * @returns The new path of config.data, or undefined if this node had no such file.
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
 * Adds the SSH keys of the master candidates to root's authorized_keys on this node.
 *
 * Ganeti removes a node's key when it marks that node offline. If that node is now the master, it cannot log
 * in here to restore its key (observed with Ganeti 3.0.2).
 *
 * The keys come from `ganeti_pub_keys`. That file has no keys if the site manages SSH itself.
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
