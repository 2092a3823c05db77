// The HTTP answers of the maintenance daemon, and what its page shows.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { HttpAnswer } from '../../../src/env/http-server.ts';
import type { MaintdView } from '../../../src/monitoring/daemon-view.ts';
import { answerRequest } from '../../../src/monitoring/http.ts';
import { statusPage } from '../../../src/monitoring/page.ts';
import { NO_REPAIRS } from '../../../src/state/repair-state.ts';
import { NOW_MS } from '../repair/small-cluster.ts';
import { healthyView, INCIDENT, viewOf } from './views.ts';

function get(path: string, view = viewOf()): HttpAnswer {
  return answerRequest('GET', path, view, NOW_MS);
}

describe('the maintenance daemon answers as ganeti-maintd(8) says:', () => {
  const { uuid, node, original, jobs, tag } = INCIDENT;
  const answers = {
    '/': [1],
    '/1': null,
    '/1/status': [{ uuid, node, original, action: 'evacuate', 'repair-status': 'pending', jobs, tag }],
    '/1/jobs': [17, 18],
    '/1/evacuated': ['web9'],
  };
  for (const [path, value] of Object.entries(answers))
    it(path, () => {
      const { status, type, body } = get(path);
      assert.deepEqual([status, type, JSON.parse(body)], [200, 'application/json', value]);
    });

  it('null for what is not known about an incident', () => {
    const old = { ...INCIDENT, original: undefined, action: undefined };
    const [shown] = JSON.parse(get('/1/status', viewOf({ incidents: [old] })).body);
    assert.deepEqual([shown.original, shown.action], [null, null]);
  });
});

it('metrics and the page have the types that Prometheus and browsers expect', () => {
  const [metrics, page] = [get('/metrics'), get('/ui')];
  assert.deepEqual([metrics.status, metrics.type], [200, 'text/plain; version=0.0.4; charset=utf-8']);
  assert.match(metrics.body, /^ganeti_ha_repairs\{.*state="pending"\} 1$/m);
  assert.deepEqual([page.status, page.type], [200, 'text/html; charset=utf-8']);
  assert.match(page.body, /^<!doctype html>/);
});

it('a query string changes nothing', () => {
  assert.deepEqual(get('/1/jobs?pretty=1&x=/ui'), get('/1/jobs'));
});

it('HEAD is answered like GET', () => {
  assert.deepEqual(answerRequest('HEAD', '/ui', viewOf(), NOW_MS), get('/ui'));
});

it('other methods are refused', () => {
  for (const method of ['POST', 'PUT', 'DELETE', 'OPTIONS', 'get'])
    assert.equal(answerRequest(method, '/', viewOf(), NOW_MS).status, 405, method);
});

it('an unknown path is not found, and the answer names the others', () => {
  for (const path of ['', '/2', '/1/', '/1/status/x', '//ui', '/ui/../1', '/constructor'])
    assert.equal(get(path).status, 404, path);
  const named = get('/nothing').body.match(/\/\S+/g) ?? [];
  assert.ok(named.length > 3);
  for (const path of named) assert.equal(get(path).status, 200, path);
});

/** Returns what a reader sees, one line for each element. */
function textOf(view: MaintdView): string {
  const [, body = ''] = statusPage(view, NOW_MS).split('<body>');
  return body
    .replaceAll(/<wbr>|<\/?(small|code)>/g, '')
    .replaceAll(/<[^>]+>/g, '\n')
    .replaceAll(/\n\s*/g, '\n');
}

function headline(view: MaintdView, nowMs = NOW_MS): string {
  return /<h1>(.*)<\/h1>/.exec(statusPage(view, nowMs))?.[1] ?? assert.fail('no headline');
}

describe('the headline says whether an administrator has to act:', () => {
  const quiet = { ...NO_REPAIRS, atMs: NOW_MS };
  const cases: readonly (readonly [string, MaintdView])[] = [
    ['All instances are healthy.', healthyView()],
    ['1 problem needs attention.', viewOf()],
    [
      'Repairs are under way, and nothing needs attention.',
      healthyView({ repairs: { ...quiet, open: true } }),
    ],
    ['Repairs are switched off.', healthyView({ repairs: { ...quiet, off: true } })],
    [
      '2 of 5 instances are not healthy, and no repair is allowed.',
      healthyView({ instances: viewOf().instances }),
    ],
  ];
  for (const [text, view] of cases) it(text, () => assert.equal(headline(view), text));

  it('the last check is too old', () => {
    // A healthy cluster is checked every five minutes, and a check may take a while.
    assert.equal(headline(healthyView(), NOW_MS + 360_000), 'All instances are healthy.');
    assert.match(headline(healthyView(), NOW_MS + 840_000), /^The last check was 14 min ago/);
    // While repairs run, there is a check every few seconds.
    assert.match(headline(viewOf(), NOW_MS + 180_000), /^The last check was 3 min ago/);
  });
});

describe('the page shows', () => {
  const text = textOf(viewOf());

  it('problems with their codes', () => {
    assert.match(text, /\nRepair failed\nGNH401\nweb1: .*\nfor 0 s\n/);
  });

  it('commands so that they stand out', () => {
    const text =
      'To allow one: gnt-instance remove-tags web1.lab.test a:b (and 2 more). See: gnt-ha repair status';
    const reasons = [{ code: 'GNH401', text, sinceMs: NOW_MS } as const];
    const page = statusPage(healthyView({ repairs: { ...NO_REPAIRS, atMs: NOW_MS, reasons } }), NOW_MS);
    const commands = [...page.matchAll(/<code>(.*?)<\/code>/g)].map(([, command]) => command);
    assert.deepEqual(commands, ['gnt-instance remove-tags web1.lab.test a:b', 'gnt-ha repair status']);
  });

  it('what each repair waits for, and why', () => {
    assert.match(text, /\nweb1\nFAILED\nWaits for an administrator\nits repair first failed/);
    assert.match(text, /\nweb2\npending\nWaits for its own job\n.*\bjob 17\b/);
    assert.doesNotMatch(text, /\nweb3\n/);
  });

  it('repairs that wait for an administrator before all others', () => {
    assert.equal(viewOf().instances[0]?.instance, 'web2');
    assert.ok(text.indexOf('\nweb1\n') < text.indexOf('\nweb2\n'));
  });

  it('incidents with their jobs and tag', () => {
    assert.match(
      text,
      /\nh2\.lab\.test\npending\nits instances move .*\nevacuate; jobs: 18; tag: maintd:repairready:6f1c/,
    );
  });

  it('nodes, those that are not online first', () => {
    assert.match(text, /\nh1\.lab\.test\noffline\n.*\nh2\.lab\.test\ndrained\n.*\n2 nodes\nonline\nh3, h4\n/);
  });

  it('the last events, the newest first', () => {
    assert.match(text, /\n22:12:20\nweb2: job 17: a failover\n22:11:50\n/);
  });

  it('only the most important of hundreds of instances', () => {
    const [plan = assert.fail('none')] = viewOf().instances;
    const many = Array.from({ length: 300 }, (_, index) => ({ ...plan, instance: `web${index}` }));
    const shown = textOf(viewOf({ instances: many }));
    assert.match(shown, /\nweb49\n[\s\S]*\nand 250 more\n/);
    assert.doesNotMatch(shown, /\nweb50\n/);
  });
});

/** A view that has this text wherever other users can write one. */
function viewWith(text: string): MaintdView {
  const { repairs, instances, nodes } = viewOf();
  return viewOf({
    cluster: text,
    master: text,
    repairs: { ...repairs, reasons: repairs.reasons.map((reason) => ({ ...reason, text })) },
    instances: instances.map((plan) => ({ ...plan, instance: text, because: text })),
    nodes: nodes.map((node) => ({ ...node, name: text, because: text })),
    incidents: [{ ...INCIDENT, node: text, tag: text, text }],
    events: [{ at: NOW_MS, trigger: text, event: 'problem', code: text, text }],
  });
}

it('no text of another user becomes part of the page itself', () => {
  const elements = (view: MaintdView): readonly string[] => statusPage(view, NOW_MS).match(/<[^>]*>/g) ?? [];
  for (const attack of [
    '<script>alert(1)</script>',
    '"><img src=x onerror=alert(1)>',
    '</title></style><b>',
    '&lt;',
  ])
    assert.deepEqual(elements(viewWith(attack)), elements(viewWith('harmless')), attack);
  const shown = statusPage(viewWith('<script>"&amp;'), NOW_MS).match(/&lt;script&gt;&quot;&amp;amp;/g) ?? [];
  assert.ok(shown.length > 15, 'the texts are shown as they are');
});

it('the page has no scripts, and loads nothing but itself', () => {
  const page = statusPage(viewOf(), NOW_MS);
  assert.doesNotMatch(page, /<(script|link|img|iframe|object|form)\b|\bon\w+=|\/\/|url\(|@import/i);
  assert.match(page, /default-src 'none'/);
});
