// When the node `a` gives way to `b`, on which Pacemaker runs the master role.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { MasterNameAnswer } from '../../../../src/ganeti/noded.ts';
import type { Ssconf } from '../../../../src/ganeti/ssconf.ts';
import {
  type FollowMasterTrigger,
  type MasterRoleHolder,
  mustFollowPacemakersMaster,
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
