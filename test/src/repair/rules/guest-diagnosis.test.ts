// How the answers of the nodes correct a diagnosis that knows only the states of the nodes.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ObservedMirror, UnusableDrbdCopy } from '../../../../src/instances/facts.ts';
import { advise, formatRemedy } from '../../../../src/problems/remedy.ts';
import type { InstanceDiagnosis, RepairInstance, RepairNode } from '../../../../src/repair/facts.ts';
import { refineDiagnosisByGuestState } from '../../../../src/repair/rules/guest-diagnosis.ts';
import { INSTANCE_STATES, instance } from '../small-cluster.ts';

const because = 'so expected';

/** The state of the primary node, and the diagnosis that follows from the states of the nodes. */
const EXPECTED = {
  healthy: ['online', { kind: 'healthy', because }],
  secondary: ['online', { kind: 'broken', step: 'replace-secondary', type: 'fix-storage', because }],
  migrate: ['drained', { kind: 'broken', step: 'migrate', type: 'migrate', because }],
  failover: ['dead', { kind: 'broken', step: 'failover', type: 'failover', because }],
  reinstall: ['dead', { kind: 'broken', step: 'reinstall', type: 'reinstall', because }],
  blocked: ['unknown', { kind: 'blocked', rule: 'node-unknown', remedy: advise('Wait.'), because }],
} as const satisfies Readonly<Record<string, readonly [RepairNode['state'], InstanceDiagnosis]>>;

type Kind = keyof typeof INSTANCE_STATES;

type Given = Partial<RepairInstance> & Partial<ObservedMirror> & Pick<RepairNode, 'noStart'>;

const badOn = (node: string, kind: UnusableDrbdCopy['kind'] = 'outdated') =>
  ({ mirror: 'behind', badCopies: [{ node, kind, sinceMs: 1_700_000_000_000 }] }) as const;

function apply(expected: keyof typeof EXPECTED, kind: Kind, given: Given = {}): InstanceDiagnosis {
  const [state, diagnosis] = EXPECTED[expected];
  const { mirror = 'none', noStart, badCopies, givenUp, apart, ...rest } = given;
  const observed = {
    state: INSTANCE_STATES[kind],
    mirror,
    badCopies,
    ...(givenUp && { givenUp }),
    ...(apart && { apart }),
  };
  const web1 = instance('web1', { template: 'drbd', secondary: 'h3.lab.test', observed, ...rest });
  return refineDiagnosisByGuestState(diagnosis, web1, { name: web1.primary, group: 'uuid', state, noStart });
}

function nameOf(diagnosis: InstanceDiagnosis): string {
  if (diagnosis.kind === 'healthy') return 'healthy';
  return diagnosis.kind === 'broken' ? diagnosis.step : diagnosis.rule;
}

/** Rows: the state of the instance. Columns: the keys of EXPECTED. */
const TABLE = `
  running      healthy       replace-secondary  migrate       node-running  node-running  node-unknown
  stopped      healthy       replace-secondary  migrate       failover      reinstall     node-unknown
  user-down    healthy       replace-secondary  user-down     user-down     user-down     node-unknown
  down         start         start              migrate       failover      reinstall     node-unknown
  paused       not-running   replace-secondary  migrate       node-running  node-running  node-unknown
  busy         busy          replace-secondary  migrate       failover      reinstall     node-unknown
  interrupted  migration     migration          migration     migration     migration     migration
  twice        runs-twice    runs-twice         runs-twice    runs-twice    runs-twice    runs-twice
  unknown      not-observed  not-observed       not-observed  not-observed  not-observed  node-unknown
`;

describe('the diagnosis of an observed instance', () => {
  it('is that of the table for each state', () => {
    const columns = Object.keys(EXPECTED) as readonly (keyof typeof EXPECTED)[];
    const decided = Object.values(INSTANCE_STATES).map(({ kind }) =>
      [kind, ...columns.map((expected) => nameOf(apply(expected, kind)))].join(' '),
    );
    const rows = TABLE.trim().split('\n');
    assert.deepEqual(
      decided,
      rows.map((row) => row.trim().replaceAll(/ +/g, ' ')),
    );
  });

  it('is healthy only with a mirror that was seen in sync', () => {
    const mirrors = [
      { mirror: 'in-sync' },
      { mirror: 'syncing' },
      badOn('h3.lab.test'),
      { mirror: 'unknown' },
    ] as const;
    assert.deepEqual(
      mirrors.map((mirror) => nameOf(apply('healthy', 'running', mirror))),
      ['healthy', 'mirror-behind', 'mirror-behind', 'not-observed'],
    );
  });

  it('says why an instance that is down is not started', () => {
    const diagnosis = apply('healthy', 'down', {
      noStart: { kind: 'watcher-paused', because: 'ganeti-watcher is paused' },
    });
    assert.equal(nameOf(diagnosis), 'not-running');
    assert.match(diagnosis.because, /not started, because ganeti-watcher is paused$/);
  });

  it('names the command that ends the copy which Ganeti does not expect', () => {
    assert.match(
      adviceOf(apply('healthy', 'twice', { primary: 'h8.lab.test' })),
      /gnt-ha repair --stop-copy h9\.lab\.test web1$/,
    );
  });
});

describe('an instance that is down during its resync', () => {
  const RESYNC = { mirror: 'syncing', badCopies: [{ node: 'h3.lab.test', kind: 'incomplete' }] } as const;

  it('is started on its drained node', () => assert.equal(nameOf(apply('migrate', 'down', RESYNC)), 'start'));

  it('is neither started on its dead node, nor fails over with consent', () => {
    assert.equal(nameOf(apply('failover', 'down', { ...RESYNC, mayUseOldCopy: true })), 'bad-copy');
  });
});

describe('an instance whose other copy is old', () => {
  const OLD = badOn('h3.lab.test');
  const DOUBTFUL = badOn('h3.lab.test', 'doubtful');
  const SWAPPED = { primary: 'h2.lab.test', ...badOn('h2.lab.test') };
  const ACCEPTED = { ...OLD, mayUseOldCopy: true };

  for (const [title, expected, kind, given, name] of [
    ['does not fail over', 'failover', 'down', OLD, 'old-copy'],
    ['does not fail over while it is stopped', 'failover', 'stopped', OLD, 'old-copy'],
    ['is not moved while it is paused', 'migrate', 'paused', OLD, 'mirror-behind'],
    ['fails over with consent', 'failover', 'down', ACCEPTED, 'failover'],
    ['does not fail over if writes only may be missing', 'failover', 'down', DOUBTFUL, 'old-copy'],
    [
      'fails over to a doubtful copy with consent',
      'failover',
      'down',
      { ...DOUBTFUL, mayUseOldCopy: true },
      'failover',
    ],
    [
      'does not fail over while nothing is known about that copy',
      'failover',
      'down',
      { mirror: 'unknown' },
      'not-observed',
    ],
    [
      'gives up no writes while its mirror can still be connected',
      'healthy',
      'down',
      { ...SWAPPED, mayUseOldCopy: true, apart: 'no-device' },
      'old-copy',
    ],
    ['is not healthy while it is stopped', 'healthy', 'stopped', OLD, 'mirror-behind'],
    ['is not started after a failover by hand', 'healthy', 'down', SWAPPED, 'old-copy'],
    ['gets no mirror of its old copy', 'secondary', 'running', SWAPPED, 'old-copy'],
    [
      'is started on its old copy with consent',
      'healthy',
      'down',
      { ...SWAPPED, mayUseOldCopy: true },
      'start',
    ],
    ['fails over to its good copy', 'failover', 'down', SWAPPED, 'failover'],
    ['is started on its good copy', 'healthy', 'down', OLD, 'start'],
    ['gets a new secondary node', 'secondary', 'running', OLD, 'replace-secondary'],
    ['waits with its migration, which Ganeti would refuse', 'migrate', 'running', OLD, 'resync'],
    ['is not moved from a drained node while it is stopped', 'migrate', 'stopped', ACCEPTED, 'mirror-behind'],
    ['is started on a drained node, not moved from it, while it is down', 'migrate', 'down', OLD, 'start'],
  ] as const) {
    it(title, () => assert.equal(nameOf(apply(expected, kind, given)), name));
  }

  it('says that only this copy has the writes that were given up, before it says how to overwrite it', () => {
    const givenUp = { node: 'h3.lab.test', sinceMs: 1_700_000_000_000 };
    assert.match(
      adviceOf(apply('healthy', 'running', { ...OLD, givenUp })),
      /only its old copy on h3\.lab\.test has them\. Save what you need.*see "A split brain" in \S+drbd\.md$/,
    );
  });

  it('advises activating the disks if a node that answers has no device', () => {
    assert.match(
      adviceOf(apply('healthy', 'running', { ...OLD, apart: 'no-device' })),
      /activate-disks web1$/,
    );
  });

  it('says how old the copy is, and how to accept that', () => {
    assert.match(
      adviceOf(apply('failover', 'down', OLD)),
      /h3\.lab\.test lacks the writes since 2023-11-1\d.*gnt-ha repair --accept-old-copy web1$/,
    );
  });
});

function adviceOf(diagnosis: ReturnType<typeof apply>): string {
  return diagnosis.kind === 'blocked' ? `${diagnosis.because}. ${formatRemedy(diagnosis.remedy)}` : '';
}
