// The decision table as data. The location of an instance leads to a situation. A situation and the tags lead to an
// action.

import { type InstanceRepairPlan, REPAIR_TYPES } from '../../../src/repair/facts.ts';
import { isBlockedByGuestState } from '../../../src/repair/rules/guest-diagnosis.ts';
import { type Case, everyCase, NOW_S, type Placed, type TagCase } from './every-case.ts';

export const PLACED_COLUMNS = ['template', 'primary', 'secondary', 'admin state', 'the nodes say'] as const;
export const TAGGED_COLUMNS = ['suspended', 'tag', 'its jobs', 'policy'] as const;

/** Rows that are the same in all situations are listed only once, in `everywhere`. */
export interface Decisions {
  readonly situations: readonly Situation[];
  /** The columns are TAGGED_COLUMNS. */
  readonly everywhere: readonly TableRow[];
}

interface Situation {
  readonly name: string;
  /** The columns are PLACED_COLUMNS. */
  readonly placed: readonly TableRow[];
  /** The columns are TAGGED_COLUMNS. Rows in `everywhere` are left out. */
  readonly tagged: readonly TableRow[];
}

export function decisions(): Decisions {
  const allSituations = situations();
  const [first, ...others] = allSituations;
  const same = (first?.tagged ?? []).map(({ outcome }, index) =>
    others.every(({ tagged }) => tagged[index]?.outcome === outcome),
  );
  return {
    everywhere: first?.tagged.filter((_, index) => same[index]) ?? [],
    situations: allSituations.map((permissionContext) => ({
      ...permissionContext,
      tagged: permissionContext.tagged.filter((_, index) => !same[index]),
    })),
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
    const permissionContext = found.get(key) ?? {
      base: baseName(diagnosis),
      placed: [],
      admins: new Set(),
      tagged,
    };
    found.set(key, permissionContext);
    permissionContext.placed.push({ cells: placedCells(placed), outcome: withoutNodes(diagnosis) });
    permissionContext.admins.add(placed.admin);
  }
  const groups = [...found.values()];
  return groups.map(({ base, placed, admins, tagged }) => {
    const isUnique = groups.filter((group) => group.base === base).length === 1;
    return { name: isUnique ? base : `${base}, ${[...admins].join(' or ')}`, placed, tagged };
  });
}

/** Removes what the sentence says about the nodes, because the columns show that already. */
function withoutNodes(diagnosis: InstanceRepairPlan['diagnosis']): string {
  return `${diagnosis.kind === 'blocked' ? `${diagnosis.rule}: ` : ''}${diagnosis.because}`
    .replace(
      /((, and )?its (\w+ary node \S+|only disks are on \S+ which) is [^,;]+(, but still up)?)+/,
      'NODES',
    )
    .replaceAll(/[PS]-[a-z-]+/g, 'NODE')
    .replaceAll(/\bi\d+\b/g, 'NAME')
    .replace(/ since \d[^:]*(?::\d[^:;]*)*/, ' since WHEN');
}

function baseName(diagnosis: InstanceRepairPlan['diagnosis']): string {
  if (isBlockedByGuestState(diagnosis)) return 'not healthy';
  if (diagnosis.kind !== 'broken') return diagnosis.kind;
  const { step, type } = diagnosis;
  if (diagnosis.escape?.kind === 'impossible') return `${step} (${type}), no move`;
  return step === type ? step : `${step} (${type})`;
}

function placedCells({ template, primary, secondary, admin, nodesSay }: Placed): readonly string[] {
  return [template, primary, secondary ?? '-', admin, nodesSay];
}

function taggedRow({ tagged, plan }: Case): TableRow {
  const { suspend, tags, policy } = tagged;
  const cells = [suspend, tags.tag, tags.jobs, policy];
  if (plan === undefined) return { cells, outcome: 'healthy | none | only counted' };
  return { cells, outcome: `${plan.state} | ${actionWords(plan, tags)} | ${reasonWords(plan)}` };
}

const TYPES = REPAIR_TYPES.join('|');

/** Names, times and job ids are left out, so that equal decisions have equal texts. */
function actionWords({ action, ended }: InstanceRepairPlan, tags: TagCase): string {
  switch (action.kind) {
    case 'none':
      return 'none';
    case 'wait':
      return `wait ${action.wait}`;
    case 'repair':
      if (action.step !== 'reinstall') return action.step;
      return action.start ? 'reinstall, start' : 'reinstall, leave down';
    case 'tag': {
      const words = [
        ...action.set.map((tag) => `+${tagWords(tag, tags)}`),
        ...action.remove.map((tag) => `-${tagWords(tag, tags)}`),
      ].join(' ');
      return ended === undefined ? words : `${words} (${ended})`;
    }
    default:
      return action satisfies never;
  }
}

/** A result tag has the same type, id and jobs as its pending tag. So only the differences are printed. */
function tagWords(tag: string, { tags }: TagCase): string {
  const words = tag.replace('ganeti:watcher:autorepair:', '').replace(`:${NOW_S}:`, ':NOW:');
  if (tags.includes(tag)) {
    return words.startsWith('pending') ? 'its-pending' : words.startsWith('ocf') ? 'mark' : 'its-result';
  }
  const [, type, jobs] = tags[0]?.match(/:pending:([^:]+):OLD:\d+:(.*)$/) ?? [];
  const ending = words.match(/^result:([^:]+):OLD:NOW:([^:]+):(.*)$/);
  if (ending !== null && ending[1] === type && ending[3] === jobs) return `result-${ending[2]}`;
  return words;
}

function reasonWords({ because, diagnosis }: InstanceRepairPlan): string {
  return because
    .replace(diagnosis.because, 'DIAGNOSIS')
    .replaceAll(/\bi\d+\b/g, 'NAME')
    .replaceAll(/\b[Jj]ob \d+(, \d+)*/g, 'job JOB')
    .replaceAll('ganeti:watcher:autorepair:', '')
    .replace(/ by suspend\S* on NAME, until .*$/, ' by TAG on NAME, until WHEN')
    .replace(new RegExp(`\\bonly allows (${TYPES})$`), 'only allows TYPE');
}

/** A row of a table: the cells that decide, and the outcome. */
export interface TableRow {
  readonly cells: readonly string[];
  readonly outcome: string;
}

/**
 * Returns the same table with fewer rows. Values of a column are joined if everything to their right is the same. A
 * row then stands for all combinations of the values in its cells, so nothing is lost.
 */
export function compact(
  rows: readonly TableRow[],
): readonly { readonly cells: readonly (readonly string[])[]; readonly outcome: string }[] {
  const [first] = rows;
  if (first === undefined) return [];
  if (first.cells.length === 0) return [{ cells: [], outcome: theOnly(rows) }];
  const byValue = Map.groupBy(rows, ({ cells }) => cells[0] ?? '');
  const blocks = [...byValue].map(([value, rowsOfValue]) => {
    const below = compact(rowsOfValue.map(({ cells, outcome }) => ({ cells: cells.slice(1), outcome })));
    return { value, below, same: JSON.stringify(below) };
  });
  return [...Map.groupBy(blocks, ({ same }) => same).values()].flatMap((joined) => {
    const values = joined.map(({ value }) => value);
    return (joined[0]?.below ?? []).map(({ cells, outcome }) => ({ cells: [values, ...cells], outcome }));
  });
}

function theOnly(rows: readonly TableRow[]): string {
  const outcomes = new Set(rows.map(({ outcome }) => outcome));
  const [outcome = '', ...others] = outcomes;
  if (others.length > 0) throw new Error(`the columns do not decide: ${[...outcomes].join(' / ')}`);
  return outcome;
}
