// The values of the metrics, and their format for Prometheus.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type HttpEndpointData, handleHttpRequest } from '../../../src/monitoring/http.ts';
import type { ClusterStatusWithFailures } from '../../../src/monitoring/metric.ts';
import { formatMetrics, METRICS } from '../../../src/monitoring/metrics.ts';
import { REASON_CODE_DEFINITIONS } from '../../../src/problems/reasons.ts';
import { advise } from '../../../src/problems/remedy.ts';
import type { FailureRecord } from '../../../src/report/records.ts';
import { IDLE_REPAIR_STATE } from '../../../src/state/repair-state.ts';
import { NOW } from '../cluster/rules/small-snapshot.ts';
import { clusterOf, instance, NOW_MS } from '../repair/small-cluster.ts';
import { DIED_MS, failureOf, fencingBy } from '../report/records.ts';
import { afterPass, clusterView, lineOf, viewOf } from './views.ts';

const SAMPLE = /^([a-z_]+)\{((?:[a-z_]+="(?:[^"\\\n]|\\[\\"n])*",?)+)\} (-?[\d.]+)$/;

/** Reads the text as Prometheus does. Returns the values by series, without the label of the cluster. */
function parse(text: string): Readonly<Record<string, number>> {
  assert.ok(text.endsWith('\n'));
  const series: Record<string, number> = {};
  let family = '';
  for (const line of text.slice(0, -1).split('\n')) {
    const [, head = '', name = ''] = /^# (HELP|TYPE) (\S+) ./.exec(line) ?? [];
    if (head === 'HELP') family = name;
    if (head === 'TYPE') assert.match(line, / gauge$/);
    if (head !== '') {
      assert.equal(name, family, line);
      continue;
    }
    const [, metricName = '', labels = '', value = ''] =
      SAMPLE.exec(line) ?? assert.fail(`not valid: ${line}`);
    assert.equal(metricName, family, 'the samples of a metric follow its type');
    const used = [...labels.matchAll(/([a-z_]+)="/g)].map(([, label = '']) => label);
    const allowed = ['cluster', ...(METRICS.find((metric) => metric.name === metricName)?.labels ?? [])];
    assert.deepEqual(
      used.filter((label) => !allowed.includes(label)),
      [],
      'the table names each label',
    );
    const key = `${metricName} ${labels.replace(/^cluster="(?:[^"\\]|\\.)*",?/, '')}`.trim();
    assert.ok(!(key in series), `twice: ${line}`);
    series[key] = Number(value);
  }
  return series;
}

/** What the daemon answers. */
function read(shown: HttpEndpointData): Readonly<Record<string, number>> {
  return parse(handleHttpRequest('/metrics', shown, NOW_MS).body);
}

/** What `gnt-ha status -o prometheus` prints where no maintenance daemon runs. */
function print(view: ClusterStatusWithFailures): Readonly<Record<string, number>> {
  return parse(formatMetrics(view));
}

/** Asserts that these series have these values. Undefined: the series must be missing. */
function assertHas(
  series: Readonly<Record<string, number>>,
  expected: Readonly<Record<string, number | undefined>>,
): void {
  assert.deepEqual(Object.fromEntries(Object.keys(expected).map((key) => [key, series[key]])), expected);
}

describe('the metrics of the cluster', () => {
  it('have the health, and the instances that would not come back', () => {
    const found = [
      { code: 'GNH335', text: '', node: 'b' },
      { code: 'GNH409', text: '' },
    ] as const;
    const instances = [lineOf('web', { protection: 'no-tag' })];
    assertHas(print(clusterView({}, { found, instances })), {
      'ganeti_ha_health state="critical"': 1,
      'ganeti_ha_health state="ok"': 0,
      'ganeti_ha_instance_unprotected name="web",reason="no-tag"': 1,
      'ganeti_ha_unprotected_instances reason="no-tag"': 1,
      'ganeti_ha_unprotected_instances reason="no-room"': 0,
    });
    assertHas(print(clusterView({}, { instances: null })), {
      'ganeti_ha_unprotected_instances reason="no-tag"': undefined,
    });
  });

  it('say that all is well', () => {
    assertHas(print(clusterView()), {
      ganeti_ha_observed_timestamp_seconds: NOW / 1_000,
      ganeti_ha_quorum: 1,
      ganeti_ha_tolerable_failures: 1,
      'ganeti_ha_master node="a"': 1,
      ganeti_ha_successors: 2,
      ganeti_ha_pauses: 0,
      'ganeti_ha_node_state node="b",state="member"': 1,
      'ganeti_ha_node_offline node="b"': 0,
      ganeti_ha_offline_remaining: 1,
    });
  });

  it('say which node is lost', () => {
    assertHas(print(clusterView({ state: 'lost unfenced' })), {
      'ganeti_ha_node_state node="b",state="lost"': 1,
      'ganeti_ha_node_state node="b",state="member"': undefined,
      ganeti_ha_successors: 1,
    });
  });

  it('say when each pause ends', () => {
    const pause = { who: 'root@a', why: '' };
    const pauses = [
      { id: 'short', ...pause, untilMs: NOW + 60_000 },
      { id: 'endless', ...pause, untilMs: undefined },
      { id: 'old', ...pause, untilMs: NOW - 60_000 },
    ];
    assertHas(print(clusterView({ overrides: { kind: 'ok', value: { pauses, liftedLimits: [] } } })), {
      ganeti_ha_pauses: 2,
      'ganeti_ha_pause_end_timestamp_seconds pause="short"': (NOW + 60_000) / 1_000,
      'ganeti_ha_pause_end_timestamp_seconds pause="endless"': undefined,
    });
  });

  it('count no slot while a mass failure lasts', () => {
    const entries = [
      { at: NOW - 1_000, trigger: 'monitor', event: 'mass-failure', state: 'on', blocked: ['b'] } as const,
    ];
    assertHas(print(clusterView({ entries })), {
      ganeti_ha_offline_limit: 1,
      ganeti_ha_offline_remaining: 0,
    });
  });

  it('give each problem its severity, its subject and a remedy that quotes nobody', () => {
    const problem = { code: 'GNH430', instances: ['db'], remedy: advise('Stop db on b') } as const;
    const labels = `code="GNH430",severity="critical",planned="false",node="",name="db",reason="${REASON_CODE_DEFINITIONS.GNH430.title}"`;
    assertHas(print(clusterView({}, { found: [{ ...problem, text: 'SECRET' }] })), {
      [`ganeti_ha_problem ${labels},remedy="Stop db on b"`]: 1,
    });
    const found = [{ code: 'GNH382', text: 'SECRET', remedy: advise('SECRET') }] as const;
    assert.doesNotMatch(formatMetrics(clusterView({}, { found })), /SECRET/);
  });

  it('call a lost reserve planned only during planned work', () => {
    const found = [{ code: 'GNH335', text: '', node: 'b' }] as const;
    assert.match(formatMetrics(clusterView({}, { mayFail: 0 })), /GNH375.*planned="false"/);
    assert.match(formatMetrics(clusterView({}, { mayFail: 0, found })), /GNH375.*planned="true"/);
  });

  it('are missing on other nodes if only the master knows them', () => {
    const series = Object.keys(print(clusterView({ onMaster: false, state: 'lost unfenced' })));
    const masters = METRICS.filter(({ knownBy }) => knownBy !== 'node').map(({ name }) => name);
    assert.deepEqual(
      series.filter((key) => masters.includes(key.split(' ')[0] ?? '')),
      [],
    );
    assert.ok(series.includes('ganeti_ha_quorum'));
  });

  it('are missing, not zero, if Pacemaker does not answer', () => {
    const view = clusterView();
    const answer = { kind: 'unavailable', message: 'crm_mon hangs' } as const;
    const snapshot = { ...view.snapshot, cluster: { ...view.snapshot.cluster, answer } };
    const overrides = { kind: 'unknown', message: 'cibadmin hangs' } as const;
    const unknown = {
      placement: undefined,
      mayFail: null,
      successors: null,
      mastersAgree: null,
      instances: null,
    };
    const blind = clusterView({}, { snapshot: { ...snapshot, overrides }, ...unknown });
    const names = Object.keys(print(blind)).map((key) => key.split(' ')[0]);
    assert.deepEqual(
      [...new Set(names)],
      [
        'health',
        'problem',
        'observed_timestamp_seconds',
        'mode',
        'master',
        'unfinished_jobs',
        'node_offline',
        'node_drained',
        'offline_limit',
        'offline_remaining',
      ].map((name) => `ganeti_ha_${name}`),
    );
  });
});

describe('the metrics of the maintenance daemon', () => {
  it('contain what an alert needs', () => {
    assertHas(read(viewOf()), {
      ganeti_ha_last_pass_timestamp_seconds: NOW_MS / 1_000,
      'ganeti_ha_repairs state="failed"': 1,
      'ganeti_ha_repairs state="pending"': 1,
      'ganeti_ha_repairs state="suspended"': 0,
      'ganeti_ha_incidents status="pending"': 1,
      'ganeti_ha_incidents status="failed"': 0,
    });
  });

  it('have one series for two problems with the same code', () => {
    const reasons = ['one', 'two'].map((text) => ({ code: 'GNH406', text, sinceMs: NOW_MS }) as const);
    const repairs = { ...IDLE_REPAIR_STATE, atMs: NOW_MS, reasons };
    assert.equal(Object.keys(read(viewOf({ repairs }))).filter((key) => key.includes('GNH406')).length, 1);
  });

  it('escape the names of clusters and nodes', () => {
    const { body: text } = handleHttpRequest('/metrics', viewOf({ cluster: 'a"b\\c\nd' }), NOW_MS);
    assert.ok(text.includes('ganeti_ha_pauses{cluster="a\\"b\\\\c\\nd"} 0\n'), text);
    read(viewOf({ cluster: 'a"b\\c\nd' }));
  });
});

describe('each metric follows the rules of promtool:', () => {
  for (const { name, help } of METRICS) {
    it(name, () => {
      assert.match(name, /^ganeti_ha(_[a-z]+)+$/);
      assert.doesNotMatch(name, /_(total|count|sum|bucket|info|gauge)$/, 'this ending is for another type');
      assert.match(help, /^[^\\\n]+\.$/);
    });
  }
  it('no name is used twice', () => {
    assert.equal(new Set(METRICS.map(({ name }) => name)).size, METRICS.length);
  });
});

it('the metrics say what the nodes report about instances', () => {
  const twice = { kind: 'twice', nodes: ['h1.lab.test', 'h3.lab.test'], because: '' } as const;
  const badCopies = [{ node: 'h4.lab.test', kind: 'outdated', sinceMs: 1_699_999_000_000 }] as const;
  const instances = [
    instance('down'),
    instance('double', { observed: { state: twice, mirror: 'none' } }),
    instance('db', {
      primary: 'h3.lab.test',
      observed: { state: { kind: 'running', hasRuntime: true }, mirror: 'behind', badCopies },
    }),
  ];
  const view = viewOf(afterPass(clusterOf([], { instances })));
  assertHas(read(view), {
    'ganeti_ha_observed_instances state="down"': 1,
    'ganeti_ha_observed_instances state="running"': 1,
    'ganeti_ha_observed_instances state="unknown"': 0,
    'ganeti_ha_observed_instances state="twice"': 1,
    ganeti_ha_down_instances: 1,
    'ganeti_ha_mirror_behind_timestamp_seconds name="db"': 1_699_999_000,
  });
});

it('the metrics have the last failure, and its duration only if all instances came back', () => {
  assertHas(print(clusterView({}, { failures: [failureOf()] })), {
    'ganeti_ha_last_failure_timestamp_seconds node="b",kind="failure"': DIED_MS / 1_000,
    ganeti_ha_last_recovery_seconds: 30,
  });
  const instances = [{ instance: 'web', from: 'b', to: null, runningMs: null }];
  assertHas(print(clusterView({}, { failures: [failureOf({ instances })] })), {
    ganeti_ha_last_recovery_seconds: undefined,
  });
});

it('the metrics call a fencing no failure, and a rehearsal neither counts nor hides the failure before it', () => {
  const listLast = (...failures: FailureRecord[]) =>
    Object.keys(print(clusterView({}, { failures })))
      .filter((series) => series.startsWith('ganeti_ha_last_failure'))
      .map((series) => /kind="\w+"/.exec(series)?.[0]);
  const rehearsal = fencingBy('(null).ganeti-ha-rehearsal.606');
  assert.deepEqual(listLast(fencingBy('stonith_admin.606')), ['kind="fencing"']);
  assert.deepEqual(listLast(rehearsal), []);
  assert.deepEqual(listLast(failureOf(), rehearsal), ['kind="failure"']);
});
