// Tests the hook that Ganeti runs before it starts a guest: its decision on real files, and its script.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, it } from 'node:test';
import {
  GANETI_DATA_DIR,
  HOST_SHUTTING_DOWN_FILE,
  INSTANCES_NEEDING_START_CHECK_FILE,
  LAST_MIGRATION_TIMES_DIR,
  MAINTD_PID_FILE,
  MASTER_STARTED_MARKER_FILE,
  MASTER_STARTING_MARKER_FILE,
} from '../../src/env/paths.ts';
import { encodeName } from '../../src/env/quote.ts';
import { createRealEnv } from '../../src/env/real.ts';
import {
  changePrimaryIfStillOnNode,
  failOverByChangingPrimary,
  failOverIfPrimaryUnchanged,
  startInstanceIfAdminUp,
} from '../../src/ganeti/job-preconditions.ts';
import type { Opcode } from '../../src/ganeti/opcodes.ts';
import { runOpcodeSafetyGate } from '../../src/instances/gate.ts';
import { readInstanceHookFacts } from '../../src/instances/instance-hook.ts';
import { decideIfOpcodeNeedsSafetyCheck } from '../../src/instances/rules/instance-hook.ts';
import { CIB_FILE } from '../../src/pacemaker/cib.ts';
import { runAgent } from '../programs/agent-run.ts';
import { buildHookVariables, type HookCall } from '../simulator/ganeti/hook-variables.ts';
import { scriptRoot } from '../src/env/scripts.ts';
import { toJobFiles, toRapiReason } from './job-files.ts';

const { root, script } = scriptRoot();
const BINARY = '/usr/lib/ganeti-ha/ganeti-ha';
const HOOK = readFileSync(join(import.meta.dirname, '../../agents/hooks/instance-hook'), 'utf8');

const UPTIME_SECONDS = 1_000;
const MIGRATED = `${LAST_MIGRATION_TIMES_DIR}/web`;
const OFFLINE = { [`${GANETI_DATA_DIR}/ssconf_offline_nodes`]: 'h3' };
const CONFIGURED = { [CIB_FILE]: '<primitive type="ganeti-master"/>' };
const WITHOUT_ROLE = { ...CONFIGURED, [MASTER_STARTED_MARKER_FILE]: undefined };
const GOING_DOWN = { [MASTER_STARTED_MARKER_FILE]: undefined, [HOST_SHUTTING_DOWN_FILE]: 'h3' };

/** What the daemon's last pass has published. */
function pass(lines: string, ageSeconds = 10): Files {
  return { [INSTANCES_NEEDING_START_CHECK_FILE]: `7 70 ${UPTIME_SECONDS - ageSeconds}\n${lines}` };
}

const DEAD = { ...OFFLINE, ...pass('dead h3') };

type Files = Readonly<Record<string, string | undefined>>;

/** By default web should run on h3, and the hook runs on a master whose daemon doubts only another instance. */
interface Case extends Partial<Omit<HookCall, 'op'>> {
  /** Without `OP_INSTANCE_`. */
  readonly opcode: string;
  readonly op?: object;
  /** It runs in another job. */
  readonly other?: Opcode;
  readonly files?: Files;
}

const WHY = { source: 'gnt-ha', text: '', nowMs: 0 };
const OUR_START = { opcode: 'STARTUP', op: startInstanceIfAdminUp('web', WHY) };
const OUR_FAILOVER = {
  opcode: 'FAILOVER',
  op: { ...failOverIfPrimaryUnchanged('web', 'h3', { kind: 'secondary' }, WHY)[0] },
};
const OUR_MOVE = { opcode: 'SET_PARAMS', op: { ...failOverByChangingPrimary('web', 'h2', WHY)[0] } };
const START = { opcode: 'STARTUP' };
const FAILOVER = { opcode: 'FAILOVER' };
const MIGRATE = { opcode: 'MIGRATE' };
const TO_H3 = { primary: 'h2', target: 'h3', files: GOING_DOWN };

/** A caller of RAPI chooses the comment and the text of the reason, and a shutdown can run for a long time. */
function forge(text: string, opcode = 'SHUTDOWN'): Opcode {
  return {
    OP_ID: `OP_INSTANCE_${opcode}`,
    instance_name: 'mine',
    comment: 'web',
    reason: toRapiReason(text),
  };
}

const CASES: Readonly<Record<string, Readonly<Record<string, Case>>>> = {
  passes: {
    'a start of an instance that is not in doubt': START,
    'a start of an instance with a mirror': { ...START, secondary: 'h2' },
    "a person's start of a stopped instance": { ...START, isUp: false },
    'our start of an instance that should still run': OUR_START,
    'a failover from a node that lives': FAILOVER,
    'a failover from a dead node': { ...FAILOVER, files: DEAD },
    'a failover of a mirror from a dead node': { ...FAILOVER, secondary: 'h2', files: DEAD },
    'our failover of an instance that has not moved': OUR_FAILOVER,
    'our new primary node for an instance of a dead node': { ...OUR_MOVE, files: DEAD },
    'our new primary node if it has the mirror': { ...OUR_MOVE, secondary: 'h2', files: DEAD },
    'a change that leaves the primary node alone': { opcode: 'SET_PARAMS' },
    'a start after a pass that followed a migration': { ...START, files: { [MIGRATED]: '989' } },
    'a start by a pass that is almost six minutes old': { ...START, files: pass('', 359) },
    'each start where Pacemaker runs no master role': {
      ...START,
      files: { ...pass('doubt web'), [MASTER_STARTED_MARKER_FILE]: undefined },
    },
    'a start on the master that Pacemaker has chosen': { ...START, files: CONFIGURED },
    'a start whose job runs on another node': { ...START, name: 'db', files: WITHOUT_ROLE },
    'a migration away from a node that goes down': { ...MIGRATE, target: 'h2', files: GOING_DOWN },
    'a start elsewhere while this node goes down': { ...START, primary: 'h2', files: GOING_DOWN },
    "a person's failover while another job has the condition that it is unmoved": {
      ...FAILOVER,
      other: forge('only-if:unmoved'),
    },
    "a person's start while another job has the condition that it is up": {
      ...START,
      isUp: false,
      other: forge('only-if:instance-up'),
    },
    "a person's change while another job has the condition that its node is offline": {
      opcode: 'SET_PARAMS',
      other: forge('only-if:primary-offline'),
    },
    'our failover while another job names another primary node': {
      ...OUR_FAILOVER,
      other: forge('primary:h2'),
    },
    'a start through RAPI that has our condition as its reason': {
      ...START,
      isUp: false,
      op: { reason: toRapiReason('only-if:instance-up') },
    },
    'a start that a caller of RAPI has caused, with our source and condition first in its reason': {
      ...START,
      isUp: false,
      op: { reason: [['gnt-ha', 'only-if:instance-up', 0], ...toRapiReason('')] },
    },
    "a person's start while our start of it waits": {
      ...START,
      isUp: false,
      files: toJobFiles(112, OUR_START.op, 'waiting'),
    },
    "a person's start after our start of it was killed": {
      ...START,
      isUp: false,
      files: toJobFiles(112, OUR_START.op, 'running', 4_194_305),
    },
  },
  'asks the gate about': {
    'an instance in doubt': { ...START, files: pass('doubt web') },
    'an instance in doubt while the master role starts': {
      ...START,
      files: {
        ...pass('doubt web'),
        [MASTER_STARTED_MARKER_FILE]: undefined,
        [MASTER_STARTING_MARKER_FILE]: '',
      },
    },
    'an instance in doubt whose node is dead': { ...FAILOVER, files: pass('dead h3\ndoubt web') },
    'a failover that ignores the consistency': { ...FAILOVER, op: { ignore_consistency: true } },
    'a failover from an offline node that is not known to be dead': { ...FAILOVER, files: OFFLINE },
    'a failover from an offline node if only another one is dead': {
      ...FAILOVER,
      files: { ...OFFLINE, ...pass('dead h33') },
    },
    'a failover of a mirror whose primary node lives': { ...FAILOVER, secondary: 'h2' },
    "a person's new primary node while the old one is online": {
      opcode: 'SET_PARAMS',
      op: { pnode: 'h2' },
    },
    'an instance that began to migrate in the second of the pass': {
      ...START,
      files: { [MIGRATED]: '990' },
    },
    'each instance if the pass is six minutes old': { ...START, files: pass('', 360) },
    'each instance if the pass is that of an earlier daemon': {
      ...START,
      files: { [MAINTD_PID_FILE]: '7 80' },
    },
    'each instance without a daemon': { ...START, files: { [MAINTD_PID_FILE]: undefined } },
    'a start on a master that Pacemaker has not confirmed': { ...START, files: WITHOUT_ROLE },
    'each instance without a pass': { ...START, files: { [INSTANCES_NEEDING_START_CHECK_FILE]: undefined } },
  },
  'has the gate allow': {
    'the cleanup of a migration to a node that goes down': { ...MIGRATE, ...TO_H3, op: { cleanup: true } },
    'a change of an instance whose node goes down': { opcode: 'SET_PARAMS', files: GOING_DOWN },
  },
  'has the gate refuse': {
    'our start of an instance that somebody has stopped meanwhile': { ...OUR_START, isUp: false },
    'our failover of an instance that somebody has moved meanwhile': { ...OUR_FAILOVER, primary: 'h2' },
    'our new primary node if the old one is online again': { ...OUR_MOVE, files: pass('dead h3') },
    'our new primary node for an instance that somebody has moved meanwhile': {
      opcode: 'SET_PARAMS',
      op: { ...changePrimaryIfStillOnNode('web', 'h3', 'h4', WHY)[0] },
      primary: 'h2',
    },
    'our new primary node if it has no copy of the mirror': { ...OUR_MOVE, secondary: 'h4', files: DEAD },
    'our outdated failover although another job names the new primary node': {
      ...OUR_FAILOVER,
      primary: 'h2',
      other: forge('primary:h2'),
    },
    'our new primary node although another job names the node of the mirror': {
      ...OUR_MOVE,
      secondary: 'h4',
      files: DEAD,
      other: { ...forge('h4', 'SET_PARAMS'), pnode: 'h4' },
    },
    'our start of a stopped instance while one with a similar name starts': {
      ...OUR_START,
      isUp: false,
      other: { ...forge('', 'STARTUP'), instance_name: 'WEB' },
    },
    'a start on a node that goes down': { ...START, files: GOING_DOWN },
    'a failover to a node that goes down': { ...FAILOVER, ...TO_H3 },
    'a migration to a node that goes down': { ...MIGRATE, ...TO_H3 },
    'a move to a node that goes down': { opcode: 'MOVE', ...TO_H3 },
  },
};

function prepare({
  opcode,
  files = {},
  op = {},
  other = startInstanceIfAdminUp('web2', WHY),
  ...given
}: Case): HookCall {
  const input = { OP_ID: `OP_INSTANCE_${opcode}`, instance_name: 'web', reason: toRapiReason(''), ...op };
  const all: Files = {
    '/proc/uptime': `${UPTIME_SECONDS}.50 0`,
    ...toJobFiles(110, input),
    ...toJobFiles(111, other),
    [MASTER_STARTED_MARKER_FILE]: '',
    [MAINTD_PID_FILE]: '7 70',
    ...pass('doubt web2'),
    ...files,
  };
  for (const folder of ['run', 'var']) rmSync(join(root, folder), { recursive: true, force: true });
  for (const [path, text] of Object.entries(all).filter(([, content]) => content !== undefined)) {
    mkdirSync(dirname(root + path), { recursive: true });
    writeFileSync(root + path, `${text}\n`);
  }
  return { name: 'web', primary: 'h3', isUp: true, ...given, op: input };
}

/** Returns the exit code. */
function runScript(call: HookCall): number | null {
  const env = { ...buildHookVariables(call), GANETI_DATA_DIR: root + GANETI_DATA_DIR };
  const text = HOOK.replaceAll(/([ =<])\/(run|usr|var|proc)\//g, `$1${root}/$2/`);
  script('/hook', text);
  return spawnSync(`${root}/hook`, { env }).status;
}

describe('the decision of the hook', () => {
  for (const [verb, cases] of Object.entries(CASES)) {
    for (const [title, given] of Object.entries(cases)) {
      it(`${verb} ${title}`, async () => {
        const call = prepare(given);
        const env = createRealEnv({ ...buildHookVariables(call), GANETI_HA_ROOT: root }, () => {});
        const decision = decideIfOpcodeNeedsSafetyCheck(readInstanceHookFacts(env, call.name));
        const isRefused = (await runOpcodeSafetyGate(env, 'web', false)).kind === 'refusal';

        const words = {
          pass: 'passes',
          ask: isRefused ? 'has the gate refuse' : 'has the gate allow',
          'ask-in-doubt': isRefused ? 'has the gate refuse' : 'asks the gate about',
        };
        assert.equal(words[decision], verb);
        assert.ok(!isRefused || decision !== 'pass', 'the hook has passed what the gate refuses');

        script(BINARY, 'exit 65');
        assert.equal(runScript(call), 1, 'the script has ignored a refusal');

        if (isRefused && given.files !== GOING_DOWN) {
          script(BINARY, 'exit 1');
          assert.equal(runScript(call), 1, 'a broken condition has passed without an answer');
        }
      });
    }
  }

  it('becomes the exit code of the program', async () => {
    const run = (given: Case) =>
      runAgent('ganeti-hook', [], { ...buildHookVariables(prepare(given)), GANETI_HA_ROOT: root });
    assert.equal((await run(OUR_START)).code, 0);
    assert.equal((await run({ ...OUR_START, isUp: false })).code, 65);
  });
});

describe('the hook', () => {
  it('lets a start pass if the gate allows it, is broken, or is missing', () => {
    const call = prepare({ ...START, files: pass('doubt web') });
    for (const code of [0, 1]) {
      script(BINARY, `exit ${code}`);
      assert.equal(runScript(call), 0);
    }
    rmSync(root + BINARY);
    assert.equal(runScript(call), 0);
  });

  it('stops our job if its condition may be broken, and the binary gives no answer', () => {
    const call = prepare({ ...OUR_START, isUp: false });
    script(BINARY, 'exit 1');
    assert.equal(runScript(call), 1);
    rmSync(root + BINARY);
    assert.equal(runScript(call), 1);
  });

  it('needs no answer for a job without a condition, or for our start of an instance that is up', () => {
    script(BINARY, 'kill -TERM $$');
    const migration = { ...MIGRATE, other: OUR_START.op };
    for (const given of [
      { ...START, isUp: false },
      FAILOVER,
      { opcode: 'SET_PARAMS' },
      migration,
      OUR_START,
    ]) {
      assert.equal(runScript(prepare(given)), 0, given.opcode);
    }
  });

  it("needs no answer for somebody else's opcode while one of ours waits, is done or was killed", () => {
    script(BINARY, 'exit 1');
    for (const { opcode, op } of [OUR_START, OUR_FAILOVER, OUR_MOVE]) {
      for (const files of [
        toJobFiles(112, op, 'waiting'),
        toJobFiles(112, op, 'success'),
        toJobFiles(112, op, 'running', 4_194_305),
        toJobFiles(112, forge('only-if:unmoved', opcode)),
      ]) {
        assert.equal(runScript(prepare({ opcode, isUp: false, files })), 0, JSON.stringify(files));
      }
    }
    assert.equal(runScript(prepare({ ...FAILOVER, op: { reason: toRapiReason('only-if:unmoved') } })), 0);
  });

  it('stops a failover without an answer if a job with a condition cannot be parsed', () => {
    script(BINARY, 'exit 1');
    const files = { [`${GANETI_DATA_DIR}/queue/job-111`]: '["web", "only-if:unmoved"' };
    assert.equal(runScript(prepare({ ...FAILOVER, files })), 1);
  });

  it('gives the next check its full time after a timeout', () => {
    // The exit code 137 stands for a timeout.
    const call = prepare(START);
    script(BINARY, 'exit 137');
    assert.equal(runScript(call), 0);

    script(BINARY, '[ "$1" = ganeti-hook ] && exit 65; exit 137');
    assert.equal(runScript(call), 1);
  });

  it('calls the binary on a node without jobs only while that node goes down', () => {
    script(BINARY, 'exit 65');
    const call = prepare({ ...START, files: GOING_DOWN });
    rmSync(`${root}/var/run/ganeti/livelocks`, { recursive: true });
    assert.equal(runScript(call), 1);

    rmSync(root + HOST_SHUTTING_DOWN_FILE);
    assert.equal(runScript(call), 0);
  });

  it('notes a migration under any name where the program looks for it, and nowhere else', () => {
    script(BINARY, 'exit 1');
    for (const name of [
      '../../canary',
      '..',
      '-x',
      'a b\n',
      '%s\\c',
      'é',
      'x'.repeat(255),
      'x'.repeat(256),
    ]) {
      const call = prepare({ ...MIGRATE, name });
      assert.equal(runScript(call), 0);

      const env = createRealEnv({ ...buildHookVariables(call), GANETI_HA_ROOT: root }, () => {});
      assert.equal(readInstanceHookFacts(env, name).migratedSeconds, UPTIME_SECONDS, name);
      assert.deepEqual(env.files.list(LAST_MIGRATION_TIMES_DIR), [encodeName(name)]);
      assert.equal(existsSync(`${root}/run/canary`), false);
    }
  });

  it('stops our job without an answer, even if JSON spells the name differently', () => {
    script(BINARY, 'exit 1');
    const name = 'a"b\\c';
    const op = { ...OUR_START.op, instance_name: name };
    assert.equal(runScript(prepare({ ...OUR_START, op, name, isUp: false })), 1);
  });

  it('notes when a migration begins, and withdraws the pass if it cannot', () => {
    script(BINARY, 'exit 1');
    assert.equal(runScript(prepare(MIGRATE)), 0);
    assert.equal(readFileSync(root + MIGRATED, 'utf8'), `${UPTIME_SECONDS}\n`);
    assert.equal(
      runScript(prepare({ ...MIGRATE, files: { [LAST_MIGRATION_TIMES_DIR]: 'not a folder' } })),
      0,
    );
    assert.equal(existsSync(root + INSTANCES_NEEDING_START_CHECK_FILE), false);
  });
});
