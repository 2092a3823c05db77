// The cases of a drill that build on each other.

import { type TestContext, test } from 'node:test';
import type { Lab } from '../lab.ts';
import { NotYet } from '../wait.ts';

type Step = (title: string, run: (t: TestContext) => Promise<void>) => void;

/** Returns a function that is used like `test`. After a step has failed, all later ones are skipped. */
export function createSteps(): Step {
  let failed: string | undefined;
  return (title, run) => {
    test(title, async (t) => {
      if (failed !== undefined) return t.skip(`"${failed}" has failed`);

      failed = title;
      await run(t);
      failed = undefined;
    });
  };
}

/** Runs a shell command that may wait for a whole recovery, and returns its output. Throws if it fails. */
export async function runStep(lab: Lab, host: string, line: string): Promise<string> {
  return (await lab.exec(host, line, { timeoutMs: 400_000 })).stdout;
}

/** Repeats a shell command until it succeeds. Throws after three minutes. */
export async function waitUntilSucceeds(lab: Lab, host: string, line: string): Promise<void> {
  const succeeds = async (): Promise<true | NotYet> => {
    const { code, stdout, stderr } = await lab.exec(host, line, { check: false });
    return code === 0 || new NotYet(stdout + stderr);
  };
  await lab.waitFor(`"${line}" on ${host}`, succeeds, 180_000, 1_000);
}

export async function acceptOldCopy(lab: Lab, host: string, instance: string): Promise<void> {
  await runStep(lab, host, `gnt-ha repair --accept-old-copy ${instance}`);
}
