// A stand-in for hail. It knows only the balance, so a scenario shows that no placement rule depends on its answer.

import type { Command } from '../../../src/env/env.ts';
import type { ProgramResult } from './daemons.ts';
import type { Ganeti, Task } from './state.ts';

interface HailRequest {
  readonly nodes: Readonly<Record<string, { group: string; offline: boolean; free_memory: number }>>;
  readonly instances: Readonly<Record<string, { nodes: readonly string[]; memory: number }>>;
  readonly request: { readonly instances: readonly string[] };
}

const HAIL_MS = 20;

/**
 * Chooses new nodes for instances. Like the real hail, it evens out mainly the number of instances and then
 * the memory, and takes the last of several equal nodes.
 */
export async function simulateHail(
  { faults }: Ganeti,
  task: Task,
  { input = '', timeoutMs }: Command,
): Promise<ProgramResult & { readonly out?: string }> {
  await task.sleep(faults.hail === 'hangs' ? 2 * timeoutMs : HAIL_MS);
  if (faults.hail === 'refuses') return { code: 1, text: 'Error: simulated failure' };

  const { nodes, instances, request }: HailRequest = JSON.parse(input);
  const sources = request.instances.map((name) => instances[name]?.nodes[0]);
  const targets = Object.entries(nodes)
    .filter(([name, { offline }]) => !offline && !sources.includes(name))
    .map(([name, { group, free_memory: free }]) => {
      const count = Object.values(instances).filter((instance) => instance.nodes[0] === name).length;
      return { name, group, free, count };
    })
    .reverse();

  const moved: unknown[] = [];
  for (const name of request.instances) {
    const memory = instances[name]?.memory ?? 0;
    const [best] = targets
      .filter(({ free }) => free > memory)
      .sort((left, right) => left.count - right.count || right.free - left.free);
    if (best === undefined) continue;

    best.free -= memory;
    best.count += 1;
    moved.push([name, best.group, [best.name]]);
  }

  return { code: 0, text: '', out: JSON.stringify({ success: true, info: '', result: [moved, [], []] }) };
}
