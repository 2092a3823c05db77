// How the master learns what the agents of the other nodes have found.

import { isDeepStrictEqual } from 'node:util';
import * as v from 'valibot';
import { mapLimited } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { inBrackets } from '../env/format.ts';
import { RESTORE_HOOKS, runHookOn } from '../ganeti/hooks.ts';
import { parseJson } from '../ganeti/json.ts';
import { readSsconf, readSsconfLines } from '../ganeti/ssconf.ts';
import { ringIdentity } from '../pacemaker/membership.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { isReasonCode } from '../problems/reasons.ts';
import { advise, formatRemedy } from '../problems/remedy.ts';
import { NODE_MONITOR, publishProblems, withdrawProblems } from '../state/problems.ts';
import type { LastRun, Task } from '../state/task.ts';
import { addOrigin } from './rules/published.ts';

/** The name of the hook, below `/etc/ganeti/hooks`. */
export const PROBLEMS_HOOK = 'maintd-problems';

/** As often as a monitor runs. A node that has not answered yet is asked sooner: until then the health is unknown. */
const ASK_MS = { normal: 20_000, silent: 4_000 } as const;

const TIMEOUT_MS = 8_000;

/** One lost answer is no problem, and neither is an agent that Pacemaker restarts. */
const SILENCE_MS = 30_000;

const VALID_MS = 90_000;

const AT_ONCE = 32;

/** A failure or a boot makes one or two rings. A link that works in one direction only made 31 in this time on the lab. */
const UNSTABLE = { rings: 12, withinMs: 120_000 } as const;

const UNSTABLE_RING: Problem = {
  code: Reason.nextFailureNotHandled,
  topic: 'ring',
  isPublic: true,
  text: 'Corosync forms a new membership every few seconds, so a failure may not be handled.',
  remedy: advise('Look for a network link that loses packets, or works in one direction only.'),
};

const MAX = { problems: 20, characters: 600, steps: 4 } as const;

const TEXT = v.pipe(
  v.string(),
  v.transform((text) => text.slice(0, MAX.characters).replaceAll(/\p{C}/gu, '?')),
);

const STEP = v.object({ text: TEXT, command: v.optional(TEXT), host: v.optional(TEXT) });

/** A remedy that is too long is replaced by the default of its code, because a truncated command is unsafe. */
const REMEDY = v.pipe(
  v.array(STEP),
  v.transform((remedy) => {
    const isShort = remedy.length <= MAX.steps && formatRemedy(remedy).length < MAX.characters;
    return isShort ? remedy : undefined;
  }),
);

/** Another node decides neither what may be shown without a login, nor how much. */
const PROBLEM = v.object({
  code: v.string(),
  text: TEXT,
  remedy: v.optional(REMEDY),
  cause: v.optional(TEXT),
  node: v.optional(TEXT),
  job: v.optional(v.number()),
  topic: v.optional(TEXT),
  sinceMs: v.optional(v.number()),
});

const ANSWER = v.tupleWithRest(
  [v.number()],
  v.object({ source: v.string(), untilMs: v.number(), problems: v.array(PROBLEM) }),
);

/** Asks each node that is online in Ganeti, beside the passes, and publishes its answer on this master. */
export class ProblemTask implements Task {
  readonly name = 'node-problems';
  readonly #env: Env;
  #dueMs = 0;
  #lookMs = 0;
  /** Since when each node has not said what its monitor finds. Monotonic clock. */
  readonly #silentMs = new Map<string, number>();
  #marks: unknown;
  #ring: string | undefined;
  /** When the recent rings were noticed. Monotonic clock. */
  #ringsMs: number[] = [];

  constructor(env: Env) {
    this.#env = env;
  }

  isDue({ isRunning }: LastRun): boolean {
    const { clock, files } = this.#env;
    const isUnstable = this.#watchRing();
    if (isRunning || clock.monotonic() < this.#lookMs) return false;
    this.#lookMs = clock.monotonic() + ASK_MS.silent;
    const marks = [readSsconfLines(files, 'online_nodes'), isUnstable || this.#ring];
    if (!isDeepStrictEqual(marks, this.#marks)) this.#startAgain();
    this.#marks = marks;
    return clock.monotonic() >= this.#dueMs;
  }

  /**
   * Reports a ring that keeps changing, and returns whether it does. Pacemaker may show all nodes as online meanwhile.
   * Scenario: `a-ring-that-keeps-changing-is-reported-and-is-no-recovery`.
   */
  #watchRing(): boolean {
    const env = this.#env;
    const nowMs = env.clock.monotonic();
    const ring = ringIdentity(env);
    const isNew = ring !== this.#ring;
    this.#ring = ring;
    this.#ringsMs = this.#ringsMs.filter((ms) => nowMs - ms < UNSTABLE.withinMs);
    if (isNew) this.#ringsMs.push(nowMs);
    const isUnstable = this.#ringsMs.length >= UNSTABLE.rings;
    if (isNew && isUnstable) publishProblems(env, 'own-ring', [UNSTABLE_RING], SILENCE_MS);
    return isUnstable;
  }

  /** A node has come or gone. Its silence while it was away says nothing about it now. */
  #startAgain(): void {
    this.#dueMs = 0;
    for (const node of this.#silentMs.keys()) withdrawProblems(this.#env, `node-${node}`);
    this.#silentMs.clear();
  }

  async run(): Promise<boolean> {
    const env = this.#env;
    this.#dueMs = env.clock.monotonic() + ASK_MS.normal;
    const { ssconf } = readSsconf(env.files);
    if (ssconf === undefined) return false;
    const { primaryIps, offlineNodes, masterNode } = ssconf;
    const online = [...primaryIps].filter(([node]) => !offlineNodes.includes(node));
    await mapLimited(online, AT_ONCE, async ([node, address]) => {
      const { found, silence } = await askNode(env, node, address);
      const nowMs = env.clock.monotonic();
      const sinceMs = this.#silentMs.get(node) ?? nowMs;
      if (silence === undefined) {
        this.#silentMs.delete(node);
      } else {
        this.#silentMs.set(node, sinceMs);
      }
      // The health on the master reads the files of its own agents itself.
      const ofOthers = node === masterNode ? [] : found;
      if (silence === undefined || nowMs - sinceMs >= SILENCE_MS) {
        publishProblems(env, `node-${node}`, ofOthers.concat(silence ?? []), VALID_MS);
      } else {
        this.#dueMs = Math.min(this.#dueMs, nowMs + ASK_MS.silent);
      }
    });
    return true;
  }
}

/** `silence`: why it is not known what the monitor of this node finds. */
async function askNode(
  env: Env,
  node: string,
  address: string,
): Promise<{ readonly found: readonly Problem[]; readonly silence?: Problem }> {
  const ran = await runHookOn({ env, address, timeoutMs: TIMEOUT_MS }, PROBLEMS_HOOK);
  if (ran.kind === 'failed') {
    const remedy = ran.isBlockedHere
      ? advise(`Check the network to ${node}, and whether its ganeti-noded hangs.`)
      : advise('Run there', '/usr/lib/ganeti/daemon-util start ganeti-noded');
    const text = `ganeti-noded on ${node} does not answer the master ${inBrackets(ran.message)}, so that node cannot take instances.`;
    return { found: [], silence: { code: Reason.nodedSilent, node, text, remedy, cause: ran.message } };
  }
  const read = v.safeParse(ANSWER, parseJson(ran.value));
  if (!read.success) {
    const text = `The hook ${PROBLEMS_HOOK} gives no answer on ${node}, so the problems of that node are not known.`;
    return {
      found: [],
      silence: {
        code: Reason.monitorNotRunning,
        node,
        text,
        remedy: RESTORE_HOOKS,
        cause: 'hook',
        isPublic: true,
      },
    };
  }
  const [uptimeSeconds, ...all] = read.output;
  const valid = all.filter(({ untilMs }) => 1_000 * uptimeSeconds <= untilMs);
  const found = valid
    .flatMap(({ problems }) => problems)
    // A node with a newer version may know more codes.
    .flatMap(({ code, ...problem }) => (isReasonCode(code) ? [{ ...problem, code }] : []))
    .slice(0, MAX.problems)
    .map((problem) => addOrigin(problem, node));
  if (valid.some(({ source }) => source === NODE_MONITOR)) return { found };
  const text = `The monitor of ganeti-node has not run lately on ${node}, so the problems of that node are not known.`;
  return { found, silence: { code: Reason.monitorNotRunning, node, text, cause: 'monitor', isPublic: true } };
}
