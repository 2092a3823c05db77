// Asks the running Corosync how soon it notices a dead node, and over how many links it reaches the others.

import type { Env } from '../env/env.ts';
import { describeOutcome } from './tools.ts';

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
  | { readonly kind: 'unknown'; readonly message: string };

const TIMEOUT_MS = 5_000;

/** The values of `runtime.config.totem` are those in use, with `token_coefficient`: cmap_keys(7). */
export async function queryDetectionTime(env: Env) {
  const args = ['runtime.config.totem.'];
  const timeouts = await env.run({ program: 'corosync-cmapctl', args, timeoutMs: TIMEOUT_MS });
  const read = (name: string): number =>
    timeouts.kind === 'exited'
      ? Number(new RegExp(`\\.${name} \\(u32\\) = (\\d+)$`, 'm').exec(timeouts.stdout)?.[1])
      : Number.NaN;
  const detectionMs = read('token') + read('consensus');
  return Number.isNaN(detectionMs)
    ? ({ kind: 'unknown', message: `corosync-cmapctl: ${describeOutcome(timeouts)}` } as const)
    : ({ kind: 'known', detectionMs } as const);
}

export async function queryDetection(env: Env): Promise<DetectionAnswer> {
  const [time, links] = await Promise.all([
    queryDetectionTime(env),
    env.run({ program: 'corosync-cfgtool', args: ['-n'], timeoutMs: TIMEOUT_MS }),
  ]);
  if (time.kind === 'unknown') return time;
  if (links.kind !== 'exited' || links.code !== 0)
    return { kind: 'unknown', message: `corosync-cfgtool: ${describeOutcome(links)}` };
  return { ...time, peers: parsePeers(links.stdout) };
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
