// Tests what the demo shows while it waits.

import assert from 'node:assert/strict';
import { it, type TestContext } from 'node:test';
import { stripVTControlCharacters } from 'node:util';
import { readText } from '../../docs/project.ts';
import { DemoScreen, formatProgressBar } from './output.ts';
import { LAB_COMMANDS } from './steps.ts';

const SUBJECTS = { debian: "Debian's packages", boot: 'three hosts to boot' };

/** Returns a screen with a clock of its own, and what it has printed and drawn, without the times. */
function openScreen(t: TestContext, { isTerminal }: { readonly isTerminal: boolean }) {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const printed: string[] = [];
  const drawn: string[] = [];
  const withoutTime = (text: string) => stripVTControlCharacters(text).replace(/^ *[\d.]+ s {2}/, '');

  const terminal = { columns: 80, write: (text: string) => drawn.push(withoutTime(text)) > 0 };
  const screen = new DemoScreen(
    { print: (text) => void printed.push(withoutTime(text)) },
    isTerminal ? (terminal as NodeJS.WriteStream) : undefined,
  );
  return { wait: screen.planWaits(SUBJECTS), printed, drawn };
}

it('without a terminal, a long silence ends with a line that names only the pending waits', async (t) => {
  const { wait, printed } = openScreen(t, { isTerminal: false });
  await wait('debian', Promise.resolve());
  void wait('boot', new Promise(() => {}));

  t.mock.timers.tick(29_000);
  assert.deepEqual(printed, []);

  t.mock.timers.tick(1_000);
  assert.deepEqual(printed, ['waiting for three hosts to boot']);
});

it('a terminal shows a bar that grows with each wait, and gets no repeated lines', async (t) => {
  const { wait, printed, drawn } = openScreen(t, { isTerminal: true });
  await wait('debian', Promise.resolve());
  void wait('boot', new Promise(() => {}));
  t.mock.timers.tick(60_000);

  assert.deepEqual(printed, []);
  assert.deepEqual(
    [...new Set(drawn.filter((text) => text !== ''))],
    ["[..............] waiting for Debian's packages", '[#######.......] waiting for three hosts to boot'],
  );
});

it('the progress bar is shortened so that it does not wrap', () => {
  const progress = { pending: Object.values(SUBJECTS), ended: 0, planned: 2 };
  assert.equal(formatProgressBar(progress, 40), "[..............] waiting for Debian'...");
});

it("the demo recommends the tutorial's commands for a lab", () => {
  assert.ok(readText('docs/tutorials/try-the-lab.md').includes(`\n${LAB_COMMANDS.join('\n')}\n`));
});
