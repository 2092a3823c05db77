// Tests the gate, and the file with which the daemon tells the hook which instances need a full check.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  HOST_SHUTTING_DOWN_FILE,
  INSTANCES_NEEDING_START_CHECK_FILE,
  MASTER_STARTED_MARKER_FILE,
} from '../../../src/env/paths.ts';
import { FORCED_JOB_REASON } from '../../../src/ganeti/job-preconditions.ts';
import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import { runOpcodeSafetyGate, writeInstancesNeedingStartCheck } from '../../../src/instances/gate.ts';
import { OBSERVE_ONLY_TAG } from '../../../src/permissions/rules/observe-only.ts';
import { buildHookVariables } from '../../simulator/ganeti/hook-variables.ts';
import { putRunningOpcode } from './running-opcode.ts';
import {
  FENCED,
  MIRRORED,
  membershipWith,
  opcode,
  RUNNING,
  type ScriptedCluster,
  scriptedCluster,
  submittedBy,
} from './scripted-cluster.ts';

const START = opcode('INSTANCE_STARTUP');
const FAILOVER = opcode('INSTANCE_FAILOVER');
const FAILOVER_WITHOUT_CONSISTENCY = { ...FAILOVER, ignore_consistency: true };
const RAPI = submittedBy('gnt:library:rlib2', FORCED_JOB_REASON);
const PASSED = 'passed';
const REPLACED = /another node has become the master/;

/** Writes the gate file, and returns its lines after the header. */
async function publish(cluster: ScriptedCluster, membership = membershipWith()) {
  await cluster.withSnapshot((snapshot, env) => writeInstancesNeedingStartCheck(env, snapshot, 41_999), {
    membership,
  });
  return cluster.disk.read(INSTANCES_NEEDING_START_CHECK_FILE).value?.split('\n').slice(1, -1);
}

/** Runs the gate for an opcode on `web`, and returns `PASSED` or the text of the refusal. */
async function askGate(
  cluster: ScriptedCluster,
  op: Opcode,
  { isInDoubt = true, hasJob = true } = {},
): Promise<string> {
  if (hasJob) putRunningOpcode(cluster.disk, op);
  const name = String(op.instance_name);
  const vars = buildHookVariables({ op, name, primary: 'h3', isUp: false });

  const answer = await cluster.run((env) => runOpcodeSafetyGate({ ...env, vars }, name, isInDoubt));
  return answer.kind === 'nothing' ? PASSED : answer.text;
}

async function withStrayGuest(tags: string[] = []): Promise<ScriptedCluster> {
  const cluster = await scriptedCluster({ tags });
  cluster.setProcess('h2', RUNNING);
  return cluster;
}

it('the gate file has the second in which the pass began, and lists no node that is merely silent', async () => {
  const cluster = await scriptedCluster();
  cluster.silence('h2', 'h3');
  await publish(cluster, membershipWith({ h2: FENCED }));
  assert.match(
    cluster.disk.read(INSTANCES_NEEDING_START_CHECK_FILE).value ?? '',
    /^\d+ \d+ 41\ndoubt web\ndead h2\n$/,
  );
});

it('a gate file that cannot be replaced is removed', async () => {
  const cluster = await scriptedCluster();
  assert.deepEqual(await publish(cluster), []);

  cluster.sim.command('run-full h1');
  assert.equal(await publish(cluster), undefined);
});

it('an instance is in doubt once its migration has begun', async () => {
  const cluster = await scriptedCluster();
  cluster.addJob(START, 'running');
  cluster.addJob(opcode('INSTANCE_MIGRATE'), 'waiting');
  assert.deepEqual(await publish(cluster), []);

  cluster.addJob(opcode('INSTANCE_MIGRATE'), 'running');
  assert.deepEqual(await publish(cluster), ['doubt web']);
});

it('an instance on an offline node is in doubt until that node is dead', async () => {
  const cluster = await scriptedCluster({ offline: ['h2', 'h3'], not_vm_capable: ['h2'] });
  cluster.setProcess('h3', RUNNING);
  assert.deepEqual(await publish(cluster), ['doubt web']);

  cluster.silence('h3');
  assert.deepEqual(await publish(cluster, membershipWith({ h3: FENCED })), ['dead h3']);
});

it('an instance that was not observed is in doubt', async () => {
  const cluster = await scriptedCluster();
  await cluster.withSnapshot((snapshot, env) =>
    writeInstancesNeedingStartCheck(env, { ...snapshot, instances: new Map() }, 0),
  );
  assert.match(cluster.disk.read(INSTANCES_NEEDING_START_CHECK_FILE).value ?? '', /doubt web/);
});

it('a second copy is refused, which only the command line can override', async () => {
  const cluster = await withStrayGuest();
  assert.match(await askGate(cluster, START), /process on h2.*gnt-ha status --all.*--reason=ha-force/);
  assert.match(await askGate(cluster, { ...START, ...RAPI }), /RAPI cannot override/);
  assert.equal(await askGate(cluster, { ...START, ...submittedBy('gnt:user', FORCED_JOB_REASON) }), PASSED);
});

it('the nodes are asked only where the job runs, for an instance in doubt that it may start', async () => {
  const cluster = await withStrayGuest();
  assert.equal(await askGate(cluster, START, { hasJob: false }), PASSED);
  assert.equal(await askGate(cluster, START, { isInDoubt: false }), PASSED);
  assert.equal(await askGate(cluster, opcode('INSTANCE_SET_PARAMS')), PASSED);
});

it('our own start is refused if somebody has stopped the instance meanwhile', async () => {
  const op = { ...START, ...submittedBy('gnt-ha', 'only-if:instance-up') };
  assert.match(await askGate(await scriptedCluster(), op), /somebody has stopped it/);
});

it('a node that is shutting down gets no guest, but allows cleanups and other opcodes', async () => {
  const cluster = await scriptedCluster();
  cluster.disk.put(HOST_SHUTTING_DOWN_FILE, 'h3\n');
  const ask = (name: string, fields = {}) =>
    askGate(cluster, opcode(`INSTANCE_${name}`, fields), { hasJob: false });

  for (const name of ['STARTUP', 'FAILOVER', 'MIGRATE', 'MOVE']) {
    assert.match(await ask(name), /h3 is about to reboot/);
  }
  for (const name of ['FAILOVER', 'MIGRATE']) assert.equal(await ask(name, { cleanup: true }), PASSED);
  assert.equal(await ask('REBOOT'), PASSED);
});

it('in observe mode only our own jobs and those of a replaced master are refused', async () => {
  const cluster = await withStrayGuest([OBSERVE_ONLY_TAG]);
  assert.equal(await askGate(cluster, START), PASSED);
  assert.match(await askGate(cluster, { ...START, ...submittedBy('gnt-ha') }), /could run twice/);

  cluster.sim.command('name-master h2 h1');
  assert.match(await askGate(cluster, START, { isInDoubt: false }), REPLACED);
});

it('a master is replaced by a candidate whose configuration is as new, or has that master offline', async () => {
  const cluster = await scriptedCluster();
  cluster.forkConfig('h2', { serialLead: -1 });
  assert.equal(await askGate(cluster, START), PASSED);

  cluster.forkConfig('h2', { serialLead: -1, isH1Offline: true });
  assert.match(await askGate(cluster, START), REPLACED);

  cluster.forkConfig('h2');
  assert.match(await askGate(cluster, START), REPLACED);

  cluster.sim.ganeti.corruptSsconf('h1', 'master_candidates', 'h1\nh3\n');
  assert.equal(await askGate(cluster, START), PASSED);
});

it("a master that holds Pacemaker's role does not count as replaced", async () => {
  const cluster = await scriptedCluster();
  cluster.forkConfig('h2');
  cluster.disk.put(MASTER_STARTED_MARKER_FILE, '');
  assert.equal(await askGate(cluster, START), PASSED);
});

it('a failover that would not stop the guest on its primary node is refused', async () => {
  const cluster = await scriptedCluster();
  assert.equal(await askGate(cluster, FAILOVER_WITHOUT_CONSISTENCY), PASSED);
  assert.match(await askGate(cluster, opcode('INSTANCE_SET_PARAMS', { pnode: 'h2' })), /process on h3/);

  cluster.silence('h3');
  assert.equal(await askGate(cluster, FAILOVER), PASSED);
  assert.match(await askGate(cluster, FAILOVER_WITHOUT_CONSISTENCY), /may still run on h3.*gnt-ha fence h3/);
});

it('the offline flag of a silent node is not trusted, even while Pacemaker does not answer', async () => {
  const cluster = await scriptedCluster({ offline: ['h3'] });
  cluster.silence('h3');
  assert.match(await askGate(cluster, FAILOVER), /may still run on h3/);

  cluster.sim.command('kill-cluster h1 h2 h3');
  assert.match(await askGate(cluster, FAILOVER), /may still run on h3.*--reason=ha-force/);

  cluster.setProcess('h3', RUNNING);
  assert.match(await askGate(cluster, FAILOVER), /process on h3/);
});

it('a failover to an outdated copy is refused with advice about that copy', async () => {
  const cluster = await scriptedCluster({ instances: [MIRRORED] });
  cluster.setMirrors('h2', ['cs:StandAlone ro:Secondary/Unknown ds:Outdated/DUnknown']);
  assert.match(await askGate(cluster, FAILOVER), /copy on h2 lacks the latest writes.*--accept-old-copy web/);
});

it('a gate that lacks the instance, config.data or ssconf keeps no guest down', async () => {
  const cluster = await withStrayGuest();
  assert.equal(await askGate(cluster, { ...START, instance_name: 'gone' }), PASSED);

  cluster.hideConfig();
  assert.equal(await askGate(cluster, FAILOVER_WITHOUT_CONSISTENCY), PASSED);

  cluster.sim.command('remove-ssconf h1 master_node');
  assert.equal(await askGate(cluster, START), PASSED);
});

it('if luxid fails, only a RAPI job that meets a timeout is refused', async () => {
  const cluster = await scriptedCluster();
  cluster.sim.command('hang-daemon h1 luxid');
  assert.equal(await askGate(cluster, START), PASSED);
  assert.match(await askGate(cluster, { ...START, ...RAPI }), /luxid is too slow/);

  cluster.sim.command('spoil-daemon h1 luxid');
  assert.equal(await askGate(cluster, { ...START, ...RAPI }), PASSED);
});
