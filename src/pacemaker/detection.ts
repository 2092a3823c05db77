// Asks the running Corosync how soon it notices a dead node, and over how many links it reaches the others.

import type { Unknown } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { runTool } from '../env/tools.ts';

/** Corosync's default for `totem.token`, since 3.1.0. */
export const DEFAULT_TOKEN_MS = 3_000;

/** Corosync's default before 3.1.0. Busy hosts lost tokens with it, so nothing shorter is offered. */
export const MIN_TOKEN_MS = 1_000;

interface Peer {
  readonly id: string;
  /** For each link, whether it is connected. */
  readonly links: readonly boolean[];
}

export type DetectionAnswer =
  | {
      readonly kind: 'known';
      /** From the death of a node until the new membership: token timeout plus consensus timeout. */
      readonly detectionMs: number;
      /** The other members that this node reaches. */
      readonly peers: readonly Peer[];
    }
  | Unknown;

const TIMEOUT_MS = 5_000;

/** The values of `runtime.config.totem` are those in use, with `token_coefficient`: cmap_keys(7). */
export async function queryDetectionTime(env: Env) {
  const asked = await runTool(env, ['corosync-cmapctl', 'runtime.config.totem.'], TIMEOUT_MS);
  if (asked.kind === 'failed') return { kind: 'unknown', message: asked.message } as const;
  const read = (name: string): number =>
    Number(new RegExp(`\\.${name} \\(u32\\) = (\\d+)$`, 'm').exec(asked.value)?.[1]);
  const detectionMs = read('token') + read('consensus');
  return Number.isNaN(detectionMs)
    ? ({ kind: 'unknown', message: 'corosync-cmapctl printed no timeouts' } as const)
    : ({ kind: 'known', detectionMs } as const);
}

export async function queryDetection(env: Env): Promise<DetectionAnswer> {
  const [time, links] = await Promise.all([
    queryDetectionTime(env),
    runTool(env, ['corosync-cfgtool', '-n'], TIMEOUT_MS),
  ]);
  if (time.kind === 'unknown') return time;
  if (links.kind === 'failed') return { kind: 'unknown', message: links.message };
  return { ...time, peers: parsePeers(links.value) };
}

/** Each peer has a line `nodeid: 2 reachable`, and then lines such as `LINK: 0 udp (A->B) enabled connected`. */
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
