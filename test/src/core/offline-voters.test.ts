import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { findObjection, type NodesWithoutVote, type VoterReport } from '../../../src/core/no-voting.ts';
import type { PeerAnswer } from '../../../src/core/votes.ts';
import type { MasterAnswer } from '../../../src/ganeti/noded.ts';

const NODES = ['h1', 'h2', 'h3', 'h4'];
const SILENT: PeerAnswer['report'] = { kind: 'silent', reason: 'no answer' };
const MINE = 12;

function confd(master: string, serial: number): PeerAnswer['report'] {
  return { kind: 'answered', master, serial };
}

function names(master: string): MasterAnswer {
  return { kind: 'names', master };
}

/** Returns why h1 must not start without the vote. `words` are the answers. By default all other nodes are fenced. */
function objection(
  words: Readonly<Record<string, Omit<VoterReport, 'peer'>>>,
  { offline = [], ...excluded }: Partial<NodesWithoutVote> & { readonly offline?: readonly string[] },
): string | undefined {
  const heard = Object.entries(words).map(([peer, word]) => ({ peer, ...word }));
  const all = { offlineMembers: [], absent: [], living: new Set(['h1']), ...excluded };
  const reason = findObjection(heard, all, { nodeList: NODES, offlineNodes: offline }, 'h1', MINE);
  return reason && `${reason.code} ${reason.what}; ${reason.remedy}`;
}

describe('a node that is not a member and not proven fenced', () => {
  const absent = ['h2'];

  it('allows --no-voting if it does not answer', () => {
    assert.equal(objection({ h2: { report: SILENT, noded: { kind: 'silent' } } }, { absent }), undefined);
  });

  it('allows --no-voting if it names this node or a fenced node as master', () => {
    for (const master of ['h1', 'h4']) {
      const words = { h2: { report: confd(master, MINE), noded: names(master) } };
      assert.equal(objection(words, { absent }), undefined);
    }
  });

  it('prevents --no-voting if it has a newer configuration', () => {
    const words = { h2: { report: confd('h1', MINE + 1), noded: names('h1') } };
    assert.match(
      objection(words, { absent }) ?? '',
      /^GNH103 h2 .* \(serial 13, here 12\); Let h2 take the role\.$/,
    );
  });

  it('prevents --no-voting if it names itself as master, even with an older configuration', () => {
    for (const report of [SILENT, confd('h2', MINE), confd('h2', MINE - 1)])
      assert.match(
        objection({ h2: { report, noded: names('h2') } }, { absent }) ?? '',
        /^GNH105 h2 .* names itself as/,
      );
    const byConfd = { h2: { report: confd('h2', MINE), noded: { kind: 'silent' } } } as const;
    assert.match(objection(byConfd, { absent }) ?? '', /names itself.*; Start Pacemaker on h2\.$/);
  });

  it('prevents --no-voting if it answers, but does not accept this node as a candidate', () => {
    const words = { h2: { report: SILENT, noded: { kind: 'refuses' } } } as const;
    assert.match(objection(words, { absent }) ?? '', /^GNH105 h2 .* answers, and does not accept this node/);
  });

  it('prevents --no-voting if it names another such node as master', () => {
    const words = {
      h2: { report: SILENT, noded: names('h3') },
      h3: { report: SILENT, noded: { kind: 'silent' } },
    } as const;
    assert.match(objection(words, { absent: ['h2', 'h3'] }) ?? '', /^GNH105 h2 .* names h3 as master;/);
  });
});

describe('several nodes without a vote', () => {
  it('prevent --no-voting, and the message names the node with the newest configuration', () => {
    const words = {
      h2: { report: SILENT, noded: names('h2') },
      h3: { report: confd('h3', MINE + 1), noded: names('h3') },
      h4: { report: confd('h3', MINE + 2), noded: names('h3') },
    };
    assert.match(objection(words, { absent: ['h2', 'h3', 'h4'] }) ?? '', /^GNH103 h4 .*Let h4 take/);
  });
});

describe('a node that is offline in Ganeti and not a member', () => {
  const gone = { absent: ['h2'], offline: ['h2'] };

  it('allows --no-voting if its configuration is older, or if its noded rejects this node', () => {
    const old = { h2: { report: confd('h2', MINE - 1), noded: names('h2') } };
    assert.equal(objection(old, gone), undefined);
    assert.equal(objection({ h2: { report: SILENT, noded: { kind: 'refuses' } } }, gone), undefined);
  });

  it('allows --no-voting if it names an old master that is still a member', () => {
    const words = { h2: { report: SILENT, noded: names('h3') } };
    assert.equal(objection(words, { ...gone, living: new Set(['h1', 'h3']) }), undefined);
  });

  it('prevents --no-voting if it names itself as master and its serial is unknown', () => {
    assert.match(objection({ h2: { report: SILENT, noded: names('h2') } }, gone) ?? '', /names itself/);
  });

  it("prevents --no-voting if it would help a fenced master to win Ganeti's vote", () => {
    const words = {
      h2: { report: SILENT, noded: names('h4') },
      h3: { report: SILENT, noded: names('h4') },
    };
    const both = { absent: ['h2', 'h3'], offline: ['h2', 'h3'] };
    assert.match(
      objection(words, both) ?? '',
      /^GNH105 h4 would win Ganeti's vote .*: h2, h3 name h4 as master;/,
    );
  });
});

describe('a member that is offline in the ssconf of this node, which may be outdated', () => {
  const offlineMembers = { offlineMembers: ['h2'], offline: ['h2'], living: new Set(['h1', 'h2']) };

  it('prevents --no-voting if it does not report the master', () => {
    for (const kind of ['silent', 'refuses'] as const)
      assert.match(
        objection({ h2: { report: SILENT, noded: { kind } } }, offlineMembers) ?? '',
        /does not report which node is master/,
      );
  });

  it('allows --no-voting if its configuration is older, or if it names a fenced master', () => {
    const old = { h2: { report: confd('h2', MINE - 1), noded: names('h2') } };
    assert.equal(objection(old, offlineMembers), undefined);
    assert.equal(objection({ h2: { report: SILENT, noded: names('h4') } }, offlineMembers), undefined);
  });

  it('prevents --no-voting with a newer configuration, but the remedy does not give it the role', () => {
    const words = { h2: { report: confd('h2', MINE + 1), noded: names('h2') } };
    assert.match(objection(words, offlineMembers) ?? '', /^GNH103 h2 .*; Bring the newest master back\.$/);
  });
});
