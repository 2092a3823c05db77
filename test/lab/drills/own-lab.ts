// For drills that open a lab by themselves: saves the evidence of each failure, and closes the lab.

import { after, afterEach, type TestContext, test } from 'node:test';
import { closeLab, type Lab } from '../lab.ts';

/**
 * Saves the lab's evidence unless the test passed. Node.js documents `passed`, but its types lack the field.
 */
async function saveEvidence(lab: Lab, t: TestContext & { readonly passed?: boolean }): Promise<void> {
  if (t.passed !== true) t.diagnostic(`evidence in ${await lab.collectEvidence(t.name)}`);
}

/** Defines a test that has a lab to itself. */
export function testInLab(
  title: string,
  open: () => Promise<Lab>,
  steps: (lab: Lab, t: TestContext) => Promise<void>,
): void {
  test(title, async (t) => {
    const lab = await open();
    t.afterEach((subtest) => saveEvidence(lab, subtest));
    t.after(() => saveEvidence(lab, t).finally(() => closeLab(lab)));
    await steps(lab, t);
  });
}

/**
 * Registers hooks that save evidence after each failure and finally close the lab that a `before` hook
 * opened.
 */
export function closeAfterTests(getLab: () => Lab): void {
  afterEach((t) => saveEvidence(getLab(), t as TestContext));
  after(() => closeLab(getLab()));
}
