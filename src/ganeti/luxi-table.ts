// The tables with which luxid answers a `Query`.

import * as v from 'valibot';
import { type LuxiCall, LuxiError, parseAnswer } from './luxi.ts';

/** The status of one cell in a query result (Constants.hs:3836). `ok` is RS_NORMAL. */
export type CellStatus = 'ok' | 'unknown-field' | 'no-data' | 'unavailable' | 'offline';

interface Cell {
  readonly status: CellStatus;
  readonly value: unknown;
}

type Row<F extends string> = Readonly<Record<F, Cell>>;

const STATUSES = ['ok', 'unknown-field', 'no-data', 'unavailable', 'offline'] as const;

export const CELL_STATUS = v.pipe(
  v.picklist([0, 1, 2, 3, 4]),
  v.transform((status): CellStatus => STATUSES[status]),
);

const ANSWER = v.object({ data: v.array(v.array(v.tuple([CELL_STATUS, v.unknown()]))) });

/**
 * Sends a query. Use static fields only: for a live field luxid asks every node, and waits for nodes that are down.
 * `filter` has the form in Language.hs:205, or is null to get everything. Throws LuxiError.
 */
export async function query<F extends string>(
  call: LuxiCall,
  table: 'node' | 'job' | 'instance' | 'group' | 'lock' | 'filter',
  fields: readonly F[],
  filter: unknown,
): Promise<readonly Row<F>[]> {
  const { data } = parseAnswer('Query', ANSWER, await call('Query', [table, fields, filter]));
  return data.map((cells) => {
    const named = fields.map((field, index): readonly [F, Cell] => {
      const [status, value] = cells[index] ?? ['no-data', null];
      return [field, { status, value }];
    });
    return Object.fromEntries(named) as Row<F>;
  });
}

/** Returns the values of a row. Throws LuxiError `protocol` if a required cell has no value. */
export function rowValues<S extends v.GenericSchema>(
  row: Readonly<Record<string, Cell>>,
  schema: S,
): v.InferOutput<S> {
  const cells = Object.entries(row).filter(([, cell]) => cell.status === 'ok');
  return parseAnswer('Query', schema, Object.fromEntries(cells.map(([field, cell]) => [field, cell.value])));
}

/**
 * Like `query`, but faster: 15 ms instead of 350 ms for 10,000 instances, because it uses no schemas. Use static
 * fields only. Throws LuxiError.
 */
export async function queryTable<F extends string>(
  call: LuxiCall,
  table: 'node' | 'job' | 'instance' | 'group',
  fields: readonly F[],
  filter: unknown,
): Promise<readonly TableRow<F>[]> {
  const answer = await call('Query', [table, fields, filter]);
  const data = typeof answer === 'object' && answer !== null && 'data' in answer ? answer.data : undefined;
  if (!Array.isArray(data)) throw unexpectedValue('its data is not a list', answer);
  return data.map((cells: unknown) => {
    if (!Array.isArray(cells) || cells.length !== fields.length)
      throw unexpectedValue(`a row does not have ${fields.length} cells`, cells);
    return new TableRow(fields, cells);
  });
}

/**
 * One row of a query result. If a value is missing or has another type, the methods for one type throw LuxiError
 * `protocol`.
 */
export class TableRow<F extends string> {
  readonly #fields: readonly F[];
  readonly #cells: readonly unknown[];

  constructor(fields: readonly F[], cells: readonly unknown[]) {
    this.#fields = fields;
    this.#cells = cells;
  }

  /** Returns the value, or undefined if the status of the cell is not RS_NORMAL (Constants.hs:3836). */
  value(field: F): unknown {
    const cell = this.#cells[this.#fields.indexOf(field)];
    const [status, value]: readonly unknown[] = Array.isArray(cell) ? cell : [];
    return status === 0 ? value : undefined;
  }

  /** Never returns an empty text. */
  text(field: F): string {
    const value = this.value(field);
    if (typeof value !== 'string' || value === '') throw unexpectedValue(`${field} is not a text`, value);
    return value;
  }

  flag(field: F): boolean {
    const value = this.value(field);
    if (typeof value !== 'boolean') throw unexpectedValue(`${field} is neither true nor false`, value);
    return value;
  }

  number(field: F): number {
    const value = this.value(field);
    if (typeof value !== 'number') throw unexpectedValue(`${field} is not a number`, value);
    return value;
  }

  list(field: F): readonly unknown[] {
    const value = this.value(field);
    if (!Array.isArray(value)) throw unexpectedValue(`${field} is not a list`, value);
    return value;
  }

  texts(field: F): readonly string[] {
    const values = this.list(field);
    if (!values.every((item) => typeof item === 'string'))
      throw unexpectedValue(`${field} is not a list of texts`, values);
    return values;
  }
}

function unexpectedValue(detail: string, found: unknown): LuxiError {
  const excerpt = (JSON.stringify(found) ?? 'nothing').slice(0, 120);
  return new LuxiError({ kind: 'protocol', method: 'Query', detail, excerpt });
}
