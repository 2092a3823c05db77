// What Corosync knows: members, quorum and the ring number.

import { failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { runTool } from '../env/tools.ts';
import { CIB_FILE } from './cib.ts';

/** Corosync's state directory (`system.state_dir`): the default on Debian, RHEL and SUSE. */
const COROSYNC_STATE_DIR = '/var/lib/corosync';

/**
 * Returns a text that changes with every change of Corosync's membership, or undefined if Corosync has stored
 * no ring.
 *
 * Compare the text only for equality. The call is cheap: it only reads the file `ringid_<nodeid>`, which
 * Corosync writes for each new ring (exec/main.c, corosync_ring_id_store).
 */
export function readCorosyncRingFingerprint(env: Env): string | undefined {
  const parts = ringFiles(env).map(({ name, base64, mtimeMs }) => `${name}:${base64}:${mtimeMs}`);
  return parts.length === 0 ? undefined : parts.join(' ');
}

/** Returns the time since Corosync's membership last changed, or infinity if that is unknown. */
export function readRingAgeMs(env: Env): number {
  return Math.min(...ringFiles(env).map(({ mtimeMs }) => Math.abs(env.clock.now() - mtimeMs)));
}

/** Whether Corosync's membership has changed within this time, in milliseconds. */
export function hasRingChangedWithin(env: Env, durationMs: number): boolean {
  return readRingAgeMs(env) < durationMs;
}

/**
 * Returns Corosync's ring sequence number, or undefined if its current ring file cannot be identified.
 *
 * Each new ring adds at least 4 (totemsrp.c: `ring_id.seq = token_ring_id_seq + 4`), so the difference of two
 * values limits how often the membership can have changed in between.
 */
export function readRingSequence(env: Env): number | undefined {
  const [file, next] = ringFiles(env).toSorted((first, second) => second.mtimeMs - first.mtimeMs);
  if (file === undefined) return undefined;

  // The current ring is in the newest `ringid_*` file; the others are left over from earlier node IDs. The
  // newest file cannot be identified if two have the same modification time, or if the clock was set back.
  const isNewestUnclear =
    next !== undefined && (next.mtimeMs === file.mtimeMs || file.mtimeMs > env.clock.now());
  if (isNewestUnclear) return undefined;

  const bytes = Buffer.from(file.base64, 'base64');
  // The file holds a uint64 in host byte order. All platforms that run Ganeti and Node.js are little-endian.
  return bytes.length === 8 ? Number(bytes.readBigUInt64LE(0)) : undefined;
}

/**
 * Returns a text that changes with every change of Pacemaker's configuration, or undefined if there is no CIB
 * on disk.
 */
export function readCibFingerprint(env: Env): string | undefined {
  const stat = env.files.stat(CIB_FILE);
  return stat.kind === 'file' ? `${stat.size}:${stat.mtimeMs}` : undefined;
}

interface RingFile {
  readonly name: string;
  readonly base64: string;
  readonly mtimeMs: number;
}

function ringFiles(env: Env): readonly RingFile[] {
  const names = env.files.list(COROSYNC_STATE_DIR).filter((name) => name.startsWith('ringid_'));

  const files: RingFile[] = [];
  for (const name of names) {
    const content = env.files.readBase64(`${COROSYNC_STATE_DIR}/${name}`);
    if (content.kind === 'ok') files.push({ name, base64: content.value, mtimeMs: content.mtimeMs });
  }
  return files;
}

/**
 * Returns the current members of Corosync's membership by Pacemaker name, from `crm_node --list`. A node with
 * running Corosync is a member even if its Pacemaker is stopped: the host is up.
 */
export async function queryCorosyncMembers(env: Env, timeoutMs: number): Promise<Result<readonly string[]>> {
  const listed = await runTool(env, ['crm_node', '--list'], timeoutMs);
  if (listed.kind === 'failed') return listed;

  const value = parseNodeList(listed.value) ?? [];
  // crm_node has answered, so at least this node is a member. A list without members is invalid.
  return value.length === 0 ? failure('crm_node --list printed no list of nodes') : { kind: 'ok', value };
}

/**
 * Returns the members in the output of `crm_node --list`, or undefined unless all lines have the form
 * `ID NAME [member|lost]`.
 */
export function parseNodeList(text: string): readonly string[] | undefined {
  const members: string[] = [];
  for (const line of text.split('\n').filter((candidate) => candidate.trim() !== '')) {
    const [id, name, state, ...rest] = line.trim().split(/\s+/);
    const isWellFormed = id !== undefined && name !== undefined && /^\d+$/.test(id) && rest.length === 0;
    // A Pacemaker Remote node has no state, and neither has a node that was never in this membership.
    const isKnownState = state === undefined || state === 'member' || state === 'lost';
    if (!isWellFormed || !isKnownState) return undefined;

    if (state === 'member') members.push(name);
  }

  return members;
}

/** The exit code (CRM_EX_QUORUM) with which `crm_node -q` of Pacemaker 2.1.5 reports "0". */
const EXIT_WITHOUT_QUORUM = 106;

export type QuorumAnswer = Result<boolean, { readonly kind: 'unavailable'; readonly message: string }>;

/**
 * Whether this partition has quorum, from `crm_node -q` (1 or 0). This asks the cluster layer itself, because
 * the CIB may be outdated. It also costs only a quarter of `crm_mon`.
 */
export async function queryQuorum(env: Env, timeoutMs: number): Promise<QuorumAnswer> {
  const outcome = await env.run({ program: 'crm_node', args: ['-q'], timeoutMs });
  if (outcome.kind !== 'exited') return { kind: 'unavailable', message: `crm_node -q: ${outcome.kind}` };

  const output = outcome.stdout.trim();
  const isAnswer = outcome.code === 0 && (output === '1' || output === '0');
  if (isAnswer || (outcome.code === EXIT_WITHOUT_QUORUM && output === '0')) {
    return { kind: 'ok', value: output === '1' };
  }
  return { kind: 'unavailable', message: `crm_node -q: exit ${outcome.code} ${outcome.stderr.trim()}` };
}
