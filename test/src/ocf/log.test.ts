// Tests where the log lines of an agent go.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Command, Env, Log } from '../../../src/env/env.ts';
import { createBufferedLog } from '../../../src/ocf/log.ts';
import { promptly } from '../env/results.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { printed } from '../pacemaker/fixtures.ts';

const machine = scopedMachine();

/** Sends everything that `say` logs. `logger` is the stub that runs. Without one, each call succeeds at once. */
async function send(vars: Env['vars'], say: (log: Log) => void, { isTerminal = false, logger = '' } = {}) {
  const written: string[] = [];
  const calls: Command[] = [];
  const buffered = createBufferedLog({ isTerminal: () => isTerminal, write: (text) => written.push(text) });
  if (logger) machine.program('logger', logger);
  const run = async (command: Command) => {
    calls.push(command);
    return logger ? await machine.env.run(command) : printed('');
  };
  say(buffered.log);
  await buffered.flush({ ...machine.env, run, vars }, 'ganeti-node(node)[7]');
  return { stderr: written.join(''), calls };
}

const speak = (log: Log): void => {
  log('info', 'first');
  log('warning', 'second\n  in two lines');
  log('debug', 'whispered');
  log('error', 'third');
};

test('no process is started when nothing was logged', async () => {
  const { stderr, calls } = await send({ HA_LOGFACILITY: 'daemon' }, () => {});
  assert.deepEqual([stderr, calls], ['', []]);
});

test('with a syslog facility each level goes to logger in one call, with the tag of the agent', async () => {
  const { stderr, calls } = await send({ HA_LOGFACILITY: 'daemon' }, speak);
  assert.equal(stderr, '');
  assert.ok(calls.every(({ program }) => program === 'logger'));
  assert.deepEqual(
    calls.map(({ args, input }) => [args, input]),
    [
      [['--tag', 'ganeti-node(node)[7]', '--priority', 'daemon.err'], 'ERROR: third\n'],
      [['--tag', 'ganeti-node(node)[7]', '--priority', 'daemon.warning'], 'WARNING: second in two lines\n'],
      [['--tag', 'ganeti-node(node)[7]', '--priority', 'daemon.info'], 'INFO: first\n'],
    ],
  );
});

for (const vars of [{}, { HA_LOGFACILITY: 'none' }, { HA_LOGFACILITY: '' }]) {
  test(`with ${JSON.stringify(vars)} each message is one line on standard error, in order`, async () => {
    const { stderr, calls } = await send(vars, speak);
    assert.equal(stderr, 'INFO: first\nWARNING: second in two lines\nERROR: third\n');
    assert.deepEqual(calls, []);
  });
}

test('a terminal gets the lines even if a syslog facility is set', async () => {
  const { stderr, calls } = await send({ HA_LOGFACILITY: 'daemon' }, speak, { isTerminal: true });
  assert.match(stderr, /^INFO: first$/m);
  assert.deepEqual(calls, []);
});

test('debug lines are written only when HA_debug enables them', async () => {
  assert.match((await send({ HA_debug: '1' }, speak)).stderr, /^DEBUG: whispered$/m);
  for (const HA_debug of ['0', '', 'no']) {
    assert.doesNotMatch((await send({ HA_debug }, speak)).stderr, /DEBUG/);
  }
});

test('a log file gets a copy with tag and time, and an invalid path loses no lines', async () => {
  await send({ HA_LOGFILE: '/var/log/ha.log', HA_LOGFACILITY: 'daemon' }, speak);
  assert.match(
    machine.read('/var/log/ha.log') ?? '',
    /^ganeti-node\(node\)\[7\]:\t\d{4}-\S+Z INFO: first\n.* WARNING: second in two lines\n/,
  );
  const { stderr } = await send({ HA_LOGFILE: 'relative.log' }, speak);
  assert.match(stderr, /first/);
});

for (const logger of ['exits-1', 'no-such-stub']) {
  test(`all lines go to stderr when logger ${logger === 'exits-1' ? 'fails' : 'is missing'}`, async () => {
    const { stderr } = await send({ HA_LOGFACILITY: 'daemon' }, speak, { logger });
    for (const line of ['ERROR: third', 'WARNING: second in two lines', 'INFO: first']) {
      assert.ok(stderr.includes(line));
    }
  });
}

test('a logger that hangs does not hold up an action', async () => {
  const { stderr } = await promptly(send({ HA_LOGFACILITY: 'daemon' }, speak, { logger: 'hangs' }));
  assert.match(stderr, /^ERROR: third$/m);
});

test('a log line cannot look like an exit reason', async () => {
  const { stderr } = await send({}, (log) => log('info', 'gnt-cluster said\nocf-exit-reason:forged'));
  assert.doesNotMatch(stderr, /^ocf-exit-reason:/m);
});
