// Asks the running Corosync how soon it notices a dead node, and over how many links it reaches the others.

import type { Result, UnknownResult } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { runTool } from '../env/tools.ts';

/** Corosync's default for `totem.token`, since 3.1.0. */
export const DEFAULT_TOKEN_MS = 3_000;

/**
 * The shortest token timeout that we allow. It was Corosync's default before 3.1.0, and busy hosts lost
 * tokens with it.
 */
export const MIN_TOKEN_MS = 1_000;

interface Peer {
  readonly id: string;
  /** For each link, whether it is connected. */
  readonly links: readonly boolean[];
}

interface DetectionTime {
  /** The time from a node's death to the new membership: the token timeout plus the consensus timeout. */
  readonly detectionMs: number;
}

interface DetectionWithPeers extends DetectionTime {
  /** The other members that this node reaches. */
  readonly peers: readonly Peer[];
}

/** How soon Corosync detects a dead node, and the state of its links, if Corosync answers. */
export type DetectionTimeAndLinksResult = Result<DetectionWithPeers, UnknownResult>;

const TIMEOUT_MS = 5_000;

/** Asks Corosync how long it takes to detect a dead node. */
export async function queryFailureDetectionTime(env: Env): Promise<Result<DetectionTime, UnknownResult>> {
  // `runtime.config.totem` has the values in use, which include `token_coefficient`: see cmap_keys(7).
  const output = await runTool(env, ['corosync-cmapctl', 'runtime.config.totem.'], TIMEOUT_MS);
  if (output.kind === 'failed') return { kind: 'unknown', message: output.message };

  const read = (name: string): number =>
    Number(new RegExp(`\\.${name} \\(u32\\) = (\\d+)$`, 'm').exec(output.value)?.[1]);
  const detectionMs = read('token') + read('consensus');
  if (Number.isNaN(detectionMs)) return { kind: 'unknown', message: 'corosync-cmapctl printed no timeouts' };

  return { kind: 'ok', value: { detectionMs } };
}

/** Asks Corosync for its detection time, and for the state of its links to the other members. */
export async function queryDetectionTimeAndLinks(env: Env): Promise<DetectionTimeAndLinksResult> {
  const [time, links] = await Promise.all([
    queryFailureDetectionTime(env),
    runTool(env, ['corosync-cfgtool', '-n'], TIMEOUT_MS),
  ]);
  if (time.kind === 'unknown') return time;
  if (links.kind === 'failed') return { kind: 'unknown', message: links.message };

  return { kind: 'ok', value: { ...time.value, peers: parsePeers(links.value) } };
}

/**
 * Returns the reachable peers in the output of `corosync-cfgtool -n`. Each has a line `nodeid: 2 reachable`,
 * followed by lines such as `LINK: 0 udp (A->B) enabled connected`.
 */
function parsePeers(text: string): readonly Peer[] {
  return text
    .split(/^nodeid: /m)
    .slice(1)
    .map((block) => ({
      id: String(Number.parseInt(block, 10)),
      links: (block.match(/LINK: .*/g) ?? []).map((line) => / connected\b/.test(line)),
    }))
    .filter(({ links }) => links.includes(true));
}
