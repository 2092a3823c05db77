// When a write to the CIB counts as committed, and whose guards are removed.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { saveConnectionHistories } from '../../../src/drbd/devices.ts';
import {
  checkQuorumForCibWrite,
  commitCibProperties,
  queryNewerDataRecords,
  releaseWriteGuards,
  requestNewWriteGuards,
} from '../../../src/drbd/store.ts';
import { DONE, failure } from '../../../src/env/attempt.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { deviceOf } from './devices.ts';
import { DrbdHost, GUARDED, OWN, RAISE, recordOf, SET_OWN } from './host.ts';

const RECORD = [`ganeti-ha-${OWN}`, recordOf('a')] as const;
const TWO_GUARDS = { ...GUARDED, 'drbd-guard-b': 'guarded' };

const listGuarded = ({ properties }: DrbdHost) =>
  ['a', 'b', 'c'].filter((node) => properties.has(`drbd-guard-${node}`));

for (const command of ['crm_node -q', 'crm_node --list', 'crm_mon']) {
  it(`a node has no write quorum if ${command} fails`, async () => {
    const host = new DrbdHost('primary');
    host.failing = new RegExp(command);
    assert.deepEqual(await checkQuorumForCibWrite(host.env), {
      ...failure('Pacemaker does not answer on this node'),
      remedy: [{ text: 'If it is stopped, run', command: 'systemctl start pacemaker' }],
    });
  });
}

describe('a commit', () => {
  for (const [step, failing] of [
    ['the write', /--xml-pipe/],
    ['reading it back', /--query .*crm_config/],
    ['raising admin_epoch', /--xml-text/],
  ] as const) {
    it(`fails if ${step} fails, even if the local CIB has the record`, async () => {
      const host = new DrbdHost('primary', { [OWN]: recordOf('a') });
      host.failing = failing;
      assert.equal((await commitCibProperties(host.env, [RECORD])).kind, 'failed');
      assert.ok(!host.changes.includes(RAISE));
    });
  }

  it('fails if only one of its properties has been replaced', async () => {
    const host = new DrbdHost('primary');
    host.afterWrite = () => host.properties.delete(OWN);
    assert.equal(
      (await commitCibProperties(host.env, [RECORD, ['ganeti-ha-other', 'value']])).kind,
      'failed',
    );
  });

  it('ends only when Pacemaker has saved the record and the new admin_epoch', async () => {
    const { env } = new DrbdHost('primary');
    const versions = [
      '<cib admin_epoch="0" epoch="7"/>',
      '<cib admin_epoch="999" epoch="6"/>',
      '<cib admin_epoch="999" epoch="7"/>',
    ];
    const sleep = async (): Promise<void> => void env.files.write(CIB_FILE, versions.shift() ?? '');
    await sleep();

    const committed = await commitCibProperties(
      { ...env, clock: { ...env.clock, monotonic: () => 0, sleep } },
      [RECORD],
    );
    assert.deepEqual([committed.kind, versions], ['ok', []]);
  });

  it('of a majority keeps the guard of an absent node', async () => {
    const host = new DrbdHost('waiting', TWO_GUARDS);
    host.nodes.b = { online: false };
    await commitCibProperties(host.env, [RECORD]);
    assert.deepEqual(host.changes, [SET_OWN, RAISE]);
  });
});

describe('one of two nodes that commits alone', () => {
  function loneHost(): DrbdHost {
    const host = new DrbdHost('waiting', TWO_GUARDS);
    host.nodes = { a: {}, b: { online: false } };
    return host;
  }

  it("marks the other's records as incomplete before its own CIB wins", async () => {
    const host = loneHost();
    await commitCibProperties(host.env, [RECORD]);
    assert.deepEqual(
      host.changes,
      [SET_OWN, 'set drbd-guard-b incomplete', 'set drbd-guard-c incomplete', RAISE],
      'c has had no guard',
    );
  });

  it('fails if it cannot mark them', async () => {
    const host = loneHost();
    host.afterWrite = () => {
      host.failing = /--xml-pipe/;
    };
    assert.deepEqual(
      [(await commitCibProperties(host.env, [RECORD])).kind, host.changes],
      ['failed', [SET_OWN]],
    );
  });

  it("fails if it cannot list Ganeti's nodes", async () => {
    const host = loneHost();
    host.env.files.remove('/var/lib/ganeti/ssconf_node_list');
    assert.deepEqual(
      [(await commitCibProperties(host.env, [RECORD])).kind, host.changes],
      ['failed', [SET_OWN]],
    );
  });

  it('keeps that guard if it has met the other node since its boot', async () => {
    const host = loneHost();
    saveConnectionHistories(host.env, [deviceOf('secondary')]);
    await commitCibProperties(host.env, [RECORD]);
    assert.deepEqual(host.changes, [SET_OWN, RAISE]);
  });
});

describe('the release of guards', () => {
  for (const [state, others] of [
    ['offline', { b: { online: false } }],
    ['unclean', { b: { unclean: true } }],
    ['unknown to Pacemaker', {}],
  ] as const) {
    it(`leaves out a node that is ${state}`, async () => {
      const host = new DrbdHost('primary', { ...TWO_GUARDS, 'drbd-guard-c': 'guarded' });
      host.nodes = { a: {}, c: {}, ...others };
      assert.deepEqual([await releaseWriteGuards(host.env), listGuarded(host)], [DONE, ['b']]);
    });
  }

  it('leaves the mark for incomplete records to its own node', async () => {
    const host = new DrbdHost('primary', { ...GUARDED, 'drbd-guard-b': 'incomplete' });
    assert.deepEqual([await releaseWriteGuards(host.env), listGuarded(host)], [DONE, ['b']]);
    assert.deepEqual([await releaseWriteGuards(host.env, 'b'), listGuarded(host)], [DONE, []]);
  });

  it('writes nothing for a node that has no guard', async () => {
    const host = new DrbdHost('primary', TWO_GUARDS);
    assert.deepEqual([await releaseWriteGuards(host.env, 'c'), host.changes], [DONE, []]);
  });

  it('writes nothing without quorum', async () => {
    const host = new DrbdHost('primary', TWO_GUARDS);
    host.pacemaker = 'no quorum';
    assert.deepEqual([(await releaseWriteGuards(host.env, 'a')).kind, host.changes], ['failed', []]);
  });

  it('frees no node while the others may still rely on its guard', async () => {
    const host = new DrbdHost('primary', TWO_GUARDS);
    host.failing = /--xml-text/;
    assert.deepEqual([(await releaseWriteGuards(host.env)).kind, listGuarded(host)], ['failed', ['a', 'b']]);
  });

  it('has nothing to do without Pacemaker', async () => {
    const host = new DrbdHost('primary');
    host.pacemaker = 'stopped';
    assert.deepEqual(await releaseWriteGuards(host.env), DONE);
  });
});

it('a node whose lease has lapsed also distrusts a peer that is online, but about to be fenced', async () => {
  const host = new DrbdHost('primary', { ...TWO_GUARDS, 'drbd-guard-c': 'incomplete' });
  host.nodes = { a: {}, b: { unclean: true }, c: {} };
  const { value: state } = await checkQuorumForCibWrite(host.env);
  const records = await queryNewerDataRecords(host.env);
  assert.ok(state && records);

  assert.deepEqual(await requestNewWriteGuards(host.env, state, records, 'a'), DONE);
  assert.deepEqual(host.changes, ['set drbd-guard-b releasing', RAISE]);
});
