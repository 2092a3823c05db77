// Tests the start and stop of Ganeti's master daemons under the real systemd.

import assert from 'node:assert/strict';
import { realpathSync } from 'node:fs';
import { relative } from 'node:path';
import { before, describe, it } from 'node:test';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { projectDir } from '../lab/paths.ts';
import { needsRoot } from './needs-root.ts';
import { REFUSED, UNDERSTOOD } from './systemd/files-of-defaults.ts';
import type { Asked, Seen } from './systemd/run.ts';

const HERE = '/project/test/contract/systemd';
const SKIPS = '--no-voting|--yes-do-it';
/** The arguments in Debian's own /etc/default/ganeti. */
const RAPI = '-f|-b|127.0.0.1|--require-authentication';

/** Runs the real systemd in its own namespaces, with units like upstream's and with Debian's daemon-util. */
describe("Ganeti's daemons under systemd", { skip: needsRoot }, () => {
  let seen: Seen;
  before(async () => {
    const node = `/project/${relative(projectDir, realpathSync(process.execPath))}`;
    const argv = [`${HERE}/boot.sh`, node, `${HERE}/run.ts`];
    const { stdout } = await runInLayer(argv, { agents: false, timeoutMs: 180_000 });
    seen = JSON.parse(stdout) as Seen;
  });

  function votersHave(occasion: string, args: string): void {
    const all = { 'ganeti-wconfd': args, 'ganeti-luxid': args, 'ganeti-rapi': RAPI };
    assert.deepEqual(seen.arguments[occasion], all, occasion);
  }
  function asked(questions: readonly Asked[], text: string): Asked {
    const found = questions.find((question) => question.text === text);
    assert.ok(found, text);
    return found;
  }

  it('start without a vote, including rapi, even if their pid files appear late', () => {
    const expectedStarts = 'started ganeti-wconfd, started ganeti-luxid, started ganeti-rapi';
    assert.deepEqual([seen.started, seen.log], [{ kind: 'done', how: expectedStarts }, []]);
    votersHave('started without a vote', `-f|${SKIPS}`);
  });

  it('vote again at their next start by default', () => votersHave('restarted', '-f'));

  it('skip the vote at every later start if that is persistent, also after a crash', () => {
    for (const occasion of ['restarted', 'all restarted', 'crashed', 'reloaded by another']) {
      votersHave(`overridden, ${occasion}`, `-f|${SKIPS}`);
    }
  });

  it('vote again when the persistent setting is removed, and skip the vote when it is made again', () => {
    votersHave('override removed, restarted', '-f');
    votersHave('overridden once more', `-f|${SKIPS}`);
  });

  it('stay down after a stop, including a daemon without a pid file', () => {
    assert.equal(seen.stopped.kind, 'done');
    assert.deepEqual(seen.statesAfterStop, ['inactive', 'inactive', 'inactive']);
  });

  for (const text of UNDERSTOOD) {
    it(`keep the arguments that systemd reads from ${JSON.stringify(text)}`, () => {
      const { before, result, after } = asked(seen.defaults, text);
      assert.deepEqual([result.kind, after], ['done', `${before}|${SKIPS}`]);
    });
  }
  for (const text of REFUSED) {
    it(`keep their vote, and the failure is reported, with ${JSON.stringify(text)}`, () => {
      const { before, result, after } = asked(seen.defaults, text);
      assert.deepEqual([result.kind, after], ['failed', before]);
    });
  }

  it('skip the vote also if a drop-in of the administrator names another environment file', () => {
    const { before, result, after } = seen.edits[0] ?? assert.fail();
    assert.deepEqual([before, result.kind, after], ['-f|-d', 'done', `-f|${SKIPS}`]);
  });

  it('keep their vote, and report the failure, if a drop-in does not start them with $LUXID_ARGS', () => {
    for (const { before, result, after } of seen.edits.slice(1)) {
      assert.ok(result.kind === 'failed' && result.message.includes('does not start with $LUXID_ARGS'));
      assert.equal(after, before);
    }
    assert.equal(seen.edits.length, 3);
  });
});
