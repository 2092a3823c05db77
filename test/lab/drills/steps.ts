// The cases of a drill that build on each other.

import { type TestContext, test } from 'node:test';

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
