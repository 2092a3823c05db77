// From a plain Ganeti cluster to a power cut of its master. Mail, webhook, page, status and report must say the same.
// The pictures of the page go to build/pictures.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import * as v from 'valibot';
import { NOTIFICATION_SCRIPTS_DIR } from '../../../src/env/paths.ts';
import { renderStatusPage } from '../../../src/monitoring/page.ts';
import { REPORT_SHAPE } from '../../src/cli/json-shapes.ts';
import { largeView } from '../../src/monitoring/views.ts';
import { BROWSER_PACKAGES, openBrowser } from '../browser.ts';
import { removePacemakerCluster, runSetup } from '../configure.ts';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { clusterName } from '../network.ts';
import { projectDir } from '../paths.ts';
import { RECEIVER_PACKAGES, type ReceivedNotification, receiversOn } from '../receivers.ts';
import { bootAndReadmit } from './drill-lab.ts';
import { waitForStatus, waitUntilSettled, withGuests } from './guest-drills.ts';
import { openOwnLab } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';
import { runHaCheck } from './setup-assertions.ts';
import { createSteps } from './steps.ts';

/** It has the mailbox, the webhook and the browser. It never fails. */
const OUTSIDE = 'h3';

let lab: Lab;
let receivers: ReturnType<typeof receiversOn>;
let browser: Browser | undefined;

before(async () => {
  lab = await openOwnLab(3, { realGuests: true, packages: [...RECEIVER_PACKAGES, ...BROWSER_PACKAGES] });
  receivers = receiversOn(lab, OUTSIDE);
  await removePacemakerCluster(lab);
  for (const host of lab.hosts) await receivers.startOn(host);
  await receivers.startWebhook();
});

after(() => browser?.close());
closeAfterTests(() => lab);

/** Each step counts the messages of those before it. So after a failure the others are skipped. */
const step = createSteps();

async function gntHa(host: string, ...words: readonly string[]): Promise<string> {
  const { stdout, stderr } = await lab.exec(host, ['gnt-ha', ...words], { check: false, timeoutMs: 120_000 });
  return stdout + stderr;
}

/** Waits until the mailbox and the webhook have these many messages. They must be the same. Returns the last. */
async function waitForMessages(count: number): Promise<ReceivedNotification> {
  const ask = async (): Promise<readonly ReceivedNotification[] | NotYet> => {
    const mails = await receivers.listMails();
    const posts = await receivers.listPosts();
    return Math.min(mails.length, posts.length) >= count
      ? mails
      : new NotYet(JSON.stringify({ mails, posts }));
  };
  const mails = await lab.waitFor(`${count} messages`, ask, 240_000, 2_000);
  assert.deepEqual(await receivers.listPosts(), mails);
  assert.equal(mails.length, count, JSON.stringify(mails));
  return mails.at(-1) ?? assert.fail('no mail');
}

/** Takes a picture for a desk and a dark one for a phone. Nothing may stick out of either. */
async function takePictures(page: Page, name: string): Promise<void> {
  const screens = [
    { suffix: '-phone', width: 375, colorScheme: 'dark' },
    { suffix: '', width: 1100, colorScheme: 'light' },
  ] as const;
  const backgrounds = new Set<unknown>();
  for (const { suffix, width, colorScheme } of screens) {
    await page.setViewportSize({ width, height: 500 });
    await page.emulateMedia({ colorScheme });
    await page.screenshot({
      path: join(projectDir, 'build', 'pictures', `${name}${suffix}.png`),
      fullPage: true,
    });
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), width, name + suffix);
    backgrounds.add(await page.evaluate('getComputedStyle(document.body).backgroundColor'));
  }
  assert.equal(backgrounds.size, screens.length);
}

step('before setup each command says once what to do, and setup ends with the check', async (t) => {
  for (const command of ['status', 'check', 'report']) {
    assert.match(await gntHa('h1', command), /^[^\n]*gnt-ha setup --mode observe\n$/, command);
  }
  const output = await runSetup(lab, ...receivers.options);
  for (const line of output.split('\n')) t.diagnostic(line);
  const plan = output.slice(0, output.indexOf('[1/')).replace(/^Once armed, .*\n(?: {2}.*\n){1,7}/m, '');
  assert.ok(plan.trim().split('\n').length <= 12);
  assert.doesNotMatch(output, /SECRET|</);
  assert.match(output, /\[(\d+)\/\1\] .*Running gnt-ha check.*\nDone/s);
  assert.equal((await runHaCheck(lab)).results.find(({ id }) => id === 'notifications')?.status, 'ok');
  const { stdout: sockets } = await lab.exec('h2', 'ss -Hlunp | grep corosync');
  // The README's second port is that of a second link.
  const [, port = ''] = /UDP ports (\d+) and/.exec(readFileSync(join(projectDir, 'README.md'), 'utf8')) ?? [];
  assert.deepEqual(sockets.match(/(?<=:)\d+(?= )/g), [port]);
  assert.match(
    (await lab.exec('h2', ['gnt-ha', 'check', '--notify'])).stdout,
    /^the mail server for \S+: accepted/m,
  );
  assert.match((await waitForMessages(1)).text, /test from h2/);
});

async function assertAllSayTheSame(page: Page, mail: ReceivedNotification, killedMs: number): Promise<void> {
  const master = await masterOf(lab);
  const other = master === 'h2' ? 'h3' : 'h2';
  const report = v.parse(REPORT_SHAPE, JSON.parse(await gntHa(master, 'report', '-o', 'json')));
  assert.match(report.result, /^2 instances ran again after/);
  assert.match(
    report.notes.join(),
    /^Pacemaker's reason to fence h1\S*: "peer is no longer part of the cluster"/,
  );
  await page.getByText('peer is no longer part of the cluster').waitFor();
  assert.deepEqual(
    report.steps.map(({ step }) => step),
    ['died', 'noticed', 'fenced', 'master', 'offline'],
  );
  assert.ok(
    Math.abs(report.atMs - killedMs) < 3_000,
    `it died ${report.atMs - killedMs} ms after the power cut`,
  );
  for (const host of [master, other]) {
    assert.equal((await gntHa(host, 'report')).trim(), mail.text, host);
    const status = await gntHa(host, 'status');
    assert.match(status, /^WARNING: /);
    for (const text of [report.result, ...(report.left ?? [])]) {
      assert.ok(toBareText(status).includes(toBareText(text)), `${text} in ${status}`);
    }
  }
  await page.getByRole('heading', { name: 'The cluster has 2 problems' }).waitFor();
  await page.getByText(report.result).waitFor();
  await page.getByText('Instances: 3 running; 3 not protected').waitFor();
  const parts = [...report.steps, ...(report.instances ?? [])];
  assert.deepEqual(
    await page.locator('.timeline time').allTextContents(),
    parts.map(({ seconds }) => `${seconds?.toFixed(1)} s`),
  );
  const remedies = await page.locator('.problems p').allTextContents();
  assert.equal(remedies.length, report.left?.length);
  for (const remedy of remedies) assert.ok(toBareText(mail.text).includes(toBareText(remedy)), remedy);
  await page.getByRole('link', { name: 'Explain GNH376' }).click();
  await page.getByRole('heading', { name: /^GNH376/ }).waitFor();
  await page.goBack();
}

step(
  'after a power cut of the master all say the same, although a script hangs and the webhook is down',
  async (t) => {
    const hangs = `printf '#!/bin/sh\\nsleep 999\\n' >${NOTIFICATION_SCRIPTS_DIR}/hangs; chmod 755 ${NOTIFICATION_SCRIPTS_DIR}/hangs`;
    for (const host of lab.hosts) await lab.exec(host, hangs);
    await withGuests(lab, t, { shop: 'master', mail: 'master', wiki: 'second' }, async ({ client }) => {
      await waitForStatus(lab, /^instances +3 running; 3 protected$/m);
      browser = await openBrowser(lab, OUTSIDE);
      const page = await browser.newPage();
      page.setDefaultTimeout(90_000);
      await page.goto(`http://${clusterName}:1816/ui`);
      await page.getByText('Instances: 3 running; 3 protected').waitFor();
      assert.equal(await page.locator('h1').textContent(), 'The cluster has no problems');
      await takePictures(page, 'before');
      await receivers.stopWebhook();
      const killedMs = Date.now();
      await lab.kill('h1');
      await page.getByText(/This page is \d+ s old/).waitFor();
      await takePictures(page, 'old');
      await waitUntilSettled(lab, client, ['shop', 'mail']);
      await receivers.startWebhook();
      const mail = await waitForMessages(3);
      for (const line of mail.text.split('\n')) t.diagnostic(line);
      await assertAllSayTheSame(page, mail, killedMs);
      assert.ok(await page.locator('#old').isHidden());
      await takePictures(page, 'after');
      await page.close();
    });
  },
);

step(
  'with 100 nodes and 2,000 instances the page shows the dead node first, and folds the rest',
  async () => {
    const page = (await browser?.newPage()) ?? assert.fail('no browser');
    await page.setContent(renderStatusPage(largeView(), Date.now()));
    await takePictures(page, 'large');
    assert.equal(await page.locator('article h3').first().textContent(), 'node77 fenced, offline');
    assert.deepEqual(
      [await page.locator('article li').count(), await page.locator('article li:visible').count()],
      [2_000, 8],
    );
    await page.getByRole('searchbox').fill('web1999.example.org');
    assert.deepEqual(await page.locator('article li:visible b').allTextContents(), ['web1999']);
    await browser?.close();
  },
);

step('the return of the node makes the third and last message', async () => {
  for (const host of ['h2', 'h3']) await lab.exec(host, ['rm', `${NOTIFICATION_SCRIPTS_DIR}/hangs`]);
  await bootAndReadmit(lab, 'h1');
  assert.match((await waitForMessages(4)).subject, new RegExp(`^\\[OK\\] ${clusterName}: resolved: \\w`));
});

step('a BMC that dies while all is well makes a message', async () => {
  await lab.setBmcState({ dead: [OUTSIDE] });
  const { subject, text } = await waitForMessages(5);
  // The daemon's own check of the device may be sooner than Pacemaker, which tries it on each node.
  assert.match(subject, /^\[WARNING\] \S+: (a fence device is stopped|the next failure may not be handled)$/);
  assert.match(text, new RegExp(`GNH3(79|82) .*fence-${OUTSIDE}`));
  const status = await gntHa('h1', 'status');
  assert.match(status, new RegExp(`GNH3(79|82) .*fence-${OUTSIDE}`));
  assert.match(status, /^WARNING: /);
});

step('the last node says that it has no quorum', async () => {
  await Promise.all(['h1', 'h2'].map((host) => lab.kill(host)));
  const { subject, text } = await waitForMessages(6);
  assert.equal(subject, `[CRITICAL] ${clusterName}: no quorum`);
  assert.match(text, /^Health at .* UTC, seen from h3: critical/);
});

/** Removes the white space and the separators in which the outputs of one remedy differ. */
function toBareText(text: string): string {
  return text.replaceAll(/[\s.#]/g, '');
}
