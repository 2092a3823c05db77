// What keeps a node that reports a fault from being emptied or fenced, and who gets the role of such a master.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { decideNextIncidentSteps, type IncidentFacts } from '../../../../src/incidents/rules/plan.ts';
import type { RepairInstance, RepairNode } from '../../../../src/repair/facts.ts';
import {
  type FaultReport,
  formatIncidentId,
  formatOpenIncidentTag,
} from '../../../../src/state/incident-tags.ts';
import { MAINTENANCE_TAG } from '../../../../src/state/maintenance-tags.ts';
import { handoverFacts } from '../../handover/facts.ts';
import { clusterOf, instance, NOW, passOf } from '../../repair/small-cluster.ts';

const ID = formatIncidentId('0'.repeat(32), 'evacuate');

function fault(script: string, action: FaultReport['action'] = 'evacuate'): FaultReport {
  return { uuid: ID, script, action, command: undefined, original: {}, isConfirmed: true };
}

interface Given extends Partial<Pick<IncidentFacts, 'master' | 'switchover'>> {
  readonly reports: Readonly<Record<string, FaultReport>>;
  readonly nodes?: Readonly<Record<string, Partial<RepairNode>>>;
  readonly instances?: readonly RepairInstance[];
  /** Nodes on which a script fails. */
  readonly failing?: readonly string[];
  /** The nodes on which the script nfs works. */
  readonly healthy?: readonly string[];
}

/** The step for n1, in a cluster of five nodes. */
function decide({ reports, nodes, instances = [], failing = [], healthy = ['n2'], ...rest }: Given): unknown {
  const names = ['n1', 'n2', 'n3', 'n4', 'n5'];
  const byNode = <Value>(of: (name: string) => Value) => new Map(names.map((name) => [name, of(name)]));
  const all = byNode((name): RepairNode => ({ name, group: 'a', state: 'online', ...nodes?.[name] }));
  const pass = passOf(clusterOf([]));
  const step = decideNextIncidentSteps(
    { ...pass, facts: { ...pass.facts, nodes: all, instances }, living: names },
    {
      master: 'n5',
      reports: byNode((name) => (reports[name] === undefined ? [] : [reports[name]])),
      problems: byNode((name) => (failing.includes(name) ? ['a script fails'] : [])),
      healthy: byNode((name) => (healthy.includes(name) ? ['nfs'] : [])),
      commands: new Map(),
      starting: undefined,
      ...rest,
    },
  )[0]?.step;
  if (step?.kind === 'blocked') return step.code ?? 'GNH420';
  if (step?.kind === 'switchover') return step.to;
  return step?.kind === 'tag' ? [step.outcome, step.flag].join(' ').trim() : step?.kind;
}

function table(title: string, cases: readonly (readonly [string, Given, unknown])[]): void {
  describe(title, () => {
    for (const [name, given, step] of cases) it(name, () => assert.equal(decide(given), step));
  });
}

const NFS = fault('nfs');

const TWO = { n1: NFS, n2: NFS };

table('a node', [
  ['is emptied if two of five report the same', { reports: TWO }, 'started drained'],
  [
    'stays if a third asks for something else with that script',
    { reports: { ...TWO, n3: fault('nfs', 'fence') } },
    'GNH450',
  ],
  ['stays if that script may have failed on a third', { reports: TWO, failing: ['n3'] }, 'GNH450'],
  [
    'is emptied if only another script fails there',
    { reports: TWO, failing: ['n3'], healthy: ['n3'] },
    'started drained',
  ],
  [
    'stays if most of its group report the same',
    { reports: TWO, nodes: { n4: { group: 'b' }, n5: { group: 'b' } } },
    'GNH450',
  ],
  [
    'with another fault stays while most nodes have a common one',
    { reports: { n1: fault('disks'), n2: NFS, n3: NFS, n4: NFS } },
    'GNH450',
  ],
]);

const LOST = { n1: fault('nfs', 'fence') };

const TAGGED = { n1: { tags: [formatOpenIncidentTag({ uuid: ID, action: 'fence', since: NOW })] } };

const mirrored = instance('db', { template: 'drbd', primary: 'n2', secondary: 'n1' });

table('a node that has lost its storage', [
  ['is tagged, but not drained', { reports: LOST }, 'started'],
  ['is fenced when it has the tag', { reports: LOST, nodes: TAGGED, instances: [mirrored] }, 'fence'],
  ['is not fenced for a forged tag', { reports: {}, nodes: TAGGED }, 'forgotten'],
  [
    'is not fenced if most nodes have lost it by then',
    { reports: { ...LOST, n3: NFS, n4: NFS }, nodes: TAGGED },
    'GNH450',
  ],
  ['is not fenced if the storage works on no other node', { reports: LOST, healthy: [] }, 'GNH452'],
  ['is not fenced in a maintenance', { reports: LOST, nodes: { n1: { tags: [MAINTENANCE_TAG] } } }, 'GNH452'],
  [
    'is not fenced with local disks',
    { reports: LOST, instances: [instance('web', { template: 'plain', primary: 'n1', adminState: 'down' })] },
    'GNH452',
  ],
  [
    'is not fenced with a mirror that is behind',
    { reports: LOST, instances: [{ ...mirrored, observed: { ...mirrored.observed, mirror: 'behind' } }] },
    'GNH452',
  ],
]);

const MASTER = { master: 'n1', switchover: handoverFacts({ n1: {}, n2: {}, n3: {} }) };

table('a master that reports a fault', [
  ['skips a successor with a fault', { ...MASTER, reports: { n1: NFS, n2: fault('disks') } }, 'n3'],
  [
    'stays if the scripts of all successors fail',
    { ...MASTER, reports: { n1: NFS }, failing: ['n2', 'n3'], healthy: ['n2', 'n3'] },
    'GNH451',
  ],
  [
    'stays if it could not be emptied afterwards',
    { ...MASTER, reports: { n1: NFS }, nodes: { n4: { state: 'dead' }, n5: { state: 'dead' } } },
    'GNH420',
  ],
  [
    'stays without Pacemaker',
    { master: 'n1', switchover: { ...MASTER.switchover, successors: null }, reports: { n1: NFS } },
    'GNH451',
  ],
  ['does not fence itself', { ...MASTER, reports: LOST, nodes: TAGGED }, 'n2'],
]);
