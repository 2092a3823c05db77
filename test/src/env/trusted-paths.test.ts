// Root runs and writes only what no other user can replace.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { chmodSync, existsSync, symlinkSync } from 'node:fs';
import { checkSafeToRunAsRoot } from '../../../src/env/process.ts';
import { onMachine } from '../ganeti/on-machine.ts';

onMachine(
  'a script is refused if others can change a folder on the way to it, also behind a link',
  (machine) => {
    const { env, root } = machine;
    for (const file of ['/home/user/bin/script', '/etc/commands/other']) machine.put(file, '#!/bin/sh\n');
    chmodSync(`${root}/home/user/bin/script`, 0o755);
    symlinkSync('../../home/user/bin/script', `${root}/etc/commands/own`);
    assert.equal(checkSafeToRunAsRoot(env, '/etc/commands/own', 'file').kind, 'done');
    chmodSync(`${root}/home/user`, 0o775);
    assert.match(
      JSON.stringify(checkSafeToRunAsRoot(env, '/etc/commands/own', 'file')),
      /only root may own and change \/home\/user,/,
    );
  },
);

onMachine('a log line follows no link, and waits for no FIFO', (machine) => {
  const { env, root } = machine;
  machine.put('/log/other', '');
  symlinkSync(`${root}/chosen`, `${root}/log/link`);
  execFileSync('mkfifo', [`${root}/log/fifo`]);
  for (const file of ['/log/link', '/log/fifo']) {
    assert.equal(env.files.append(file, 'text\n').kind, 'failed', file);
  }
  assert.equal(existsSync(`${root}/chosen`), false);
});
