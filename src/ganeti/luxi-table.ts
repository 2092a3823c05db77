// The tables with which luxid answers a `Query`.

import * as v from 'valibot';
import { asList, asRecord } from './json.ts';
import { createProtocolError, type LuxiCall, parseAnswer } from './luxi.ts';

/** The status of one cell in a query result, by its number (Constants.hs:3836). `ok` is RS_NORMAL. */
export const QUERY_FIELD_STATUSES = ['ok', 'unknown-field', 'no-data', 'unavailable', 'offline'] as const;

export const NAME_SCHEMA = v.pipe(v.string(), v.nonEmpty());

export const STRING_LIST_SCHEMA = v.pipe(v.array(v.string()), v.readonly());

type LuxiTable = 'node' | 'instance' | 'group' | 'job' | 'lock' | 'filter';

/**
 * Sends a `Query` to luxid, and returns the unvalidated rows. Fields without a value are left out.
 * Throws LuxiError.
 *
 * Live fields, such as `mfree`, make luxid contact the nodes. A dead node then delays the answer.
 *
 * @param filter A filter in Ganeti's query language (Language.hs:205).
 */
export async function queryTable(
  call: LuxiCall,
  table: LuxiTable,
  fields: readonly string[],
  filter: unknown = null,
): Promise<readonly Readonly<Record<string, unknown>>[]> {
  const answer = await call('Query', [table, fields, filter]);
  const { data } = asRecord(answer);
  if (!Array.isArray(data)) throw createProtocolError('Query', 'its data is not a list', answer);

  // The cells are checked by hand, because a schema would need 350 ms for 10,000 instances.
  return data.map(asList).map((cells) => {
    if (cells.length !== fields.length) {
      throw createProtocolError('Query', `a row does not have ${fields.length} cells`, cells);
    }

    const row: Record<string, unknown> = {};
    for (const [index, field] of fields.entries()) {
      const [status, value] = asList(cells[index]);
      if (status === 0) {
        row[field] = value;
      } else if (!(Number(status) in QUERY_FIELD_STATUSES)) {
        throw createProtocolError('Query', `${field} has no status`, cells);
      }
    }
    return row;
  });
}

/**
 * Queries the fields that `schema` names, and returns the validated rows. Throws LuxiError if the query fails
 * or a row does not match.
 */
export async function queryRows<S extends v.ObjectSchema<v.ObjectEntries, undefined>>(
  call: LuxiCall,
  table: LuxiTable,
  schema: S,
): Promise<v.InferOutput<S>[]> {
  const rows = await queryTable(call, table, Object.keys(schema.entries));
  return rows.map((row) => parseAnswer('Query', schema, row));
}
