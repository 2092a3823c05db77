// The decision table as data. The location of an instance leads to a situation. A situation and the tags lead to an
// action.
import type { InstancePlan } from '../../../src/repair/facts.ts';
import type { TableRow } from './compact.ts';
import { type Case, everyCase, type Placed } from './every-case.ts';
import { actionWords, reasonWords } from './plan-texts.ts';

export const PLACED_COLUMNS = ['template', 'primary', 'secondary', 'admin state'] as const;
export const TAGGED_COLUMNS = ['suspended', 'tag', 'its jobs', 'policy'] as const;

/** Rows that are the same in all situations are listed only once, in `everywhere`. */
export interface Decisions {
  readonly situations: readonly Situation[];
  /** The columns are TAGGED_COLUMNS. */
  readonly everywhere: readonly TableRow[];
}

export interface Situation {
  readonly name: string;
  /** The columns are PLACED_COLUMNS. */
  readonly placed: readonly TableRow[];
  /** The columns are TAGGED_COLUMNS. Rows in `everywhere` are left out. */
  readonly tagged: readonly TableRow[];
}

export function decisions(): Decisions {
  const all = situations();
  const [first, ...others] = all;
  const same = (first?.tagged ?? []).map(({ outcome }, index) =>
    others.every(({ tagged }) => tagged[index]?.outcome === outcome),
  );
  return {
    everywhere: first?.tagged.filter((_, index) => same[index]) ?? [],
    situations: all.map((one) => ({ ...one, tagged: one.tagged.filter((_, index) => !same[index]) })),
  };
}

/**
 * Groups the locations of instances into situations. Locations belong together if every combination of tags leads to
 * the same action there. The name of a situation says what is wrong, and the admin state if that matters.
 */
function situations(): readonly Situation[] {
  const found = new Map<
    string,
    { base: string; placed: TableRow[]; admins: Set<string>; tagged: readonly TableRow[] }
  >();
  for (const { placed, cases } of everyCase()) {
    const diagnosis = cases.find(({ plan }) => plan !== undefined)?.plan?.diagnosis;
    if (diagnosis === undefined) throw new Error('no case of a place says what is wrong there');
    const tagged = cases.map(taggedRow);
    const key = JSON.stringify(tagged);
    const situation = found.get(key) ?? { base: baseName(diagnosis), placed: [], admins: new Set(), tagged };
    found.set(key, situation);
    situation.placed.push({ cells: placedCells(placed), outcome: withoutNodes(diagnosis.because) });
    situation.admins.add(placed.admin);
  }
  const all = [...found.values()];
  return all.map(({ base, placed, admins, tagged }) => {
    const alone = all.filter((other) => other.base === base).length === 1;
    return { name: alone ? base : `${base}, ${[...admins].join(' or ')}`, placed, tagged };
  });
}

/** Removes what the sentence says about the nodes, because the columns show that already. */
function withoutNodes(because: string): string {
  return because
    .replace(/^its primary node .*?\): |^its secondary node .*?\): /, '')
    .replaceAll(/[PS]-[a-z-]+/g, 'NODE');
}

function baseName(diagnosis: InstancePlan['diagnosis']): string {
  if (diagnosis.kind !== 'broken') return diagnosis.kind;
  const { step, type } = diagnosis;
  return step === type ? step : `${step} (${type})`;
}

function placedCells({ template, primary, secondary, admin }: Placed): readonly string[] {
  return [template, primary, secondary ?? '-', admin];
}

function taggedRow({ tagged, plan }: Case): TableRow {
  const { suspend, tags, policy } = tagged;
  const cells = [suspend, tags.tag, tags.jobs, policy];
  if (plan === undefined) return { cells, outcome: 'healthy | none | only counted' };
  return { cells, outcome: `${plan.state} | ${actionWords(plan, tags)} | ${reasonWords(plan)}` };
}
