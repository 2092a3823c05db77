// Tests how the answers of noded, QEMU and DRBD are combined into the answer of a node.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { NodeWithInstances } from '../../../src/ganeti/guest-config.ts';
import {
  askNodeForGuestsAndMirrors,
  canPollByStateFingerprint,
  type GuestQueryDetailLevel,
  listDrbdDisks,
  type NodeQueryContext,
  queryGuestStateFingerprint,
} from '../../../src/instances/ask-nodes.ts';
import type { NodeGuestsReport } from '../../../src/instances/facts.ts';
import { MIRRORED, RUNNING, type ScriptedCluster, SENDING, scriptedCluster } from './scripted-cluster.ts';

type Answered = Extract<NodeGuestsReport, { kind: 'answered' }>;

const VOLUME = 'disk-of-web';
const TWO_MIRRORS = { instances: [MIRRORED, { ...MIRRORED, name: 'db' }] };

function onNode<T>(
  cluster: ScriptedCluster,
  name: string,
  code: (access: NodeQueryContext, node: NodeWithInstances) => T | Promise<T>,
): Promise<T> {
  return cluster.withAccess((access) => code(access, access.config.nodes.get(name) ?? assert.fail(name)));
}

function expectAnswer(answer: NodeGuestsReport | undefined): Answered {
  return answer?.kind === 'answered' ? answer : assert.fail(`the answer is ${answer?.kind}`);
}

async function ask(
  cluster: ScriptedCluster,
  name: string,
  depth: GuestQueryDetailLevel = 'inspect',
): Promise<Answered> {
  return expectAnswer(
    await onNode(cluster, name, (access, node) => askNodeForGuestsAndMirrors(access, node, depth)),
  );
}

async function observeCopyOnH2(cluster: ScriptedCluster) {
  const { answers } = await cluster.observe();
  return expectAnswer(answers.get('h2')).drbd.get(VOLUME);
}

it('a node that rejects the master is told apart from one that fails', async () => {
  const cluster = await scriptedCluster();
  const askH3 = () =>
    onNode(cluster, 'h3', (access, node) => askNodeForGuestsAndMirrors(access, node, 'list'));
  cluster.sim.command('miss-new-certificates h3');
  assert.partialDeepStrictEqual(await askH3(), { kind: 'no-reply', isRefused: true });

  cluster.silence('h3');
  assert.deepEqual(await askH3(), { kind: 'no-reply', message: 'instance_list: no luck' });
});

it('a listing asks no QEMU, and a node without guests or mirrors runs no hook', async () => {
  const cluster = await scriptedCluster();
  const { guests, userDown } = await ask(cluster, 'h3', 'list');
  assert.deepEqual(
    [guests.get('web'), userDown],
    [{ node: 'h3', activity: 'listed', detail: 'listed' }, new Set()],
  );

  await ask(cluster, 'h2');
  assert.deepEqual(cluster.listCalls(/./), ['h2 instance_list']);
});

it('a QEMU is inspected even on a node on which Ganeti expects no guest', async () => {
  const cluster = await scriptedCluster();
  cluster.setProcess('h2', { ...SENDING, transferMs: 9 });
  const { guests } = await ask(cluster, 'h2');
  assert.deepEqual(guests.get('web'), {
    node: 'h2',
    activity: 'sending',
    detail: 'running',
    transferMs: 9,
    pid: 7,
    hasRuntime: true,
    hasTwoPrimaries: false,
  });
});

it('a QEMU without a pid file counts as a guest, unless its user has shut it down', async () => {
  const cluster = await scriptedCluster();
  cluster.setProcess('h3', RUNNING);
  cluster.reply('h3 instance_list', []);
  assert.partialDeepStrictEqual((await ask(cluster, 'h3')).guests.get('web'), {
    activity: 'unknown',
    isUnlisted: true,
  });

  cluster.setProcess('h3', { status: 'shutdown' });
  cluster.reply('h3 instance_list', []);
  assert.equal((await ask(cluster, 'h3')).guests.size, 0);
});

it('a listed guest is unknown if its QEMU or the hook does not answer', async () => {
  const cluster = await scriptedCluster();
  const ended = { poweredOff: ['b', 'c'], exitsAtReboot: ['c'] };
  cluster.replyFromHook('h3 report-guests', { guests: [], userDown: ['a'], ...ended });
  const answer = await ask(cluster, 'h3');
  assert.deepEqual(answer.guests.get('web'), {
    node: 'h3',
    activity: 'unknown',
    detail: 'QEMU does not answer',
  });
  assert.partialDeepStrictEqual(answer, { userDown: new Set(['a']), ...ended });

  cluster.fail('h3 report-guests');
  const { guests, userDown } = await ask(cluster, 'h3');
  assert.deepEqual([guests.get('web')?.detail, userDown], ['hooks_runner: no luck', undefined]);
});

it("a guest of another hypervisor is only listed, without the suffix of Xen's migration", async () => {
  const cluster = await scriptedCluster();
  cluster.reply('h3 instance_list', ['web', 'a--incoming', 'b--migratedaway', 'c--incoming.test']);
  const { guests } = await ask(cluster, 'h3');
  assert.deepEqual([...guests.keys()], ['web', 'a', 'b', 'c--incoming.test']);
  assert.equal(guests.get('a')?.activity, 'listed');
});

it('a guest has two primaries only if both ends of one of its own disks are primary', async () => {
  const cluster = await scriptedCluster(TWO_MIRRORS);
  for (const roles of ['Primary/Primary', 'Primary/Secondary', 'Secondary/Primary']) {
    cluster.setMirrors(
      'h3',
      [roles, 'Primary/Primary'].map((ends) => `cs:Connected ro:${ends} ds:UpToDate/UpToDate`),
    );
    const { guests } = await ask(cluster, 'h3');
    assert.equal(guests.get('web')?.hasTwoPrimaries, roles === 'Primary/Primary', roles);
  }
});

it('the disks of one instance are picked from those of its node', async () => {
  const disks = await onNode(await scriptedCluster(TWO_MIRRORS), 'h3', (_, node) =>
    listDrbdDisks(node, 'web'),
  );
  assert.deepEqual(
    disks.map(({ volume }) => volume),
    [VOLUME],
  );
});

it('a report of the mirrors counts only if it is complete', async () => {
  const cluster = await scriptedCluster({ instances: [MIRRORED] });
  const device = 'cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown';
  cluster.setMirrors('h3', [device], { format: 2, ahead: { [VOLUME]: 6 } });
  assert.partialDeepStrictEqual((await ask(cluster, 'h3')).drbd.get(VOLUME), {
    device: { connection: 'StandAlone' },
    aheadSinceMs: 6,
  });

  cluster.replyFromHook('h3 report-mirrors', ` 0: ${device} C r-----`);
  assert.equal((await ask(cluster, 'h3')).drbd.size, 0);

  cluster.fail('h3 report-mirrors');
  assert.equal((await ask(cluster, 'h3')).drbd.size, 0);
});

it('a fingerprint is used only for a node with mirrors, in a cluster with nothing but KVM', async () => {
  const cluster = await scriptedCluster({ instances: [MIRRORED] });
  assert.equal(await onNode(cluster, 'h3', canPollByStateFingerprint), true);
  assert.equal(await onNode(cluster, 'h1', canPollByStateFingerprint), false);

  cluster.setConfigField('enabled_hypervisors', ['kvm', 'xen-pvm']);
  assert.equal(await onNode(cluster, 'h3', canPollByStateFingerprint), false);
});

it('a broken hook gives no fingerprint, but only an unreachable node counts as silent', async () => {
  const cluster = await scriptedCluster();
  cluster.replyFromHook('h3 take-fingerprint', 'a\\nb\\ncomplete');
  assert.deepEqual(await onNode(cluster, 'h3', queryGuestStateFingerprint), {
    kind: 'taken',
    text: 'a\\nb\\ncomplete',
  });

  cluster.replyFromHook('h3 take-fingerprint', 'a\\nb');
  assert.deepEqual(await onNode(cluster, 'h3', queryGuestStateFingerprint), { kind: 'none' });

  cluster.fail('h3 take-fingerprint');
  assert.deepEqual(await onNode(cluster, 'h3', queryGuestStateFingerprint), { kind: 'none' });

  cluster.sim.command('kill-daemon h2 noded');
  assert.equal((await onNode(cluster, 'h2', queryGuestStateFingerprint)).kind, 'no-reply');
});

it('the metadata of a copy without a device is read if its peer is silent', async () => {
  const cluster = await scriptedCluster({ instances: [MIRRORED] });
  cluster.silence('h3');
  cluster.setMirrors('h2', []);
  for (const [incomplete, outdated, expected] of [
    [[0], [0], 'Inconsistent'],
    [[1], [0], 'Outdated'],
    [[1], [1], undefined],
  ]) {
    cluster.replyFromHook('h2 inspect-copies', { incomplete, outdated });
    assert.equal((await observeCopyOnH2(cluster))?.storedDisk, expected);
  }
  assert.partialDeepStrictEqual(cluster.findCall('h2 inspect-copies'), {
    request: { copies: [{ minor: 0, metaVolume: `xenvg/${VOLUME}_meta` }] },
    timeoutMs: 5_000,
  });

  cluster.fail('h2 inspect-copies');
  assert.equal((await observeCopyOnH2(cluster))?.storedDisk, undefined);
});

it('no metadata is read for a copy that can connect, has a device, or was not reported', async () => {
  const cluster = await scriptedCluster({ instances: [MIRRORED] });
  cluster.setMirrors('h2', []);
  await cluster.observe();
  assert.deepEqual(cluster.listCalls(/inspect-copies/), []);

  cluster.silence('h2');
  await cluster.observe();
  assert.deepEqual(cluster.listCalls(/inspect-copies/), []);

  cluster.fail('h3 report-mirrors');
  await cluster.observe();
  assert.deepEqual(cluster.listCalls(/inspect-copies/), []);
});

it('the unrecorded writes of version 0.2.0 on an idle copy still make the copy on its offline peer outdated', async () => {
  const cluster = await scriptedCluster({ instances: [MIRRORED], offline: ['h2'] });
  cluster.setMirrors('h2', []);
  cluster.setMirrors('h3', [], { unrecorded: { [VOLUME]: 6 } });
  cluster.reply('h2 instance_list', []);
  cluster.replyFromHook('h3 inspect-copies', { incomplete: [], outdated: [] });

  const { instances } = await cluster.observe();
  assert.deepEqual(cluster.listCalls(/inspect-copies/), ['h3 inspect-copies']);
  assert.deepEqual(instances.get('web')?.badCopies, [
    { node: 'h3', kind: 'doubtful', sinceMs: undefined },
    { node: 'h2', kind: 'outdated', sinceMs: 6 },
  ]);
});
