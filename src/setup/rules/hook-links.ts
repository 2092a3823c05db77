// Plans how setup restores the links through which Ganeti finds the hooks of ganeti-ha.

import { HOOKS_DIR, SHIPPED_HOOKS_DIR } from '../../env/paths.ts';
import type { SetupFacts, SetupStep } from './facts.ts';
import { runOn } from './remote.ts';

/** `ln -f` replaces a link in one step, so a job that runs meanwhile misses no hook. */
const LINK_ALL = `cd ${SHIPPED_HOOKS_DIR} && for hook in */*; do mkdir -p "${HOOKS_DIR}/$(dirname "$hook")" && ln -sfT "$PWD/$hook" "${HOOKS_DIR}/$hook" || exit; done`;

/** Returns no step if all nodes have all hooks. The hooks of the site stay as they are. */
export function planHookLinks({ nodes }: SetupFacts): readonly SetupStep[] {
  const lacking = nodes.filter(({ report }) => report?.lacksHooks);
  return runOn(`restore the hooks of ganeti-ha in ${HOOKS_DIR}`, lacking, LINK_ALL);
}
