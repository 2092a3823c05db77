// Keeps an unexpected error in the work on one instance from ending a pass or a command for all.

import { errorMessageOf } from '../env/format.ts';
import { Reason } from '../problems/codes.ts';
import { LuxiError } from './luxi.ts';
import { quoteLog } from './start-errors.ts';

/**
 * Does the work on one instance. If that throws, the error becomes the problem of this instance alone. Only a
 * LuxiError is thrown on, because it concerns all instances.
 *
 * @param recover Returns the result for an instance whose work has failed. It gets a clause for the
 *   administrator, and must not depend on the data that may have caused the error.
 */
export function isolateInstance<T>(work: () => T, recover: (because: string) => Awaited<T>): T {
  const handle = (error: unknown): Awaited<T> => {
    if (error instanceof LuxiError) throw error;

    const message = quoteLog(errorMessageOf(error));
    return recover(`ganeti-ha has met an internal error (${Reason.internalError}) with it: ${message}`);
  };

  try {
    const result = work();
    return result instanceof Promise ? (result.catch(handle) as T) : result;
  } catch (error) {
    return handle(error);
  }
}
