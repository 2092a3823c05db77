// Runs a command of gnt-ha in a simulated cluster, with a person who answers its questions.

import assert from 'node:assert/strict';
import { runCommandLine } from '../../../src/cli/main.ts';
import { parseHostArgument, type SimCluster } from '../../simulator/scenario/cluster.ts';

export interface Call {
  readonly dieAtStep?: number;
  /** Answers the question. Without it there is none. */
  readonly confirm?: () => boolean;
  /** Default: no time passes before the answer. */
  readonly answerMs?: number;
}

/** Runs the command on h2. The code is undefined if it was killed. */
export async function runOnH2(
  { world }: SimCluster,
  words: readonly string[],
  { confirm, answerMs = 0, ...limit }: Call,
) {
  const result: { code?: number; text: string } = { text: '' };
  const collect = (_: string, text: string): void => {
    result.text += text;
  };
  const running = world.start(parseHostArgument(world, 'h2'), {
    vars: {},
    timeoutMs: 600_000,
    ...limit,
    run: async (env) => {
      const answer = async (): Promise<boolean> => {
        const isYes = confirm?.() ?? assert.fail('it has asked');
        await env.clock.sleep(answerMs);
        return isYes;
      };
      const interrupted = () => new Promise<void>(() => {});
      const person = { version: '', terminal: () => undefined, confirm: answer, interrupted };
      const { code } = await runCommandLine(env, words, collect, person);
      // The command catches every error, also the one by which the simulator kills it.
      if (running.isRunning) result.code = code;
    },
  });
  while (running.isRunning) await world.runUntil(world.clock.now() + 1_000);
  return result;
}
