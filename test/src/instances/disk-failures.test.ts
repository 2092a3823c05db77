// What a node concludes from the block statistics of its guests, over several queries.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { reportLocalGuestProcesses } from '../../../src/instances/node-hook.ts';
import { findDiskProblem } from '../../../src/instances/rules/disk-failures.ts';
import { Reason } from '../../../src/problems/codes.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { answerQmp, formatQmp, KVM_DIR, startQmp } from './qmp-server.ts';

type Counts = Partial<Record<'wr' | 'rd' | 'flush', readonly [failed: number, succeeded: number]>>;

/** Returns one entry of `query-blockstats`. */
function drive({ wr = [0, 0], rd = [0, 0], flush = [0, 0] }: Counts, device = 'disk-a'): object {
  const fields = Object.entries({ wr, rd, flush }).flatMap(([kind, [failed, succeeded]]) => [
    [`failed_${kind}_operations`, failed],
    [`${kind}_operations`, succeeded],
  ]);
  return { device, stats: Object.fromEntries(fields) };
}

interface Query {
  readonly drives: unknown;
  readonly afterSeconds?: number;
  readonly pid?: number;
}

/** Runs the hook once for each query, and returns the failures in its last answer. */
async function reportAfter(queries: readonly Query[]): Promise<string> {
  const machine = scopedMachine();
  let result: unknown;
  await startQmp(machine, 'web', (command, socket) =>
    socket.write(
      command === 'query-blockstats' ? formatQmp({ return: result }) : answerQmp(command, 'running'),
    ),
  );

  let uptimeSeconds = 0;
  let failures = '';
  for (const { drives, afterSeconds = 30, pid = 4711 } of queries) {
    result = drives;
    uptimeSeconds += afterSeconds;
    machine.put('/proc/uptime', `${uptimeSeconds}.00 0.00\n`);
    machine.put(`${KVM_DIR}/pid/web`, `${pid}\n`);

    const [guest] = (await reportLocalGuestProcesses(machine.env)).guests;
    assert.ok(guest !== undefined && 'status' in guest);
    assert.equal(guest.status, 'running');
    const { diskFailures = [] } = guest;
    failures = diskFailures?.map(({ request, disk }) => `${request} ${disk}`).join() ?? 'unknown';
  }
  return failures;
}

const counted = (counts: Counts): Query => ({ drives: [drive(counts)] });

const FAILED = counted({ wr: [5, 100] });
const SUCCEEDED = counted({ wr: [5, 101] });

const CASES: readonly (readonly [title: string, queries: readonly Query[], failures: string])[] = [
  ['failed writes', [counted({ wr: [1_231, 0] })], 'writes disk-a'],
  ['failed flushes and reads', [counted({ flush: [1, 0], rd: [1, 9] })], 'flushes disk-a,reads disk-a'],
  [
    'failed writes although reads succeed',
    [FAILED, counted({ wr: [5, 100], rd: [0, 500] })],
    'writes disk-a',
  ],
  ['a disk on which only some writes fail', [FAILED, counted({ wr: [6, 900] })], 'writes disk-a'],
  ['a guest that has given up writing', [FAILED, { ...FAILED, afterSeconds: 86_400 }], 'writes disk-a'],
  ['a failure just before a success', [FAILED, { ...SUCCEEDED, afterSeconds: 1 }], 'writes disk-a'],
  ['nothing once writes succeed again', [FAILED, SUCCEEDED], ''],
  ['nothing for old failures of a guest that is idle now', [FAILED, SUCCEEDED, SUCCEEDED], ''],
  [
    'nothing for old failures after a gap in the statistics',
    [FAILED, SUCCEEDED, { drives: {} }, SUCCEEDED],
    '',
  ],
  ['nothing for a new process', [FAILED, { ...counted({}), pid: 4712 }], ''],
  [
    'a new process with as many failures as the old one',
    [FAILED, { ...SUCCEEDED, pid: 4712 }],
    'writes disk-a',
  ],
  [
    'only the failing one of two disks',
    [FAILED, { drives: [drive({ wr: [5, 101] }), drive({ wr: [5, 101] }, 'disk-b')] }],
    'writes disk-b',
  ],
  [
    'a disk of Ganeti 3.1, which has only a node name',
    [{ drives: [{ ...drive({ wr: [1, 0] }, ''), 'node-name': 'disk-cd01' }] }],
    'writes disk-cd01',
  ],
  [
    'nothing for CD and floppy drives',
    [{ drives: ['ide1-cd0', 'cdrom1', 'floppy0', ''].map((name) => drive({ rd: [3, 0] }, name)) }],
    '',
  ],
  ['malformed statistics as unknown', [{ drives: [{ device: 'disk-a', stats: {} }] }], 'unknown'],
  ['a disk with a hostile name as unknown', [{ drives: [drive({ wr: [1, 0] }, 'a\n<b>')] }], 'unknown'],
];

describe('a node reports', () => {
  for (const [title, queries, failures] of CASES) {
    it(title, async () => assert.equal(await reportAfter(queries), failures));
  }
});

describe('an instance has a problem', () => {
  const guest = { node: 'h2', activity: 'running', detail: 'running' } as const;

  it('if its QEMU gives no block statistics', () => {
    assert.equal(
      findDiskProblem('web', [{ ...guest, diskFailures: null }])?.code,
      Reason.instanceStateUnknown,
    );
  });

  it('if its writes fail during a migration', () => {
    const diskFailures = [{ disk: 'disk-a', request: 'writes', failed: 1, succeeded: 0 }] as const;
    const problem = findDiskProblem('web', [
      { ...guest, node: 'h1', activity: 'receiving' },
      { ...guest, activity: 'sending', diskFailures },
    ]);
    assert.equal(problem?.code, Reason.diskRequestsFail);
  });
});
