// The result of an action that returns nothing, and that may fail in an expected way.

/** `message` says what went wrong, for the administrator. */
export type Attempt = { readonly kind: 'done' } | Failure;

export interface Failure {
  readonly kind: 'failed';
  readonly message: string;
}

export const DONE = { kind: 'done' } as const;

export function failure(message: string): Failure {
  return { kind: 'failed', message };
}
