// When and how luxid and wconfd skip Ganeti's vote, on simulated hosts. `no-voting.test.ts` uses real files.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { failure } from '../../../src/env/attempt.ts';
import type { Env } from '../../../src/env/env.ts';
import {
  MASTER_STARTED_MARKER_FILE,
  MASTER_STEPPED_DOWN_FILE,
  NO_VOTING_ENV_FILE,
  NO_VOTING_SHELL_FRAGMENT_FILE,
} from '../../../src/env/paths.ts';
import { readFileOrEmpty } from '../../../src/env/process.ts';
import { GANETI_DEFAULTS_FILE } from '../../../src/master/defaults.ts';
import {
  disableNoVotingMode,
  enableNoVoting,
  persistNoVotingOrWarn,
  recheckNoVotingMode,
  updateNoVotingMode,
} from '../../../src/master/no-voting.ts';
import {
  isVotingDisabled,
  markMasterStarted,
  restoreGanetiMasterVoting,
  runWhileMarkedAsMasterStarting,
} from '../../../src/state/run-state.ts';
import { makeHosts } from '../../simulator/tests/hosts.ts';
import { contextOf, ssconfOf, withLog, withNetError, withOutput, withoutProgram } from '../cluster/envs.ts';
import { type IdleCluster, idleCluster } from '../idle-cluster.ts';
import { printed } from '../pacemaker/fixtures.ts';

const SKIP = '--no-voting --yes-do-it';
const dropInOf = (unit: string) => `/run/systemd/system/${unit}.d/zz-ganeti-ha.conf`;
const LUXID_DROP_IN = dropInOf('ganeti-luxid.service');
const DROP_INS = [dropInOf('ganeti-wconfd.service'), LUXID_DROP_IN];

/** Defines a test on a single host. `changes` collects the written paths and the commands of systemctl. */
function onHost(title: string, body: (env: Env, changes: string[]) => Promise<void>): void {
  it(title, async () => {
    const changes: string[] = [];
    const [result] = await makeHosts(1).on('h1', (env) => {
      const write: Env['files']['write'] = (path, ...rest) => {
        changes.push(path);
        return env.files.write(path, ...rest);
      };
      return Promise.allSettled([body({ ...env, files: { ...env.files, write } }, changes)]);
    });
    if (result.status === 'rejected') throw result.reason;
  });
}

/** Like `onHost`, with a systemd that reads drop-ins only when it is reloaded. */
function underSystemd(title: string, body: Parameters<typeof onHost>[1]): void {
  onHost(title, (env, changes) => {
    env.files.write('/run/systemd/system/other.service', '');
    env.files.write('/lib/systemd/system/ganeti.target', '');
    changes.length = 0;

    let loaded: readonly string[] = [];
    const run: Env['run'] = async ({ args: [verb = '', , unit = ''] }) => {
      changes.push(verb);
      if (verb === 'daemon-reload') loaded = DROP_INS.filter((path) => readFileOrEmpty(env, path) !== '');
      const files = loaded.includes(dropInOf(unit))
        ? [GANETI_DEFAULTS_FILE, NO_VOTING_ENV_FILE]
        : [GANETI_DEFAULTS_FILE];
      const variable = unit.includes('luxid') ? '$LUXID_ARGS' : '$WCONFD_ARGS';
      const lines = files.map((file) => `EnvironmentFiles=${file} (ignore_errors=yes)`);
      return printed([...lines, `ExecStart={ argv[]=daemon ${variable} ; }`].join('\n'));
    };
    return body({ ...env, run }, changes);
  });
}

async function assertStillVotes(env: Env, message: RegExp): Promise<void> {
  const result = await enableNoVoting(env);
  assert.match(result.kind === 'failed' ? result.message : '', message);
  assert.equal(isVotingDisabled(env), false);
}

function withFullDisk(env: Env): Env {
  return { ...env, files: { ...env.files, write: () => failure('ENOSPC') } };
}

describe('under the init script, the vote', () => {
  onHost(
    'is skipped through the defaults file and a script, which are written once',
    async (env, changes) => {
      assert.equal((await enableNoVoting(env)).kind, 'done');
      assert.equal((await enableNoVoting(env)).kind, 'done');
      assert.deepEqual(changes, [GANETI_DEFAULTS_FILE, NO_VOTING_SHELL_FRAGMENT_FILE]);
      assert.ok(
        readFileOrEmpty(env, NO_VOTING_SHELL_FRAGMENT_FILE).includes(
          `EXTRA_LUXID_ARGS="$EXTRA_LUXID_ARGS ${SKIP}"`,
        ),
      );
    },
  );

  onHost('is not restored while the role starts', async (env) => {
    await enableNoVoting(env);
    await runWhileMarkedAsMasterStarting(env, async () => disableNoVotingMode(env, 'enough nodes'));
    assert.equal(isVotingDisabled(env), true);
  });

  onHost('causes a log message if it cannot be skipped or restored', async (env) => {
    const log: string[] = [];
    await persistNoVotingOrWarn(contextOf(withLog(withFullDisk(env), log)), 'too few nodes');
    await enableNoVoting(env);
    disableNoVotingMode(
      withLog({ ...env, files: { ...env.files, remove: () => failure('EIO') } }, log),
      'enough nodes',
    );
    assert.match(log.join('\n'), /^GNH365 .*ENOSPC.*\nGNH365 .*EIO$/);
  });
});

describe('under systemd, the vote', () => {
  underSystemd('is skipped only after systemd has loaded the drop-ins', async (env, changes) => {
    assert.equal((await enableNoVoting(env)).kind, 'done');
    assert.deepEqual(changes, [
      'show',
      'show',
      ...DROP_INS,
      'daemon-reload',
      'show',
      'show',
      NO_VOTING_ENV_FILE,
      NO_VOTING_SHELL_FRAGMENT_FILE,
    ]);
  });

  underSystemd('is skipped again by restoring only what is missing', async (env, changes) => {
    const listChanges = async () => {
      assert.equal((await enableNoVoting(env)).kind, 'done');
      return changes.splice(0);
    };
    await listChanges();
    assert.deepEqual(await listChanges(), []);
    env.files.remove(LUXID_DROP_IN);
    assert.deepEqual(await listChanges(), ['show', 'show', LUXID_DROP_IN]);
    restoreGanetiMasterVoting(env);
    assert.deepEqual(await listChanges(), [
      'show',
      'show',
      NO_VOTING_ENV_FILE,
      NO_VOTING_SHELL_FRAGMENT_FILE,
    ]);
  });

  const faults: readonly [string, (env: Env) => Env, RegExp][] = [
    ['systemctl is missing', (env) => withoutProgram(env, 'systemctl'), /systemctl/],
    ['a drop-in cannot be written', withFullDisk, /ENOSPC/],
    [
      'the reload fails',
      (env) => ({
        ...env,
        run: async (command) =>
          command.args[0] === 'show' ? await env.run(command) : printed('', 1, 'denied'),
      }),
      /denied/,
    ],
    [
      'a later file overrides ours',
      (env) => withOutput(env, 'systemctl', (text) => `${text}\nEnvironmentFiles=/other `),
      /does not read/,
    ],
    [
      'the units read no file',
      (env) => withOutput(env, 'systemctl', (text) => text.replaceAll(/^Env.*/gm, '')),
      /does not read/,
    ],
  ];
  for (const [when, wrap, message] of faults) {
    underSystemd(`is not skipped, and no file is left, if ${when}`, async (env) => {
      env.files.write(NO_VOTING_ENV_FILE, 'left over');
      await assertStillVotes(wrap(env), message);
      assert.equal(readFileOrEmpty(env, LUXID_DROP_IN), '');
    });
  }

  underSystemd(
    'is not skipped, and nothing is changed, if a unit ignores its arguments',
    async (env, changes) => {
      await assertStillVotes(
        withOutput(env, 'systemctl', () => 'ExecStart=daemon\nOther= $WCONFD_ARGS '),
        /does not start with \$WCONFD_ARGS/,
      );
      assert.deepEqual(changes, ['show']);
    },
  );

  underSystemd('is not skipped if the defaults file cannot be read', async (env) => {
    await assertStillVotes(
      { ...env, files: { ...env.files, read: () => ({ kind: 'unreadable', message: 'EIO' }) } },
      /EIO/,
    );
  });

  for (const defaults of [
    'LUXID_ARGS=-d',
    'LUXID_ARGS=-a\nLUXID_ARGS=-b\n LUXID_ARGS = " -d " ',
    "LUXID_ARGS='-d'\n# it's a \\ comment\n  ; it's one too",
  ]) {
    underSystemd(`is skipped with the arguments from ${JSON.stringify(defaults)}`, async (env) => {
      env.files.write(GANETI_DEFAULTS_FILE, defaults);
      await enableNoVoting(env);
      assert.equal(
        readFileOrEmpty(env, NO_VOTING_ENV_FILE),
        `WCONFD_ARGS="${SKIP}"\nLUXID_ARGS="-d ${SKIP}"\n`,
      );
    });
  }

  for (const defaults of [
    'LUXID_ARGS="$(date)"',
    'LUXID_ARGS=a"b"',
    'LUXID_ARGS="a"b',
    '# a \\\n',
    'A=\\\r\n',
    'A="a # b\n',
  ]) {
    underSystemd(`is not skipped if the defaults file has ${JSON.stringify(defaults)}`, async (env) => {
      env.files.write(GANETI_DEFAULTS_FILE, defaults);
      await assertStillVotes(env, /is not supported/);
    });
  }
});

describe('the master of two nodes', () => {
  async function masterAfter(
    commands: readonly string[],
    description: Parameters<typeof idleCluster>[0] = {},
  ) {
    const cluster = await idleCluster({ hosts: 2, ...description });
    await cluster.on('h1', markMasterStarted);
    await watch(cluster);
    await cluster.on('h1', restoreGanetiMasterVoting);
    cluster.command(...commands);
    await cluster.pass(30);
    return cluster;
  }

  async function watch(cluster: IdleCluster, wrap = (env: Env) => env) {
    const log: string[] = [];
    return await cluster.on('h1', async (env) => {
      await recheckNoVotingMode(contextOf(withLog(wrap(env), log)));
      return { skips: isVotingDisabled(env), log: log.join('\n') };
    });
  }

  const VOTES = { skips: false, log: '' };
  const KEEPS_SKIPPING = { skips: true, log: '' };

  it('skips the vote while the other is fenced, and logs each change once', async () => {
    const cluster = await masterAfter(['power-off h2']);
    assert.match((await watch(cluster)).log, /skip it until enough nodes are back$/);
    assert.deepEqual(await watch(cluster), KEEPS_SKIPPING);

    cluster.command('power-on h2');
    await cluster.pass(90);
    assert.match((await watch(cluster)).log, /vote again at their next start: the vote can be won again$/);
    assert.deepEqual(await watch(cluster), VOTES);
  });

  it('votes again if the other may be a hidden master', async () => {
    const cluster = await masterAfter(['fencing-fails h2', 'power-off h2']);
    await cluster.on('h1', enableNoVoting);
    const { skips, log } = await watch(cluster);
    assert.equal(skips, false);
    assert.match(log, /may still be up/);
  });

  it('votes while the other is in standby', async () => {
    assert.deepEqual(await watch(await masterAfter(['standby h2'])), VOTES);
  });

  it('votes in observe mode', async () => {
    assert.deepEqual(
      await watch(await masterAfter([], { offline: ['h2'], tags: ['ocf:observe-only'] })),
      VOTES,
    );
  });

  it('needs an answer of an offline member to begin skipping, but not to continue', async () => {
    const cluster = await masterAfter([], { offline: ['h2'] });
    const withSilence = (env: Env) =>
      withNetError({ ...env, net: { ...env.net, askUdp: async () => {} } }, 'httpsPost', 'ETIMEDOUT');
    assert.deepEqual(await watch(cluster, withSilence), VOTES);
    assert.equal((await watch(cluster)).skips, true);
    assert.deepEqual(await watch(cluster, withSilence), KEEPS_SKIPPING);
  });

  it('votes, and asks no node, once it has stepped down', async () => {
    const cluster = await masterAfter([], { offline: ['h2'] });
    cluster.host('h1').disk.put(MASTER_STEPPED_DOWN_FILE, '');
    assert.deepEqual([await watch(cluster), cluster.effects('noded')], [VOTES, []]);
  });

  for (const [during, step, isWritten] of [
    ['the poll', '/master_node_name', false],
    ['the last write', NO_VOTING_SHELL_FRAGMENT_FILE, true],
  ] as const) {
    it(`votes if its role is stopped during ${during}`, async () => {
      const cluster = await masterAfter([], { offline: ['h2'] });
      const { onEffect } = cluster.world;
      cluster.world.onEffect = (effect) => {
        onEffect?.(effect);
        if (effect.text.startsWith(step)) effect.host.disk.remove(MASTER_STARTED_MARKER_FILE);
      };
      assert.equal((await watch(cluster)).skips, false);
      assert.equal(cluster.effects('write').includes(NO_VOTING_SHELL_FRAGMENT_FILE), isWritten);
    });
  }

  it('changes nothing without a snapshot, an answer of Pacemaker or ssconf', async () => {
    const cluster = await masterAfter([]);
    await cluster.on('h1', enableNoVoting);
    assert.deepEqual(await cluster.on('h1', (env) => updateNoVotingMode(env, ssconfOf(env))), []);
    assert.deepEqual(await watch(cluster, (env) => withoutProgram(env, 'crm_mon')), KEEPS_SKIPPING);
    cluster.command('remove-ssconf h1 master_node');
    assert.deepEqual(await watch(cluster), KEEPS_SKIPPING);
  });

  it('reports that it cannot skip the vote on a full disk', async () => {
    assert.match((await watch(await masterAfter(['power-off h2']), withFullDisk)).log, /GNH365/);
  });
});
