// How a node finds the calls of DRBD's handler, and reports suspended I/O.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  findInstanceOfDevice,
  listFencePeerCalls,
  reportSuspendedIoAsHealthProblem,
} from '../../../src/drbd/fence-peer-calls.ts';
import type { FencePeerVerdict } from '../../../src/drbd/rules/node.ts';
import { DRBD_FENCE_PEER_CALLS_DIR } from '../../../src/env/paths.ts';
import { readUnexpiredProblemFiles } from '../../../src/state/problems.ts';
import { DEAD_PID, DrbdHost } from './host.ts';

const LINKS_DIR = '/var/run/ganeti/instance-disks';

it('only the unanswered calls of running handlers are listed, with their age', () => {
  const host = new DrbdHost('primary');
  for (const name of [
    '12.77.call',
    '1.77.allow',
    'x2.77.call',
    '3.77.call.new',
    '4.77.call/file',
    `5.${DEAD_PID}.call`,
  ]) {
    host.disk.put(`${DRBD_FENCE_PEER_CALLS_DIR}/${name}`, '');
  }
  host.elapsedMs = 700;
  assert.deepEqual(listFencePeerCalls(host.env), [
    { minor: 12, path: `${DRBD_FENCE_PEER_CALLS_DIR}/12.77.call`, ageMs: 700 },
  ]);
});

it('the file of a killed handler is removed', () => {
  const { disk, env } = new DrbdHost('primary');
  disk.put(`${DRBD_FENCE_PEER_CALLS_DIR}/0.${DEAD_PID}.allow`, '');
  listFencePeerCalls(env);
  assert.deepEqual(disk.list(DRBD_FENCE_PEER_CALLS_DIR), []);
});

it('a device belongs to the instance whose link points to it', () => {
  const { disk, env } = new DrbdHost('primary');
  disk.link(`${LINKS_DIR}/db:0`, '/dev/drbd10');
  disk.link(`${LINKS_DIR}/web:12`, '/dev/drbd1');
  assert.deepEqual(
    [1, 10, 2].map((minor) => findInstanceOfDevice(env, minor)),
    ['web', 'db', undefined],
  );
});

it('suspended devices are reported by their reason, and no advice resumes an outdated one', () => {
  const { disk, env } = new DrbdHost('primary');
  for (const minor of [0, 1]) disk.link(`${LINKS_DIR}/web:${minor}`, `/dev/drbd${minor}`);
  const verdicts: FencePeerVerdict[] = [
    { kind: 'wait', because: 'one reason' },
    { kind: 'wait', because: 'one reason' },
    { kind: 'wait', because: 'another' },
    { kind: 'wait', because: 'another', isOutdated: true },
    { kind: 'refuse', because: 'another' },
  ];
  reportSuspendedIoAsHealthProblem(env, new Map(verdicts.map((verdict, minor) => [{ minor }, verdict])));

  const problems = readUnexpiredProblemFiles(env).flatMap((publication) => publication.problems);
  assert.deepEqual(
    problems.map(({ instances, remedy }) => [
      instances,
      remedy?.flatMap(({ command }) => command ?? []).join(),
    ]),
    [
      [['web'], 'drbdsetup resume-io 0; drbdsetup resume-io 1'],
      [['drbd2', 'drbd3'], 'gnt-ha fence a'],
    ],
  );

  reportSuspendedIoAsHealthProblem(env, new Map());
  assert.deepEqual(readUnexpiredProblemFiles(env), []);
});
