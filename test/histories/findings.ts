// Collects the histories that end badly, groups them by the kind of failure, and saves each as a scenario file.

import { globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type HistoryCluster, withoutDomain } from './clusters.ts';
import { formatHistory, type History, parseHistory } from './history.ts';
import type { Run } from './run.ts';

export interface Finding {
  readonly cluster: HistoryCluster;
  readonly history: History;
  readonly failures: readonly string[];
  /** The text of a scenario file, with the complete log. */
  readonly scenario: string;
}

const SHOWN_PER_KIND = 3;

/** Returns undefined if nothing has failed. */
export function describeFinding(
  run: Run,
  history: History,
  failures: readonly string[],
): Finding | undefined {
  if (failures.length === 0) return undefined;

  const description = [
    `Given this history of the cluster ${run.cluster.name}: ${formatHistory(history)}.`,
    '',
    ...failures,
  ];
  return { cluster: run.cluster, history, failures, scenario: run.toScenario(description.join('\n')) };
}

/** Returns the histories of this cluster that are saved anywhere below a folder. */
export function readSavedHistories(folder: string, cluster: HistoryCluster): readonly History[] {
  return globSync('**/*.txt', { cwd: folder }).flatMap((file) => {
    const text = readFileSync(join(folder, file), 'utf8');
    const [, name, history = ''] = /^Given this history of the cluster (\S+): (.*)\./.exec(text) ?? [];
    return name === cluster.name ? [parseHistory(history)] : [];
  });
}

/** Returns the first failure without its names, numbers and details. */
function kindOf({ failures: [first = ''] }: Finding): string {
  return withoutDomain(first)
    .replace(/ \(.*\)/, '')

    .replaceAll(/\bh\d\b/g, 'NODE')
    .replaceAll(/(?<!invariant )\b\d+/g, 'N');
}

function toFileName(text: string): string {
  return text.replaceAll(/\W+/g, '-').slice(0, 200);
}

export class Findings {
  readonly #folder: string;
  readonly #byFile = new Map<string, Finding>();

  constructor(folder: string) {
    this.#folder = folder;
  }

  get count(): number {
    return this.#byFile.size;
  }

  /** Writes the file at once, so that it can be read while the run continues. Its name begins with its length. */
  add(finding: Finding): void {
    const { cluster, history, scenario } = finding;
    const folder = join(this.#folder, toFileName(kindOf(finding)));
    const file = join(
      folder,
      `${toFileName(`${history.length} steps ${cluster.name} ${formatHistory(history)}`)}.txt`,
    );

    mkdirSync(folder, { recursive: true });
    writeFileSync(file, scenario);
    this.#byFile.set(file, finding);
  }

  /** Returns the kinds of failures with their shortest histories. */
  summarize(): readonly string[] {
    const sorted = [...this.#byFile.values()].sort(
      (left, right) => left.history.length - right.history.length,
    );

    return [...Map.groupBy(sorted, kindOf)].flatMap(([kind, findings]) => [
      `${kind} (${findings.length} in ${join(this.#folder, toFileName(kind))})`,
      ...findings
        .slice(0, SHOWN_PER_KIND)
        .map(({ cluster, history }) => `  --cluster ${cluster.name} --replay '${formatHistory(history)}'`),
    ]);
  }
}
