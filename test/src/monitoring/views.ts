// Views of a cluster for the tests of the page and the metrics.

import assert from 'node:assert/strict';
import { ALL_CHECKS } from '../../../src/check/rules/all.ts';
import { findNode } from '../../../src/cluster/rules/node.ts';
import type { NodesSnapshot } from '../../../src/cluster/rules/snapshot.ts';
import { doesPacemakerAgreeOnMaster, findMasterSuccessors } from '../../../src/cluster/rules/successors.ts';
import { assessHealth, fingerprintCluster } from '../../../src/health/rules/health.ts';
import {
  type InstanceHealth,
  isInstanceUnavailable,
  listInstanceHealth,
} from '../../../src/health/rules/instances.ts';
import type { HttpEndpointData } from '../../../src/monitoring/http.ts';
import type { ClusterStatusWithFailures } from '../../../src/monitoring/metric.ts';
import { planNodePass } from '../../../src/nodes/rules/plan.ts';
import type { ResourcePlacement } from '../../../src/pacemaker/cib.ts';
import type { RepairFacts } from '../../../src/repair/facts.ts';
import { summarizeRepairPass } from '../../../src/repair/summary.ts';
import type { Incident } from '../../../src/state/incident-tags.ts';
import { IDLE_REPAIR_STATE } from '../../../src/state/repair-state.ts';
import { goneNode } from '../cluster/rules/offline-node.ts';
import {
  joinAnswer,
  NOW as SNAPSHOT_MS,
  type SnapshotChanges,
  snapshotOf,
  stateOf,
} from '../cluster/rules/small-snapshot.ts';
import { clusterOf, instance, job, NOW, NOW_MS, P, passOf } from '../repair/small-cluster.ts';

export const INCIDENT: Incident = {
  uuid: '6f1c2f6e-4d3a-4c0e-9a43-0d5d5a1b7e11',
  node: 'h2.lab.test',
  nodeUuid: '0b0c1d52-7a55-4b61-8d0e-3f2a9c4e6b02',
  script: 'disks',
  action: 'evacuate',
  status: 'pending',
  original: { status: 'evacuate', details: 'disk sdb fails' },
  jobs: [18],
  tag: 'maintd:repairready:6f1c2f6e-4d3a-4c0e-9a43-0d5d5a1b7e11',
  text: 'its instances move to other nodes',
};

const PLACEMENT: ResourcePlacement = {
  bans: [],
  brokenDevices: [],
  instances: [
    {
      id: 'ganeti-master',
      type: 'ganeti-master',
      role: 'Started',
      disabled: false,
      containers: [],
      nodes: ['a'],
    },
  ],
};

function withPacemaker(changes: SnapshotChanges): NodesSnapshot {
  const snapshot = snapshotOf(changes);
  const { answer } = snapshot.cluster;
  assert.ok(answer.kind === 'ok');
  const isUp = changes.state === undefined;
  const nodes = ['a', 'b', 'c'].map((name) => ({
    ...goneNode(name),
    id: name,
    attributes: {},
    online: isUp || name !== 'b',
    maintenance: findNode(snapshot.cluster, name).pacemaker?.maintenance === true,
    standby: findNode(snapshot.cluster, name).pacemaker?.standby === true,
  }));
  const fencing = { id: 'x', target: 'b', action: 'off', client: '', origin: '' };
  const fenceEvents = [
    { ...fencing, status: 'success', completedMs: SNAPSHOT_MS - 90_000 },
    { ...fencing, status: 'failed', completedMs: SNAPSHOT_MS - 60_000 },
  ] as const;
  return {
    ...snapshot,
    cluster: {
      ...snapshot.cluster,
      ...joinAnswer({ kind: 'ok', value: { ...answer.value, nodes, fenceEvents } }, snapshot.cluster.states),
    },
  };
}

/** `instances`: with the protections of a check of this very cluster. */
export type Given = Partial<
  ClusterStatusWithFailures & { readonly instances: readonly InstanceHealth[] | null }
>;

/** A cluster of the nodes a, b and c, as its master `a` sees it. Its health follows from the rest. */
export function clusterView(changes: SnapshotChanges = {}, given: Given = {}): ClusterStatusWithFailures {
  const snapshot = withPacemaker(changes);
  const { ssconf, cluster } = snapshot;
  const { instances = [] } = given;
  const facts = {
    cluster: 'small',
    snapshot,
    plan: planNodePass(snapshot),
    placement: PLACEMENT,
    roleHolders: ['a'],
    mastersAgree: doesPacemakerAgreeOnMaster(ssconf, cluster, ['a']),
    successors: findMasterSuccessors(ssconf, cluster, PLACEMENT) ?? null,
    mayFail: 1,
    isSetUp: true,
    isRemote: false,
    brokenDevices: [],
    distrusted: [],
    repairs: undefined,
    found: [],
    me: 'a',
    caller: undefined,
    lostMonitors: [],
    publications: ['a', 'b', 'c'].map((node) => ({ source: `node-${node}`, untilMs: 0, problems: [] })),
    instanceList: instances && { basis: '', instances },
    checked: null,
    times: {
      ringAgeMs: Infinity,
      delayAgeMs: Infinity,
      masterNameAgeMs: Infinity,
      hasCorosyncQuorum: true,
      roleAgeMs: undefined,
      planned: undefined,
    },
    votes: { kind: 'unknown', message: '' } as const,
    gaps: [],
    events: [],
    failures: [],
    ...given,
  };
  const verdict = {
    basis: { cluster: fingerprintCluster(facts, assessHealth(facts).problems), instances: '' },
    askedMs: 0,
    problems: [],
    isSettled: true,
    results: Object.keys(ALL_CHECKS).map((id) => ({ id, status: 'ok' as const })),
    protections: (instances ?? []).map(({ instance, protection }) => [instance, protection] as const),
  };
  const checked = { ...facts, checked: given.checked === undefined ? verdict : given.checked };
  return { ...checked, health: assessHealth(checked) };
}

export function lineOf(name: string, given: Partial<InstanceHealth> = {}): InstanceHealth {
  return {
    instance: name,
    node: 'a',
    state: 'running',
    protection: 'protected',
    repair: 'healthy',
    isAbsent: isInstanceUnavailable({ state: given.state ?? 'running' }),
    ...given,
  };
}

/** What the daemon knows after a pass over these facts. */
export function afterPass(facts: RepairFacts, incidents: readonly Incident[] = []): Given {
  const pass = passOf(facts);
  const repairs = {
    ...summarizeRepairPass(
      { ...IDLE_REPAIR_STATE, atMs: NOW_MS - 5_000 },
      { kind: 'ok', value: pass },
      NOW_MS,
    ),
    incidents,
  };
  return {
    repairs,
    instances: listInstanceHealth(pass).map((line) => ({ ...line, protection: 'not-checked' })),
  };
}

/** The repair of web1 has failed, the one of web2 runs, and web3 is healthy. */
export function viewOf({
  incidents = [INCIDENT],
  ...given
}: Given & { incidents?: readonly Incident[] } = {}): HttpEndpointData {
  const facts = clusterOf(
    [
      instance('web1', { tags: [`${P}result:failover:first:${NOW - 900}:failure:4`] }),
      instance('web2', { tags: [`${P}pending:failover:second:${NOW - 60}:17`] }),
      instance('web3', { primary: 'h3.lab.test' }),
    ],
    { jobs: [job(17, { status: 'unfinished', endedMs: undefined, instances: ['web2'] })] },
  );
  const seen = clusterView({}, { ...afterPass(facts, incidents), ...given });
  const repairs = seen.repairs ?? assert.fail('no repairs');
  return { masterIp: '192.0.2.1', jobs: [17, 18], evacuated: ['web9'], repairs, seen };
}

/** 100 nodes with 20 instances each. node77 is fenced, and its instances are down. */
export function largeView(): ClusterStatusWithFailures {
  const nodes = Array.from({ length: 100 }, (_, index) => `node${index + 1}.example.org`);
  const dead = 'node77.example.org';
  const instances = nodes.flatMap((node, first) =>
    Array.from({ length: 20 }, (_, index) =>
      lineOf(`web${20 * first + index}.example.org`, {
        node,
        ...(node === dead && { state: 'down', protection: 'not-checked', repair: 'pending' }),
      }),
    ),
  );
  const { plan } = clusterView();
  const states = nodes.map((node) =>
    stateOf(node, node === dead ? 'fenced fencing-proven' : 'member online'),
  );
  const input = { ...plan.input, offlineInGaneti: [dead] };
  return clusterView({}, { cluster: 'big.example.org', instances, plan: { ...plan, states, input } });
}
