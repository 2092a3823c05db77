// When the node `a` gives way to `b`, on which Pacemaker runs the master role.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { MasterNameAnswer } from '../../../../src/ganeti/noded.ts';
import type { Ssconf } from '../../../../src/ganeti/ssconf.ts';
import {
  type FollowMasterTrigger,
  findUnknownSuccessor,
  type MasterRoleHolder,
  mustFollowPacemakersMaster,
  type VacantRoleFacts,
} from '../../../../src/master/rules/follow.ts';
import { snapshotOf } from '../../cluster/rules/small-snapshot.ts';

const OCCASIONS: readonly FollowMasterTrigger[] = ['claim', 'join', 'routine'];

const noded = (answer: MasterNameAnswer) => ({ noded: new Map([['b', answer]]) });
const confd = (master: string): Pick<MasterRoleHolder, 'peerAnswers'> => ({
  peerAnswers: [{ peer: 'b', report: { kind: 'answered', master, serial: 1 } }],
});

const WORKING: MasterRoleHolder = {
  node: 'b',
  isMonitored: true,
  role: { kind: 'ok', value: { role: 'candidate', serial: 1 } },
  ...confd('b'),
  ...noded({ kind: 'names', master: 'b' }),
};
const OFFLINE = { role: { kind: 'ok', value: { role: 'offline', serial: 1 } } } as const;
const SILENT = noded({ kind: 'no-reply' });

const CASES: readonly (readonly [
  string,
  Partial<Ssconf>,
  Partial<MasterRoleHolder>,
  readonly FollowMasterTrigger[],
])[] = [
  ['an old master that is still online follows only instead of claiming the role', {}, {}, ['claim']],
  ['an offline node always follows', {}, OFFLINE, OCCASIONS],
  ['an offline node follows although noded on the holder is down', {}, { ...OFFLINE, ...SILENT }, OCCASIONS],
  [
    'a rejected certificate shows that the holder is up',
    {},
    { peerAnswers: [], ...noded({ kind: 'rejects-certificate' }) },
    ['claim'],
  ],
  ['a holder without noded may have missed a manual failover', {}, SILENT, []],
  ['a holder in maintenance mode may have missed it, too', {}, { isMonitored: false }, []],
  ['a holder that was not asked is not followed', {}, { noded: new Map() }, []],
  [
    'a holder whose noded names another master is not followed',
    {},
    { ...OFFLINE, ...noded({ kind: 'names', master: 'c' }) },
    [],
  ],
  [
    'a holder whose ConfD alone answers, with another master, is not followed',
    {},
    { ...OFFLINE, ...SILENT, ...confd('c') },
    [],
  ],
  ['a node that Ganeti will update leaves that to Ganeti', { masterNode: 'c' }, {}, []],
  [
    'a node that rejects the holder follows when it joins',
    { masterNode: 'c', masterCandidates: ['a', 'c'] },
    {},
    ['claim', 'join'],
  ],
  [
    'a node that has given way in a fork also follows the next master',
    { masterNode: 'c', masterCandidates: ['a'] },
    {},
    OCCASIONS,
  ],
];

for (const [title, files, holder, expected] of CASES) {
  test(title, () => {
    const ssconf = { ...snapshotOf().ssconf, masterNode: 'a', masterCandidates: ['a', 'b', 'c'], ...files };
    const follows = (occasion: FollowMasterTrigger) =>
      mustFollowPacemakersMaster({ me: 'a', ssconf }, { ...WORKING, ...holder }, occasion);
    assert.deepEqual(OCCASIONS.filter(follows), expected);
  });
}

/** `c` has a newer configuration from the dead master `b`, in which `a` is offline. */
const VACANT: VacantRoleFacts = {
  peerAnswers: [
    { peer: 'd', report: { kind: 'answered', master: 'a', serial: 4 } },
    { peer: 'c', report: { kind: 'answered', master: 'b', serial: 6 } },
  ],
  ...OFFLINE,
  mySerial: 5,
  gone: ['b'],
};

const SUCCESSOR_CASES: readonly (readonly [string, Partial<Ssconf>, Partial<VacantRoleFacts>, string?])[] = [
  ['an old master yields to a successor that it does not know', {}, {}, 'c'],
  ['a node that names the dead master yields', { masterNode: 'b' }, {}, 'c'],
  ['a node without a configuration yields', { masterNode: 'b' }, { mySerial: undefined }, 'c'],
  ['a node whose own master may be alive does not yield', { masterNode: 'd' }, {}],
  ['no node yields while the newer master may be alive', {}, { gone: ['d'] }],
  ['a known successor is left to claim the vote', { masterCandidates: ['a', 'b', 'c'] }, {}],
  ['no node yields to the other side of a fork', { masterCandidates: ['a'] }, {}],
  ['no node yields to a configuration that is not newer', {}, { mySerial: 6 }],
  ['a node that is online there does not yield', {}, { role: WORKING.role }],
  ['a node whose role there is unknown does not yield', {}, { role: { kind: 'unknown', reason: 'silent' } }],
  ['no node yields without an answer', {}, { peerAnswers: [] }],
];

for (const [sentence, own, changes, expected] of SUCCESSOR_CASES) {
  test(sentence, () => {
    const ssconf = { ...snapshotOf().ssconf, masterNode: 'a', masterCandidates: ['a', 'b'], ...own };
    assert.equal(findUnknownSuccessor({ me: 'a', ssconf }, { ...VACANT, ...changes }), expected);
  });
}
