// The tables with which luxid answers a `Query`.

import * as v from 'valibot';
import { asList, asRecord } from './json.ts';
import { type LuxiCall, LuxiError, parseAnswer } from './luxi.ts';

/** The status of one cell in a query result (Constants.hs:3836). `ok` is RS_NORMAL. */
export type CellStatus = 'ok' | 'unknown-field' | 'no-data' | 'unavailable' | 'offline';

const STATUSES = ['ok', 'unknown-field', 'no-data', 'unavailable', 'offline'] as const;

export const CELL_STATUS = v.pipe(
  v.picklist([0, 1, 2, 3, 4]),
  v.transform((status): CellStatus => STATUSES[status]),
);

const ANSWER = v.object({ data: v.array(v.array(v.tuple([CELL_STATUS, v.unknown()]))) });

/**
 * Returns all rows of a table, with the fields that `schema` names. Use static fields only: for a live field luxid asks
 * every node, and waits for nodes that are down. Throws LuxiError, also if a required cell has no value.
 */
export async function queryRows<S extends v.ObjectSchema<v.ObjectEntries, undefined>>(
  call: LuxiCall,
  table: 'node' | 'instance' | 'lock' | 'filter',
  schema: S,
): Promise<v.InferOutput<S>[]> {
  const fields = Object.keys(schema.entries);
  const { data } = parseAnswer('Query', ANSWER, await call('Query', [table, fields, null]));
  return data.map((cells) => {
    const known = cells.flatMap(([status, value], index) =>
      status === 'ok' ? [[fields[index], value]] : [],
    );
    return parseAnswer('Query', schema, Object.fromEntries(known));
  });
}

/**
 * Like `queryRows`, but faster: 15 ms instead of 350 ms for 10,000 instances, because it uses no schemas. `filter` has
 * the form in Language.hs:205, or is null to get everything. Throws LuxiError.
 */
export async function queryTable<F extends string>(
  call: LuxiCall,
  table: 'node' | 'job' | 'instance' | 'group',
  fields: readonly F[],
  filter: unknown,
): Promise<readonly TableRow<F>[]> {
  const answer = await call('Query', [table, fields, filter]);
  const { data } = asRecord(answer);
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
    const [status, value] = asList(this.#cells[this.#fields.indexOf(field)]);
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
