// The cases of a drill that build on each other.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { type Lab, NotYet } from '../lab.ts';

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
  const succeeds = async () => (await lab.exec(host, line, { check: false })).code === 0;
  await lab.waitFor(`"${line}" on ${host}`, succeeds, 180_000, 1_000);
}

/**
 * Runs `gnt-ha repair --accept-old-copy`. As its message advises, the command is repeated if it has met another
 * job, such as the watcher's attempt to start the guest. Any other failure is final.
 */
export async function acceptOldCopy(lab: Lab, host: string, instance: string): Promise<void> {
  const command = ['gnt-ha', 'repair', '--accept-old-copy', instance];
  const attempt = async () => {
    const result = await lab.exec(host, command, { check: false, timeoutMs: 400_000 });
    const hasMetAnotherJob = result.code === 1 && result.stdout.includes('did not submit that job');
    return hasMetAnotherJob ? new NotYet(result.stdout) : result;
  };

  const { code, stdout, stderr } = await lab.waitFor(`the consent for ${instance}`, attempt, 400_000, 3_000);
  assert.equal(code, 0, stdout + stderr);
}
