// When a problem is announced, and when it is over. The scenarios in test/scenarios/notify have whole failures.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ClusterHealth } from '../../../src/health/rules/health.ts';
import {
  decideDueNotifications,
  EMPTY_PROBLEM_TIMESTAMPS,
  type NotificationDecisionFacts,
} from '../../../src/notify/rules.ts';
import type { Problem } from '../../../src/problems/problem.ts';
import { advise } from '../../../src/problems/remedy.ts';
import type { Logbook } from '../../../src/report/records.ts';
import { lineOf } from '../monitoring/views.ts';
import { failureOf } from '../report/records.ts';

const HEALTHY: ClusterHealth = { state: 'ok', isActing: false, problems: [], instances: [] };

function degraded(...problems: readonly (Problem['code'] | Problem)[]): ClusterHealth {
  const toProblem = (given: (typeof problems)[number]) =>
    typeof given === 'string' ? { code: given, text: 'x' } : given;
  return { state: 'warning', isActing: false, problems: problems.map(toProblem), instances: [] };
}

/** Each phase lasts for so many seconds, and is looked at every 20 s. Returns the messages. */
function run(
  phases: readonly (readonly [number, ClusterHealth])[],
  given: Partial<NotificationDecisionFacts> = {},
  failures: Logbook['failures'] = [],
) {
  let state = {
    logbook: { failures, crashes: [], messages: [] } as Logbook,
    times: EMPTY_PROBLEM_TIMESTAMPS,
  };
  let nowMs = 0;
  for (const [seconds, health] of phases) {
    for (const endMs = nowMs + seconds * 1_000; nowMs < endMs; nowMs += 20_000) {
      const facts = {
        nowMs,
        uptimeMs: nowMs,
        health,
        cluster: 'small',
        host: 'a',
        receivers: ['mail'],
        isMaster: true,
      };
      state = decideDueNotifications(state.logbook, state.times, { ...facts, ...given });
    }
  }
  return state.logbook.messages;
}

const listEvents = (...args: Parameters<typeof run>): string =>
  run(...args)
    .map(({ event }) => event)
    .join(' ');

const [DOWN, BACK] = (['GNH376', 'GNH330'] as const).map(
  (code): Problem => ({ code, text: 'x', node: 'b' }),
) as [Problem, Problem];

const MIRROR: Problem = { code: 'GNH435', text: 'x', instances: ['db'] };

const withDown = (...names: readonly string[]): ClusterHealth => ({
  ...degraded('GNH433'),
  instances: names.map((name) => lineOf(name, { state: 'down' })),
});

describe('messages about problems:', () => {
  const cases: readonly (readonly [string, Parameters<typeof run>[0], string])[] = [
    [
      "a mirror that an administrator's job rebuilds makes none, however long it takes",
      [
        [7_200, degraded({ ...MIRROR, job: 7 })],
        [20, degraded(MIRROR)],
        [600, HEALTHY],
      ],
      '',
    ],
    [
      'a mirror that stays behind after that job is announced',
      [
        [600, degraded({ ...MIRROR, job: 7 })],
        [120, degraded(MIRROR)],
      ],
      'attention',
    ],
    [
      'an announced mirror is not resolved while such a job works on it',
      [
        [120, degraded(MIRROR)],
        [600, degraded({ ...MIRROR, job: 7 })],
      ],
      'attention',
    ],
    [
      'instances whose state is unknown during renew-crypto make none',
      [
        [600, { ...degraded('GNH398'), instances: [lineOf('db', { state: 'unknown' })] }],
        [600, HEALTHY],
      ],
      '',
    ],
    [
      'two short moves of the master role make none',
      [
        [20, degraded('GNH378')],
        [40, HEALTHY],
        [20, degraded('GNH378')],
        [600, HEALTHY],
      ],
      '',
    ],
    [
      'a short problem before renew-crypto and another after it make none',
      [
        [20, degraded('GNH202')],
        [40, degraded('GNH398')],
        [20, degraded('GNH202')],
        [600, HEALTHY],
      ],
      '',
    ],
    [
      'a problem that comes and goes without planned work is told',
      [
        [20, degraded('GNH202')],
        [40, HEALTHY],
        [20, degraded('GNH202')],
      ],
      'attention',
    ],
    [
      'one missed diagnosis, which is shown until the next one, makes none',
      [
        [80, degraded('GNH421')],
        [600, HEALTHY],
      ],
      '',
    ],
    ['a node that misses each diagnosis is told', [[140, degraded('GNH421')]], 'attention'],
    [
      'a problem that renew-crypto hides is not resolved',
      [
        [120, degraded('GNH202')],
        [600, degraded('GNH398')],
      ],
      'attention',
    ],
    [
      'a short problem makes none',
      [
        [40, degraded('GNH433')],
        [600, HEALTHY],
      ],
      '',
    ],
    ['one that lasts is told once', [[7_200, degraded('GNH401')]], 'attention'],
    ['a second copy is told at once', [[1, degraded('GNH430')]], 'attention'],
    [
      'its end is told',
      [
        [100, degraded('GNH401')],
        [120, HEALTHY],
      ],
      'attention resolved',
    ],
    [
      'a short break is no end',
      [
        [100, degraded('GNH401')],
        [60, HEALTHY],
        [100, degraded('GNH401')],
      ],
      'attention',
    ],
    [
      'a node that is back but offline is the same problem',
      [
        [100, degraded('GNH375', DOWN)],
        [300, degraded(BACK)],
        [120, HEALTHY],
      ],
      'attention resolved',
    ],
    [
      'a problem that returns beside an old one is told again',
      [
        [100, degraded(DOWN, 'GNH401')],
        [200, degraded(DOWN)],
        [100, degraded(DOWN, 'GNH401')],
      ],
      'attention attention',
    ],
    [
      'a second instance that goes down is told',
      [
        [100, withDown('web')],
        [100, withDown('web', 'db')],
      ],
      'attention attention',
    ],
    [
      'a short maintenance makes none',
      [
        [3_000, degraded('GNH335', 'GNH375', DOWN)],
        [200, HEALTHY],
      ],
      '',
    ],
    ['a forgotten maintenance is told', [[3_700, degraded('GNH335')]], 'attention'],
    ['a maintenance hides no failed repair', [[100, degraded('GNH335', 'GNH401')]], 'attention'],
    [
      'nothing is over while the health is unknown',
      [
        [100, degraded(DOWN)],
        [600, { ...HEALTHY, state: 'unknown' }],
      ],
      'attention',
    ],
    [
      'no instance is well while the instances are unknown',
      [
        [100, withDown('web')],
        [600, { ...HEALTHY, instances: null }],
      ],
      'attention',
    ],
  ];
  for (const [title, phases, events] of cases) it(title, () => assert.equal(listEvents(phases), events));

  it('only the master says that a problem is over', () => {
    assert.equal(
      listEvents(
        [
          [100, degraded('GNH102')],
          [600, HEALTHY],
        ],
        { isMaster: false },
      ),
      'attention',
    );
  });
});

it('no message is kept while there is no receiver', () => {
  assert.equal(
    listEvents([[100, degraded(DOWN)]], { receivers: [] }, [failureOf({ notified: 'nothing' })]),
    '',
  );
});

it('a name cannot add a header to a mail', () => {
  const [{ subject } = assert.fail('no message')] = run([[100, degraded({ ...DOWN, node: 'b\r\nBcc: x' })]]);
  assert.match(subject, /^[ -~]+$/);
});

it('the end of a problem names its instance, because another one may be down by then', () => {
  const messages = run([
    [100, withDown('web')],
    [120, degraded('GNH320')],
  ]);
  const subjects = messages.map(({ subject }) => subject);
  assert.ok(
    subjects.includes('[WARNING] small: resolved: an instance is not running; affects web'),
    subjects.join('\n'),
  );
});

it('thirty instances with one cause make one notification, which leads with the critical problem and its remedy', () => {
  const instances = Array.from({ length: 30 }, (_, index) => `vm${index}`);
  const problem: Problem = { code: 'GNH433', instances, text: 'x'.repeat(900), remedy: advise('Boot b.') };
  const [message, ...more] = run([[600, { ...withDown(...instances), problems: [DOWN, problem] }]]);
  assert.deepEqual([message?.severity, message?.remedy, more], ['critical', 'Boot b.', []]);
  assert.match(message?.subject ?? '', /^\[CRITICAL\] small: an instance is not running/);
  assert.match(message?.text ?? '', /\nCRITICAL GNH433 x{400}\.{3}\n {2}Boot b\.\n\nWARNING GNH376 /);
});

it('a node that is away is announced again when its problem becomes critical, but not the other way round', () => {
  const healths = [degraded(DOWN), degraded({ ...DOWN, code: 'GNH303' })];
  const listSeverities = (phases: readonly ClusterHealth[]) =>
    run(phases.map((health) => [300, health])).map(({ severity }) => severity);
  assert.deepEqual(listSeverities(healths), ['warning', 'critical']);
  assert.deepEqual(listSeverities(healths.toReversed()), ['critical']);
});

it('a failed repair is critical only if its instance is down', () => {
  const { problems } = degraded({ code: 'GNH401', text: 'x', instances: ['web'] });
  const severities = [withDown(), withDown('web')].map(
    (health) => run([[100, { ...health, problems }]])[0]?.severity,
  );
  assert.deepEqual(severities, ['warning', 'critical']);
});
