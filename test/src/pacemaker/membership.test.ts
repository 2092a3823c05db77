// Tests how Corosync's members, ring number and configuration are read.

import assert from 'node:assert/strict';
import { rmSync, utimesSync } from 'node:fs';
import { describe, it } from 'node:test';
import {
  COROSYNC_CONF_FILE,
  type CorosyncConf,
  readCorosyncConf,
} from '../../../src/pacemaker/corosync-conf.ts';
import {
  parseNodeList,
  queryCorosyncMembers,
  queryQuorum,
  readCibFingerprint,
  readCorosyncRingFingerprint,
  readRingSequence,
} from '../../../src/pacemaker/membership.ts';
import { summary } from '../env/results.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { capture } from './fixtures.ts';

const machine = scopedMachine();

describe("corosync's membership", () => {
  it('lists the members without lost nodes', () => {
    assert.deepEqual(parseNodeList(capture('crm_node/healthy.txt')), ['h1', 'h2', 'h3']);
    assert.deepEqual(parseNodeList(capture('crm_node/fenced.txt')), ['h1', 'h2']);
  });

  for (const text of ['error: Could not connect', '1 h1 resting', '1 h1 member extra', 'x h1 member']) {
    it(`is not read from "${text}"`, () => {
      assert.equal(parseNodeList(text), undefined);
    });
  }
});

describe('the query with crm_node', () => {
  it('reports an empty list as a failure, not as an empty cluster', async () => {
    machine.program('crm_node', 'crm-node');
    machine.put('/answers/members', '');
    assert.equal((await queryCorosyncMembers(machine.env, 5_000)).kind, 'failed');
  });

  it('returns the quorum, although Pacemaker 2.1.5 exits with 106 if there is none', async () => {
    for (const quorum of [true, false]) {
      machine.put('/answers/quorum', quorum ? '1\n' : '0\n');
      assert.deepEqual(await queryQuorum(machine.env, 5_000), { kind: 'ok', value: quorum });
    }
  });

  for (const behaviour of ['exits-1', 'hangs', 'prints-garbage']) {
    it(`returns neither members nor quorum from a crm_node that ${behaviour}`, async () => {
      machine.program('crm_node', behaviour);
      assert.equal((await queryCorosyncMembers(machine.env, 500)).kind, 'failed');
      assert.equal((await queryQuorum(machine.env, 500)).kind, 'unavailable');
    });
  }
});

const RING = '/var/lib/corosync/ringid_1';
const CIB = '/var/lib/pacemaker/cib/cib.xml';

describe('change detection from the files of corosync and Pacemaker', () => {
  /** Writes the ring sequence number as corosync does: eight bytes, the lowest first. */
  const ring = (hex: string): void => machine.put(RING, Buffer.from(hex, 'hex'));

  it('returns nothing when corosync and Pacemaker never ran', () => {
    assert.equal(readCorosyncRingFingerprint(machine.env), undefined);
    assert.equal(readRingSequence(machine.env), undefined);
    assert.equal(readCibFingerprint(machine.env), undefined);
  });

  it('reads the ring sequence number', () => {
    ring('0d00000000000000');
    assert.equal(readRingSequence(machine.env), 13);
    ring('0001000000000000');
    assert.equal(readRingSequence(machine.env), 256);
  });

  it('detects a new ring', () => {
    ring('0900000000000000');
    const before = readCorosyncRingFingerprint(machine.env);
    assert.equal(readCorosyncRingFingerprint(machine.env), before);
    ring('0d00000000000000');
    assert.notEqual(readCorosyncRingFingerprint(machine.env), before);
  });

  it('returns no sequence number when the file is truncated', () => {
    ring('0d00');
    assert.equal(readRingSequence(machine.env), undefined);
  });

  it('uses the newest of several ring files, and none when it is unclear which is the newest', () => {
    const otherRingFile = '/var/lib/corosync/ringid_7';
    ring('0d00000000000000');
    machine.put(otherRingFile, Buffer.alloc(8));
    const nowS = Date.now() / 1000;
    for (const [seconds, sequence] of [
      [nowS - 100, 13],
      [nowS - 10, undefined],
      [nowS + 100, undefined],
    ] as const) {
      utimesSync(machine.root + RING, nowS - 10, nowS - 10);
      utimesSync(machine.root + otherRingFile, seconds, seconds);
      assert.equal(readRingSequence(machine.env), sequence, `${seconds - nowS} s`);
    }
    utimesSync(machine.root + otherRingFile, nowS - 5, nowS - 5);
    assert.equal(readRingSequence(machine.env), 0);
    rmSync(machine.root + otherRingFile);
  });

  it('detects a changed CIB of the same size', () => {
    machine.put(CIB, '<cib/>');
    utimesSync(machine.root + CIB, 1000, 1000);
    const before = readCibFingerprint(machine.env);
    utimesSync(machine.root + CIB, 1000, 1001);
    assert.notEqual(readCibFingerprint(machine.env), before);
  });
});

describe('the configuration of corosync', () => {
  function read(totem: string, quorum: string, nodes = 3): CorosyncConf {
    const members = Array.from({ length: nodes }, (_, index) => `  node {\n    nodeid: ${index + 1}\n  }\n`);
    machine.put(
      COROSYNC_CONF_FILE,
      `# token: 1\ntotem {\n${totem}\n}\nquorum {\n${quorum}\n}\nnodelist {\n${members.join('')}}\n`,
    );
    const answer = readCorosyncConf(machine.env);
    return answer.kind === 'ok' ? answer.value : assert.fail(answer.message);
  }

  it('is unknown when the file is missing', () => {
    assert.equal(summary(readCorosyncConf(machine.env)), 'unknown: /etc/corosync/corosync.conf is missing');
  });

  it('ignores settings in the wrong section', () => {
    assert.equal(read('  two_node: 1', '', 2).twoNode, false);
    assert.equal(read('', '  device {\n    two_node: 1\n  }', 2).twoNode, false);
    assert.equal(read('', '  device {\n    two_node: 0\n  }\n  two_node:1', 2).twoNode, true);
  });

  for (const [totem, security] of [
    ['', 'none'],
    ['crypto_cipher: none\ncrypto_hash: none', 'none'],
    ['# crypto_hash: sha256\nsecauth: off', 'none'],
    ['crypto_hash: sha256', 'authenticated'],
    ['crypto_cipher: aes256\ncrypto_hash: sha256', 'encrypted'],
    ['secauth: on', 'encrypted'],
    ['crypto_cipher: none\nsecauth: on', 'authenticated'],
    ['secauth: on\ncrypto_cipher: none\ncrypto_hash: none', 'none'],
  ] as const) {
    it(`has the security "${security}" with ${JSON.stringify(totem)}`, () => {
      assert.equal(read(totem, '').security, security);
    });
  }

  it('has two_node and the names of other settings that affect quorum', () => {
    assert.equal(read('', '  two_node: 1', 2).twoNode, true);
    const off = read('', '  two_node: 0\n  last_man_standing: 0');
    assert.deepEqual(off, { security: 'none', twoNode: false, nodes: 3, others: [] });
    const device = '  device {\n    votes: 1\n    net {\n      host: q1\n    }\n  }\n  last_man_standing: 1';
    assert.deepEqual(read('  consensus: 6000', device).others, ['quorum.device', 'quorum.last_man_standing']);
    assert.deepEqual(read('', '  two_node: 1\n  wait_for_all: 1', 2).others, []);
    const apart = '  two_node: 1\n  wait_for_all: 0\n  expected_votes: 3';
    assert.deepEqual(read('', apart, 2).others, ['quorum.expected_votes', 'quorum.wait_for_all']);
  });
});
