// The stages that qualify a build.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { checksumOf } from '../runner/drill-journal.ts';
import { drillPath, listDrills } from '../runner/drill-parts.ts';
import { PROJECT } from '../runner/files.ts';

export interface Stage {
  readonly name: string;
  /** The arguments of npm. */
  readonly npm: readonly string[];
  readonly variables?: Readonly<Record<string, string>>;
  /** The recorded time of a drill that may run beside another one. All other stages have the machine to themselves. */
  readonly seconds?: number;
  /** The start of the checksum of the drill's file. */
  readonly test?: string;
}

const MAIN_DRILLS = ['repair', 'power-loss', 'returning-master', 'promotable', 'check', 'drbd-deaths'];

const QUICK_BENCHMARKS = [
  'scenarios',
  'repair',
  'handler',
  'noded',
  'instances',
  'check',
  'breadth',
  'flood',
];

const BENCHMARKS_WITH_GUESTS = ['storage', 'size', 'failover'];

/** This file has the drill with nine nodes, which needs both cores. */
const LARGE_DRILL = 'cluster-sizes';

function createBenchmarkStage(name: string): Stage {
  return { name: `budget of ${name}`, npm: ['run', 'bench', '--', name] };
}

function listDrillStages(debian: string, names?: readonly string[]): readonly Stage[] {
  return listDrills()
    .filter(({ name }) => names?.includes(name) ?? true)
    .map(({ name, seconds }) => ({
      name: `drill ${name} on Debian ${debian}`,
      npm: ['run', 'drills', '--', '--debian', debian, name],
      // The same drill may run on both releases at once.
      variables: { LAB_DIR: join(PROJECT, '.lab', debian) },
      test: checksumOf(readFileSync(join(PROJECT, drillPath(name)))).slice(0, 8),
      ...(name !== LARGE_DRILL && { seconds }),
    }));
}

/** Lists all stages. The quick ones come first, so that a bad package shows early. */
export function listStages(): readonly Stage[] {
  const drills = [...listDrillStages('13'), ...listDrillStages('12', MAIN_DRILLS)];

  return [
    { name: 'tests', npm: ['test'] },
    { name: 'long scenarios', npm: ['test', '--', 'long'] },
    { name: 'slow tests', npm: ['test', '--', 'slow'] },
    { name: 'campaign', npm: ['test', '--', 'campaign'] },
    { name: 'histories', npm: ['run', 'histories'] },
    { name: 'budget of a monitor', npm: ['run', 'bench'] },
    ...QUICK_BENCHMARKS.map(createBenchmarkStage),
    ...drills.filter(({ seconds }) => seconds !== undefined),
    ...drills.filter(({ seconds }) => seconds === undefined),
    { name: 'chaos', npm: ['run', 'chaos', '--', '30', '--debian', '13'] },
    { name: 'emulated Vagrant lab', npm: ['run', 'vagrant', '--', 'emulated'] },
    ...BENCHMARKS_WITH_GUESTS.map(createBenchmarkStage),
  ];
}
