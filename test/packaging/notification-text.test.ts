// A user's text on its way through the mail script and the webhook script.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { buildNotificationFromDraft } from '../../src/notify/rules.ts';
import { formatExitReason } from '../../src/ocf/result.ts';

const TEXT = 'Zürich 東京 🙂';

/** Runs a script with a stand-in for its sender, and returns what the sender has read. */
function send(t: TestContext, script: string, sender: string, subject: string, text: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'ganeti-ha-notification-'));
  t.after(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, sender), `#!/bin/sh\ncat >${folder}/sent\necho 200\n`, { mode: 0o755 });

  const draft = { id: '1', event: 'test', subject, text } as const;
  const message = buildNotificationFromDraft(draft, { nowMs: 0, cluster: 'c', receivers: [] });
  const env = {
    PATH: `${folder}:/usr/bin:/bin`,
    GANETI_HA_ROOT: folder,
    TO: 'ops@example.org',
    URL: 'http://chat.invalid/hook',
    GANETI_HA_SEVERITY: message.severity,
    GANETI_HA_EVENT: message.event,
    GANETI_HA_SUBJECT: message.subject,
    GANETI_HA_TEXT: message.text,
  };
  execFileSync(join(import.meta.dirname, '../../agents/notify', script), { env });
  return readFileSync(join(folder, 'sent'), 'utf8');
}

test('a mail has its text in UTF-8, and its subject in short encoded words of whole characters', (t) => {
  const [header = '', body] = send(t, 'mail', 'sendmail', TEXT.repeat(9), TEXT).split('\n\n');
  const words = [...header.matchAll(/=\?UTF-8\?B\?(.*)\?=/g)];

  assert.equal(body, `${TEXT}\n`);
  assert.match(header, /^Content-Type: text\/plain; charset=UTF-8$/m);
  assert.match(header, /^(?:[ -~]{1,76}(?:\n|$))+$/);
  assert.equal(
    words.map(([, word = '']) => Buffer.from(word, 'base64')).join(''),
    `[OK] c: ${TEXT.repeat(9)}`,
  );
});

test('a subject in ASCII is not encoded, and cannot add a header', (t) => {
  const mail = send(t, 'mail', 'sendmail', 'down\r\nBcc: x@example.org', 'text');
  assert.match(mail, /^Subject: \[OK\] c: down\? Bcc: x@example.org$/m);
});

test('a webhook gets the text unchanged, apart from control characters', (t) => {
  const { text } = JSON.parse(send(t, 'webhook', 'curl', TEXT, `${TEXT}\t\x1b[2J\u202e`));
  assert.equal(text, `[OK] c: ${TEXT}\n\`\`\`\n${TEXT} ?[2J?\`\`\`\n`);
});

test("an escape character does not reach Pacemaker's exit reason", () => {
  assert.match(formatExitReason({ code: 'GNH320', text: `Paused: ${TEXT}\x1b[2J` }), /Zürich 東京 🙂\?\[2J/);
});
