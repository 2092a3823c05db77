/** One cell in the answer to `Query` (Constants.hs:3836). */
export type Cell = readonly [status: 0 | 1 | 2 | 3 | 4, value: unknown];

export const UNKNOWN_FIELD: Cell = [1, null];
/** The node does not answer. */
export const NO_DATA: Cell = [2, null];
export const UNAVAILABLE: Cell = [3, null];
/** The node is marked offline, so Ganeti does not ask it. */
export const OFFLINE: Cell = [4, null];

export function normal(value: unknown): Cell {
  return [0, value];
}
