// Generates the Grafana dashboard. It shows the health that ganeti-ha reports, and has no opinion of its own.

import type { HealthLevel } from '../../src/health/rules/health.ts';
import { ALL_FAILOVER_RISK_TEXTS } from '../../src/health/rules/instances.ts';
import type { OPERATING_MODE_TEXTS } from '../../src/permissions/rules/observe-only.ts';

export const DASHBOARD_FILE = 'packaging/monitoring/ganeti-ha-dashboard.json';

const DATASOURCE = { type: 'prometheus', uid: '$datasource' };

type Colour = 'green' | 'orange' | 'red' | 'blue' | 'gray' | 'text';

/** How each value is shown. */
type Looks<Value extends string = string> = Readonly<Record<Value, readonly [text: string, color: Colour]>>;

/** A textfile stays when nothing writes it any more. */
const FRESH = '(ganeti_ha_observed_timestamp_seconds{cluster="$cluster"} > time() - 180)';

/** All panels read one target: the master, or the newest other node if there is no master. */
const SOURCE = `(topk(1, ${FRESH} and on (job, instance) ganeti_ha_master{cluster="$cluster"}) or on () topk(1, ${FRESH}))`;

function select(metric: string, ...matchers: readonly string[]): string {
  return `(ganeti_ha_${metric}{${['cluster="$cluster"', ...matchers].join()}} and on (job, instance) ${SOURCE})`;
}

function toMappings(looks: Looks) {
  const entries = Object.entries(looks).map(
    ([value, [text, color]], index) => [value, { text, color, index }] as const,
  );
  return [{ type: 'value', options: Object.fromEntries(entries) }];
}

function toTarget(expr: string, options: object = {}) {
  return { refId: 'A', datasource: DATASOURCE, expr, instant: true, range: false, ...options };
}

/** A query for one number. `colours`: for 0, and for 1 or more. */
interface Figure {
  readonly expr: string;
  readonly colours?: readonly Colour[];
  readonly looks?: Looks;
  readonly unit?: string;
}

/** Grafana colours only numbers, so each value of the label becomes its position in `looks`. */
function toChoice(metric: string, label: string, looks: Looks): Figure {
  const terms = Object.keys(looks).map(
    (value, index) => `${index} * (ganeti_ha_${metric}{cluster="$cluster",${label}="${value}"} == 1)`,
  );
  return {
    expr: `max((${terms.join(' or ')}) and on (job, instance) ${SOURCE})`,
    looks: Object.fromEntries(Object.values(looks).entries()),
  };
}

/** A missing number becomes -1, which is gray. By default Grafana would show it in green. */
function stat(title: string, description: string, { expr, colours = [], looks, unit = 'none' }: Figure) {
  const steps = [{ value: null, color: 'gray' }, ...colours.map((color, value) => ({ value, color }))];
  const mappings = toMappings({ ...looks, '-1': ['no data', 'gray'] });
  const thresholds = { mode: 'absolute', steps };
  return {
    type: 'stat',
    title,
    description,
    targets: [toTarget(`${expr} or on () vector(-1)`)],
    fieldConfig: { defaults: { color: { mode: 'thresholds' }, mappings, thresholds, unit }, overrides: [] },
    options: { colorMode: 'background', graphMode: 'none', reduceOptions: { calcs: ['lastNotNull'] } },
  };
}

/** `columns`: the heading for each label. */
function table(title: string, expr: string, columns: Readonly<Record<string, string>>, looks: Looks) {
  const labels = Object.keys(columns);
  const indexByName = Object.fromEntries(labels.map((label, index) => [label, index]));
  const defaults = {
    color: { mode: 'fixed', fixedColor: 'text' },
    custom: { cellOptions: { type: 'color-text' }, inspect: true },
    mappings: toMappings(looks),
    noValue: '-',
  };
  return {
    type: 'table',
    title,
    targets: [toTarget(`max by (${labels.join(', ')}) (${expr})`, { format: 'table' })],
    transformations: [
      {
        id: 'organize',
        options: { excludeByName: { Time: true, Value: true }, indexByName, renameByName: columns },
      },
    ],
    fieldConfig: { defaults, overrides: [] },
  };
}

function timeline(title: string, legendFormat: string, { expr, looks = {} }: Figure) {
  const defaults = { color: { mode: 'fixed', fixedColor: 'gray' }, mappings: toMappings(looks) };
  return {
    type: 'state-timeline',
    title,
    targets: [toTarget(expr, { instant: false, range: true, legendFormat })],
    fieldConfig: { defaults, overrides: [] },
    options: { mergeValues: true, showValue: 'auto', legend: { showLegend: false } },
  };
}

const SEVERITIES: Looks<HealthLevel> = {
  ok: ['OK', 'green'],
  warning: ['WARNING', 'orange'],
  critical: ['CRITICAL', 'red'],
  unknown: ['UNKNOWN', 'gray'],
};

const MODES: Looks<keyof typeof OPERATING_MODE_TEXTS> = {
  armed: ['armed', 'green'],
  observe: ['observe', 'orange'],
  'no-fencing': ['not armed', 'orange'],
};

const HEALTH = toChoice('health', 'state', SEVERITIES);

const RISKS: Looks = Object.fromEntries(
  Object.entries(ALL_FAILOVER_RISK_TEXTS).map(([risk, text]) => [risk, [text, 'text']]),
);

const SUMMARY = [
  stat('Health', 'The same as in gnt-ha status.', HEALTH),
  stat('Mode', 'Only an armed cluster handles a failure by itself.', toChoice('mode', 'mode', MODES)),
  stat('Instances down', 'They should run, but are not seen running. Run: gnt-ha why INSTANCE', {
    expr: `max${select('down_instances')}`,
    colours: ['green', 'red'],
  }),
  stat('Instances not protected', 'They may stay down after a failure of their node. Run: gnt-ha check', {
    expr: `sum${select('unprotected_instances')}`,
    colours: ['green', 'orange'],
  }),
];

const PROBLEMS = table(
  'Problems',
  select('problem'),
  {
    severity: 'Severity',
    code: 'Code',
    node: 'Node',
    name: 'Instance',
    reason: 'Problem',
    remedy: 'What to do',
  },
  SEVERITIES,
);

const RESERVES = [
  stat('Nodes down', 'Run: gnt-ha why NODE', {
    expr: `count${select('node_state', 'state!="member"')} or 0 * count${select('node_state')}`,
    colours: ['green', 'orange'],
  }),
  stat('Nodes that may fail', 'How many more nodes may fail before quorum is lost.', {
    expr: `max${select('tolerable_failures')}`,
    colours: ['orange', 'green'],
  }),
  stat('Spare masters', 'How many nodes could take the master role.', {
    expr: `max${select('successors')}`,
    colours: ['orange', 'green'],
  }),
  stat('Last recovery', 'The time from the last failure until all instances ran again. Run: gnt-ha report', {
    expr: `max${select('last_recovery_seconds')}`,
    colours: ['blue'],
    unit: 's',
  }),
];

/** The first term that has a node decides its state. */
const NODE_STATES = [
  `0 * ${select('node_state', 'state!="member"')}`,
  `1 * (${select('node_offline')} == 1)`,
  `2 * (${select('node_drained')} == 1)`,
  `3 * ${select('master')}`,
  `4 * ${select('node_state')}`,
];

const DETAILS = [
  timeline('Nodes', '{{node}}', {
    expr: `max by (node) (${NODE_STATES.join(' or on (node) ')})`,
    looks: {
      0: ['down', 'red'],
      1: ['offline', 'orange'],
      2: ['drained', 'orange'],
      3: ['master', 'blue'],
      4: ['online', 'green'],
    },
  }),
  table(
    'Why instances are not protected',
    select('instance_unprotected'),
    { name: 'Instance', reason: 'Reason' },
    RISKS,
  ),
];

const ROWS = [
  { y: 0, h: 4, panels: SUMMARY },
  { y: 4, h: 7, panels: [PROBLEMS] },
  { y: 11, h: 3, panels: RESERVES },
  { y: 14, h: 4, panels: [timeline('Health over time', 'Health', HEALTH)] },
  { y: 18, h: 10, panels: DETAILS },
];

const GRID_WIDTH = 24;

export const PANELS = ROWS.flatMap(({ y, h, panels }) => {
  const w = GRID_WIDTH / panels.length;
  return panels.map((panel, index) => ({
    ...panel,
    datasource: DATASOURCE,
    gridPos: { x: index * w, y, w, h },
  }));
});

/** Returns the file that an administrator imports into Grafana. */
export function dashboardJson(): string {
  const query = 'label_values(ganeti_ha_observed_timestamp_seconds, cluster)';
  const list = [
    { name: 'datasource', label: 'Prometheus', type: 'datasource', query: 'prometheus', refresh: 1 },
    { name: 'cluster', label: 'Cluster', type: 'query', datasource: DATASOURCE, query, refresh: 2, sort: 1 },
  ];
  const dashboard = {
    uid: 'ganeti-ha',
    title: 'ganeti-ha',
    tags: ['ganeti'],
    schemaVersion: 39,
    refresh: '30s',
    time: { from: 'now-6h', to: 'now' },
    templating: { list },
    panels: PANELS.map((panel, index) => ({ id: index + 1, ...panel })),
  };
  return `${JSON.stringify(dashboard, null, 2)}\n`;
}
