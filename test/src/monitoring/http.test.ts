// The HTTP answers of the maintenance daemon, and what its page shows.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { HttpAnswer } from '../../../src/env/http-server.ts';
import type { MaintdView } from '../../../src/monitoring/daemon-view.ts';
import { answerRequest, type Shown } from '../../../src/monitoring/http.ts';
import type { HttpPath } from '../../../src/monitoring/http-paths.ts';
import { statusPage } from '../../../src/monitoring/page.ts';
import { NO_REPAIRS } from '../../../src/state/repair-state.ts';
import { NOW_MS } from '../repair/small-cluster.ts';
import { healthyView, INCIDENT, viewOf } from './views.ts';

function get(path: HttpPath, view: Shown = viewOf()): HttpAnswer {
  return answerRequest(path, view, NOW_MS);
}

describe('the maintenance daemon answers as ganeti-maintd(8) says:', () => {
  const { uuid, node, nodeUuid, original, jobs, tag } = INCIDENT;
  const answers = {
    '/': [1],
    '/1': null,
    '/1/status': [
      {
        uuid,
        node: nodeUuid,
        'node-name': node,
        original,
        action: 'evacuate',
        'repair-status': 'pending',
        jobs,
        tag,
      },
    ],
    '/1/jobs': [17, 18],
    '/1/evacuated': ['web9'],
  };
  for (const [path, value] of Object.entries(answers))
    it(path, () => {
      const { status, type, body } = get(path as HttpPath, { ...viewOf(), showsReports: true });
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

it('the report of a diagnose script is shown only if the administrator allows it', () => {
  const [shown] = JSON.parse(get('/1/status').body);
  assert.deepEqual(shown.original, { status: 'evacuate' });
});

it('the page shows no text of a script or of a person', () => {
  const events = [
    { at: NOW_MS, trigger: 'maintd', event: 'problem', code: 'GNH420', text: 'PW=SECRET' },
    { at: NOW_MS, trigger: 'notify', event: 'master-stepped-down', text: 'by SECRET' },
  ] as const;
  const incident = { ...INCIDENT, original: { status: 'evacuate', details: 'SECRET' } };
  assert.doesNotMatch(get('/ui', viewOf({ events, incidents: [incident] })).body, /SECRET/);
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
    assert.match(text, /\nRepair failed\nGNH401\nSee: gnt-ha status\nfor 0 s\n/);
  });

  it('what each repair waits for', () => {
    assert.match(text, /\nweb1\nFAILED\nWaits for an administrator\n/);
    assert.match(text, /\nweb2\npending\nWaits for its own job\n/);
    assert.doesNotMatch(text, /\nweb3\n/);
  });

  it('repairs that wait for an administrator before all others', () => {
    assert.equal(viewOf().instances[0]?.instance, 'web2');
    assert.ok(text.indexOf('\nweb1\n') < text.indexOf('\nweb2\n'));
  });

  it('incidents with their jobs and tag', () => {
    assert.match(text, /\nh2\.lab\.test\npending\nevacuate; jobs: 18; tag: maintd:repairready:6f1c/);
  });

  it('nodes, those that are not online first', () => {
    assert.match(text, /\nh1\.lab\.test\noffline\nh2\.lab\.test\ndrained\n2 nodes\nonline\nh3, h4\n/);
  });

  it('the last events, the newest first', () => {
    assert.match(text, /\n22:12:20\nweb2: repair submitted, a failover, job 17\n22:11:50\n/);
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
  assert.ok(shown.length >= 10, 'the texts are shown as they are');
});

it('the page has no scripts, and loads nothing but itself', () => {
  const page = statusPage(viewOf(), NOW_MS);
  assert.doesNotMatch(page, /<(script|link|img|iframe|object|form)\b|\bon\w+=|\/\/|url\(|@import/i);
  assert.match(page, /default-src 'none'/);
});
