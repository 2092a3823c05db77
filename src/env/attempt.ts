// The results of actions and queries that may fail in an expected way.

/** `message` says what went wrong, for the administrator. */
export type Attempt = { readonly kind: 'done' } | Failure;

export interface Failure {
  readonly kind: 'failed';
  readonly message: string;
}

/** A question that got no usable answer. */
export interface Unknown {
  readonly kind: 'unknown';
  readonly message: string;
}

export const DONE = { kind: 'done' } as const;

export function failure(message: string): Failure {
  return { kind: 'failed', message };
}

/** A value, or why there is none. A caller that does not need the reason reads only `value`. */
export type Result<T, F extends Failure = Failure> =
  | { readonly kind: 'ok'; readonly value: T }
  | (F & { readonly value?: undefined });

/** Drops the value. `notDone` begins the message of a failure, for example `the CIB was not changed`. */
export function toAttempt(result: Result<unknown>, notDone?: string): Attempt {
  if (result.kind === 'ok') return DONE;
  return failure(notDone === undefined ? result.message : `${notDone}: ${result.message}`);
}

/** For a call of the system whose error does not matter. Undefined if it throws. */
export function unlessThrown<T>(call: () => T): T | undefined {
  try {
    return call();
  } catch {
    return undefined;
  }
}
