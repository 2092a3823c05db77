// Plans how setup restores the links through which Ganeti finds the hooks of ganeti-ha.

import { HOOKS_DIR, SHIPPED_HOOKS_DIR } from '../../env/paths.ts';
import type { SetupFacts, SetupStep } from './facts.ts';
import { planCommandOnNodes } from './remote.ts';

/**
 * A script that links all shipped hooks. `ln -f` replaces a link atomically, so no running job misses a hook.
 */
const LINK_ALL = `cd ${SHIPPED_HOOKS_DIR} && for hook in */*; do mkdir -p "${HOOKS_DIR}/$(dirname "$hook")" && ln -sfT "$PWD/$hook" "${HOOKS_DIR}/$hook" || exit; done`;

/**
 * Plans the step that restores our hooks on the nodes that lack some. The site's own hooks are left alone.
 */
export function planMissingHookSymlinks({ nodes }: SetupFacts): readonly SetupStep[] {
  const lacking = nodes.filter(({ report }) => report?.lacksHooks);
  return planCommandOnNodes(`restore the hooks of ganeti-ha in ${HOOKS_DIR}`, lacking, LINK_ALL);
}
