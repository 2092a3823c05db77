// Finds the reason codes that a piece of source code refers to.

import { Reason, type ReasonCode } from '../../../src/problems/codes.ts';

/** Returns each code whose name occurs in `source`, in the form `Reason.paused`. */
export function listNamedCodes(source: string): readonly ReasonCode[] {
  const names = new Set(source.match(/\bReason\.\w+/g));

  return Object.entries(Reason)
    .filter(([name]) => names.has(`Reason.${name}`))
    .map(([, code]) => code);
}
