import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as v from 'valibot';
import { REPAIR_EVENT_SHAPE } from '../../../src/cli/shapes.ts';
import { eventJson, eventText } from '../../../src/cli/texts.ts';
import type { RepairEvent } from '../../../src/repair/round.ts';
import { job, NOW_MS } from './repair-facts.ts';

const WEB = { object: 'instance', name: 'web.lab.test' } as const;
const CLUSTER = { object: 'cluster', name: 'cluster' } as const;
const AT = { atMs: NOW_MS };
const WHEN = '2026-11-21T12:00:00Z  ';

const EVENTS: readonly (readonly [what: string, event: RepairEvent, text: string | undefined])[] = [
  [
    'a step that was submitted',
    { ...AT, kind: 'submitted', what: { what: 'step', on: WEB, job: 5, step: 'migrate' } },
    `${WHEN}web.lab.test: job 5: a migration`,
  ],
  [
    'tags that were submitted',
    { ...AT, kind: 'submitted', what: { what: 'tags', on: WEB, job: 4 } },
    undefined,
  ],
  [
    'a step that was rejected',
    {
      ...{ ...AT, kind: 'not-submitted' },
      what: { what: 'step', on: WEB, step: 'migrate', text: 'queue is full', known: true },
    },
    `${WHEN}web.lab.test: its repair was not submitted: queue is full`,
  ],
  [
    'tags of the cluster that may have been submitted',
    { ...AT, kind: 'not-submitted', what: { what: 'tags', on: CLUSTER, text: 'timed out', known: false } },
    `${WHEN}cluster: it is not known whether its tags were submitted (timed out); the next pass checks that`,
  ],
  [
    'a job that has started',
    { ...AT, kind: 'job', job: job(5, 'unfinished') },
    `${WHEN}web1.lab.test: job 5 is under way`,
  ],
  [
    'a job that has ended',
    { ...AT, kind: 'job', job: job(5, 'success') },
    `${WHEN}web1.lab.test: job 5 ended: success`,
  ],
  [
    'a job that has failed',
    { ...AT, kind: 'job', job: { ...job(5, 'failed'), error: 'no disk' } },
    `${WHEN}web1.lab.test: job 5 ended: failed (no disk)`,
  ],
  [
    'a job that Ganeti no longer knows',
    { ...AT, kind: 'job', job: job(5, 'gone') },
    `${WHEN}web1.lab.test: job 5 ended: gone`,
  ],
  [
    'a job that only writes tags',
    { ...AT, kind: 'job', job: { ...job(5, 'success'), tagsOnly: true } },
    undefined,
  ],
  [
    'a repair that has ended',
    { ...AT, kind: 'ended', instance: 'web.lab.test', outcome: 'success', because: 'all is well' },
    `${WHEN}web.lab.test: repaired: all is well`,
  ],
];

describe('the output during a repair round', () => {
  for (const [what, event, text] of EVENTS) {
    it(`has ${text === undefined ? 'no text' : 'a line'} for ${what}, and the documented JSON`, () => {
      assert.equal(eventText(event), text);
      const line = eventJson(event);
      assert.equal(line.indexOf('\n'), line.length - 1);
      const read = v.parse(REPAIR_EVENT_SHAPE, JSON.parse(line));
      assert.deepEqual([read.event, read.atMs], [event.kind, NOW_MS]);
    });
  }
});
