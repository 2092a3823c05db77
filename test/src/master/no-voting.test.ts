// The files that let luxid and wconfd skip Ganeti's vote, and when a pass writes or removes them.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { afterEach, beforeEach, describe, it } from 'node:test';
import type { NodeStateName } from '../../../src/cluster/rules/node-state.ts';
import type { ClusterSnapshot } from '../../../src/cluster/rules/snapshot.ts';
import {
  MASTER_STARTED_MARKER_FILE,
  MASTER_STARTING_MARKER_FILE,
  MASTER_STEPPED_DOWN_FILE,
  NO_VOTING_ENV_FILE,
  NO_VOTING_SHELL_FRAGMENT_FILE,
} from '../../../src/env/paths.ts';
import { formatProcessIdentity } from '../../../src/env/process.ts';
import type { Ssconf } from '../../../src/ganeti/ssconf.ts';
import {
  ensureGanetiDefaultsBlock,
  GANETI_DEFAULTS_BLOCK,
  GANETI_DEFAULTS_FILE,
} from '../../../src/master/defaults.ts';
import { disableNoVotingMode, enableNoVoting, updateNoVotingMode } from '../../../src/master/no-voting.ts';
import { isVotingDisabled, restoreGanetiMasterVoting } from '../../../src/state/run-state.ts';
import { goneNode, HEALTHY_CLUSTER } from '../cluster/rules/offline-node.ts';
import { joinAnswer, snapshotOf } from '../cluster/rules/small-snapshot.ts';
import { type Machine, makeMachine } from '../ganeti/machine.ts';

/** Like the file in Debian 12, but the administrator has added `-d` for luxid. */
const OWN = 'RAPI_ARGS="-b 127.0.0.1 --require-authentication"\nWCONFD_ARGS=""\nLUXID_ARGS="-d"\n';
const DROP_IN = '/run/systemd/system/ganeti-luxid.service.d/zz-ganeti-ha.conf';

describe('the vote of luxid and wconfd', () => {
  let machine: Machine;
  beforeEach(() => {
    machine = makeMachine();
    machine.put(GANETI_DEFAULTS_FILE, OWN);
  });
  afterEach(() => machine.close());

  /**
   * Returns the arguments with which daemon-util would start a daemon. It reads the file under `set -e`, then joins
   * `X_ARGS` and `EXTRA_X_ARGS` (Ganeti 3.0.2).
   */
  function argumentsOf(daemon: 'LUXID' | 'WCONFD' | 'RAPI'): string {
    const text = (machine.read(GANETI_DEFAULTS_FILE) ?? '').replaceAll(
      '/run/ganeti-ha',
      `${machine.root}/run/ganeti-ha`,
    );
    machine.put('/defaults', text);
    const script = `set -e; f=${machine.root}/defaults; if [[ -s $f ]]; then . $f; fi
      eval args="\\"\\$${daemon}_ARGS \\$EXTRA_${daemon}_ARGS\\""; echo "[$args]"`;
    return execFileSync('bash', ['-c', script], { encoding: 'utf8' }).trim();
  }

  async function assertNotSkipped(text: string): Promise<void> {
    const result = await enableNoVoting(machine.env);
    assert.ok(result.kind === 'failed' && result.message.includes(text), JSON.stringify(result));
    assert.equal(isVotingDisabled(machine.env), false);
  }

  it('is skipped at every start after no-voting was set up, and other arguments stay the same', async () => {
    assert.equal(argumentsOf('LUXID'), '[-d ]');
    assert.deepEqual(await enableNoVoting(machine.env), { kind: 'done' });
    assert.equal(isVotingDisabled(machine.env), true);
    assert.equal(argumentsOf('LUXID'), '[-d  --no-voting --yes-do-it]');
    assert.equal(argumentsOf('WCONFD'), '[  --no-voting --yes-do-it]');
    assert.equal(argumentsOf('RAPI'), '[-b 127.0.0.1 --require-authentication ]');
    assert.deepEqual(machine.calls(), []);
  });

  it('takes place again if one file below /run is missing, as after a reboot', async () => {
    await enableNoVoting(machine.env);
    machine.env.files.remove(NO_VOTING_SHELL_FRAGMENT_FILE);
    assert.equal(isVotingDisabled(machine.env), false);
    assert.equal(argumentsOf('LUXID'), '[-d ]');
    assert.equal(argumentsOf('WCONFD'), '[ ]');
  });

  it("is restored, and the administrator's file keeps its own lines and its permissions", async () => {
    chmodSync(machine.root + GANETI_DEFAULTS_FILE, 0o664);
    const umask = process.umask(0o026);
    await enableNoVoting(machine.env);
    process.umask(umask);
    assert.equal(statSync(machine.root + GANETI_DEFAULTS_FILE).mode & 0o777, 0o664);
    assert.deepEqual(restoreGanetiMasterVoting(machine.env), { kind: 'done' });
    assert.equal(argumentsOf('LUXID'), '[-d ]');
    assert.equal(machine.read(GANETI_DEFAULTS_FILE), OWN + GANETI_DEFAULTS_BLOCK);
    assert.equal(statSync(machine.root + GANETI_DEFAULTS_FILE).mode & 0o777, 0o664);
  });

  it('is skipped without a change to a comment in Latin-1', async () => {
    const path = machine.root + GANETI_DEFAULTS_FILE;
    writeFileSync(path, '# Jörg', 'latin1');
    await enableNoVoting(machine.env);
    assert.equal(readFileSync(path, 'latin1'), `# Jörg\n${GANETI_DEFAULTS_BLOCK}`);
  });

  it('is skipped if the defaults file is missing', async () => {
    machine.env.files.remove(GANETI_DEFAULTS_FILE);
    await enableNoVoting(machine.env);
    assert.equal(argumentsOf('LUXID'), '[  --no-voting --yes-do-it]');
  });

  it('still takes place with the block that each master adds, and a block that cannot be added is reported', () => {
    assert.deepEqual(ensureGanetiDefaultsBlock(machine.env), []);
    assert.equal(machine.read(GANETI_DEFAULTS_FILE), OWN + GANETI_DEFAULTS_BLOCK);
    assert.equal(argumentsOf('LUXID'), '[-d ]');

    machine.env.files.remove(GANETI_DEFAULTS_FILE);
    mkdirSync(machine.root + GANETI_DEFAULTS_FILE);
    assert.equal(ensureGanetiDefaultsBlock(machine.env)[0]?.code, 'GNH365');
  });

  it('is skipped again by the next call after a package upgrade replaced the defaults file', async () => {
    await enableNoVoting(machine.env);
    const hooked = machine.read(GANETI_DEFAULTS_FILE);
    machine.put(GANETI_DEFAULTS_FILE, OWN);
    assert.deepEqual(await enableNoVoting(machine.env), { kind: 'done' });
    assert.equal(machine.read(GANETI_DEFAULTS_FILE), hooked);
  });

  it('is skipped without writing the files again if they already exist', async () => {
    await enableNoVoting(machine.env);
    const before = statSync(machine.root + GANETI_DEFAULTS_FILE);
    const marker = statSync(machine.root + NO_VOTING_SHELL_FRAGMENT_FILE);
    await enableNoVoting(machine.env);
    assert.equal(statSync(machine.root + GANETI_DEFAULTS_FILE).ino, before.ino);
    assert.equal(statSync(machine.root + NO_VOTING_SHELL_FRAGMENT_FILE).ino, marker.ino);
  });

  it('is not skipped if the defaults file is a symbolic link', async () => {
    machine.env.files.remove(GANETI_DEFAULTS_FILE);
    machine.put('/srv/defaults', OWN);
    symlinkSync(`${machine.root}/srv/defaults`, machine.root + GANETI_DEFAULTS_FILE);
    await assertNotSkipped('not a regular file owned by root');
    assert.equal(machine.read('/srv/defaults'), OWN);
  });

  it('is not skipped if the defaults file cannot be read', async () => {
    machine.env.files.remove(GANETI_DEFAULTS_FILE);
    mkdirSync(machine.root + GANETI_DEFAULTS_FILE);
    assert.equal((await enableNoVoting(machine.env)).kind, 'failed');
    assert.equal(isVotingDisabled(machine.env), false);
  });

  describe("under upstream's systemd units", () => {
    beforeEach(() => {
      mkdirSync(`${machine.root}/run/systemd/system`, { recursive: true });
      machine.put('/lib/systemd/system/ganeti.target', '');
      machine.program('systemctl', 'systemctl-knows-units');
    });

    it("is skipped through a drop-in below /run, and the administrator's file does not change", async () => {
      assert.deepEqual(await enableNoVoting(machine.env), { kind: 'done' });
      assert.equal(machine.read(GANETI_DEFAULTS_FILE), OWN);
      assert.match(
        machine.read(DROP_IN) ?? '',
        /^\[Service\]\nEnvironmentFile=-\/run\/ganeti-ha\/no-voting\.env$/m,
      );
      // If two EnvironmentFile set a variable, systemd uses the later one. So ours repeats the administrator's `-d`.
      assert.equal(
        machine.read(NO_VOTING_ENV_FILE),
        'WCONFD_ARGS="--no-voting --yes-do-it"\nLUXID_ARGS="-d --no-voting --yes-do-it"\n',
      );
      assert.equal(isVotingDisabled(machine.env), true);
    });

    const reloads = (): number => machine.calls().filter((call) => call.includes('daemon-reload')).length;

    it('is skipped, restored and skipped again with only one daemon-reload', async () => {
      await enableNoVoting(machine.env);
      const before = machine.calls();
      await enableNoVoting(machine.env);
      assert.deepEqual(machine.calls(), before);
      restoreGanetiMasterVoting(machine.env);
      assert.equal((await enableNoVoting(machine.env)).kind, 'done');
      assert.equal(reloads(), 1);
    });

    it('is skipped even if an earlier call ended before its daemon-reload', async () => {
      await enableNoVoting(machine.env);
      machine.env.files.remove(NO_VOTING_SHELL_FRAGMENT_FILE);
      rmSync(`${machine.root}/known`, { recursive: true });
      assert.equal((await enableNoVoting(machine.env)).kind, 'done');
      assert.equal(reloads(), 2);
    });

    it('is not skipped if systemctl fails, and the next call tries again', async () => {
      machine.program('systemctl', 'exits-1');
      await assertNotSkipped('systemctl show');
      assert.equal(machine.read(DROP_IN), undefined);
      machine.program('systemctl', 'systemctl-knows-units');
      assert.deepEqual(await enableNoVoting(machine.env), { kind: 'done' });
    });

    it('is not skipped if a later drop-in overrides ours', async () => {
      machine.put('/another-drop-in', '');
      await assertNotSkipped('does not read');
      assert.equal(machine.read(DROP_IN), undefined);
    });

    for (const command of ['-d', `\${LUXID_ARGS} $ONETIME_ARGS`, '--options=$LUXID_ARGS']) {
      it(`is not skipped if luxid is started with ${command}, and systemd is not reloaded`, async () => {
        machine.put('/own-command', command);
        await assertNotSkipped('does not start with $LUXID_ARGS');
        assert.equal(reloads(), 0);
      });
    }

    it('is not skipped if the arguments of the administrator cannot be copied', async () => {
      machine.put(GANETI_DEFAULTS_FILE, 'LUXID_ARGS="--x=$(date)"\n');
      await assertNotSkipped('LUXID_ARGS');
    });

    it('is not affected by a leftover block in the defaults file, which has no assignment', async () => {
      assert.doesNotMatch(GANETI_DEFAULTS_BLOCK, /=/);
    });
  });
});

const ME = 'h1';
const SMALL = snapshotOf();

/** h1 is the master. h2, h3 and so on have these states. */
function clusterOf(others: readonly NodeStateName[], hasQuorum = true): ClusterSnapshot {
  const states = ['member' as const, ...others].map((state, index) => ({
    node: `h${index + 1}`,
    state,
    reasons: [],
  }));
  const nodes = states.map(({ node, state }) => ({
    ...goneNode(node),
    id: node,
    online: state === 'member',
    expectedUp: true,
    attributes: {},
  }));
  const answer = {
    kind: 'ok',
    value: { ...HEALTHY_CLUSTER, quorum: hasQuorum, dc: ME, nodes, fenceEvents: [] },
  } as const;
  return { ...SMALL.cluster, ...joinAnswer(answer, states) };
}

function ssconfOf({ states }: ClusterSnapshot): Ssconf {
  const nodeList = states.map(({ node }) => node);
  return { ...SMALL.ssconf, masterNode: ME, nodeList, masterCandidates: nodeList };
}

describe('no-voting, after a pass on the master', () => {
  let machine: Machine;
  beforeEach(() => {
    machine = makeMachine();
    machine.put(MASTER_STARTED_MARKER_FILE, '1\n');
  });
  afterEach(() => machine.close());

  const DEAD = clusterOf(['fenced']);
  const TWO = ssconfOf(DEAD);

  async function keep(cluster: ClusterSnapshot | undefined, ssconf = TWO): Promise<boolean> {
    assert.deepEqual(await updateNoVotingMode(machine.env, ssconf, cluster), []);
    return isVotingDisabled(machine.env);
  }

  for (const [title, cluster, isStarted] of [
    ['the other of two nodes is fenced', DEAD, true],
    ['two of three nodes are up', clusterOf(['member', 'fenced']), false],
    ['two of four nodes are up', clusterOf(['member', 'fenced', 'fenced']), true],
    ['one of three nodes is up', clusterOf(['fenced', 'fenced']), true],
  ] as const) {
    it(`is ${isStarted ? 'started' : 'not started'} if ${title}`, async () => {
      assert.equal(await keep(cluster, ssconfOf(cluster)), isStarted);
      assert.match(
        machine.read(GANETI_DEFAULTS_FILE) ?? 'missing',
        isStarted ? /no-voting\.sh/ : /^missing$/,
      );
    });
  }

  for (const [title, cluster] of [
    ['the other node is back', clusterOf(['member'])],
    ['the other node is lost', clusterOf(['lost'])],
    ['the state of the other node is unknown', clusterOf(['unknown'])],
    ['there is no quorum', clusterOf(['fenced'], false)],
  ] as const) {
    it(`is ended, and only the block stays in the defaults file, if ${title}`, async () => {
      machine.put(GANETI_DEFAULTS_FILE, OWN);
      assert.deepEqual([await keep(DEAD), await keep(cluster)], [true, false]);
      assert.equal(machine.read(GANETI_DEFAULTS_FILE), OWN + GANETI_DEFAULTS_BLOCK);
    });
  }

  it('continues while the other node is back, but offline in Ganeti', async () => {
    const offline = { ...TWO, offlineNodes: ['h2'] };
    await keep(DEAD, offline);
    assert.equal(await keep(clusterOf(['member']), offline), true);
    assert.equal(await keep(clusterOf(['member'])), false);
  });

  it('is not started if our agent did not start the master, or if the master has stepped down', async () => {
    machine.put(MASTER_STEPPED_DOWN_FILE, '1\n');
    assert.equal(await keep(DEAD), false);
    machine.env.files.remove(MASTER_STEPPED_DOWN_FILE);
    machine.env.files.remove(MASTER_STARTED_MARKER_FILE);
    assert.equal(await keep(DEAD), false);
  });

  it('is ended if the master is stopped while no-voting is being set up', async () => {
    const { files } = machine.env;
    const env = {
      ...machine.env,
      files: {
        ...files,
        write: (path: string, text: string, mode?: number) => {
          files.remove(MASTER_STARTED_MARKER_FILE);
          return files.write(path, text, mode);
        },
      },
    };
    await updateNoVotingMode(env, TWO, DEAD);
    assert.equal(isVotingDisabled(machine.env), false);
  });

  it('is not ended while a start of the master role is under way', async () => {
    await enableNoVoting(machine.env);
    machine.put(MASTER_STARTING_MARKER_FILE, formatProcessIdentity(machine.env));
    disableNoVotingMode(machine.env, 'this node is not master');
    assert.equal(isVotingDisabled(machine.env), true);
    machine.env.files.remove(MASTER_STARTING_MARKER_FILE);
    disableNoVotingMode(machine.env, 'this node is not master');
    assert.equal(isVotingDisabled(machine.env), false);
  });

  it('does not change if Pacemaker does not answer', async () => {
    const unresponsive = { ...DEAD, answer: { kind: 'unavailable', message: 'timeout' } } as const;
    assert.equal(await keep(unresponsive), false);
    await keep(DEAD);
    assert.equal(await keep(unresponsive), true);
    assert.equal(await keep(undefined), true);
  });
});
