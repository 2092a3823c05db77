// Runs Debian's harep against a simulated luxid.

import { dirname } from 'node:path';
import type { CommandResult } from '../lab/command.ts';
import { runInLayer } from '../lab/layer/in-layer.ts';

/** Runs harep from Debian's ganeti-htools in an overlay. The socket of luxid must have the name `ganeti-query`. */
export function realHarep(socket: string, ...words: readonly string[]): Promise<CommandResult> {
  return runInLayer(['harep', '-L/luxi/ganeti-query', ...words], {
    agents: false,
    check: false,
    binds: [{ source: dirname(socket), target: '/luxi', readOnly: false }],
  });
}
