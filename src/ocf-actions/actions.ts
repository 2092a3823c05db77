// The actions of each agent. A module is loaded only when Pacemaker calls its action.

import type { Agent } from '../ocf/run-agent.ts';
import { createActionProblemFileWriter } from './publish.ts';

/** The actions of `ocf:ganeti:ganeti-node`. The caller adds `meta-data` and `validate-all`. */
export const nodeAgentActions: Pick<Agent, 'actions' | 'giveUp' | 'publish'> = {
  actions: {
    start: async () => (await import('./node.ts')).start,
    stop: async () => (await import('./node.ts')).stop,
    monitor: async () => (await import('./node-monitor.ts')).monitor,
    notify: async () => (await import('./node.ts')).notify,
  },
  giveUp: async () => (await import('../state/run-state.ts')).markNodeResourceStopped,
  publish: createActionProblemFileWriter('ganeti-node'),
};

/** The actions of `ocf:ganeti:ganeti-master-promotable`. The caller adds `meta-data` and `validate-all`. */
export const promotableAgentActions: Pick<Agent, 'actions' | 'giveUp' | 'publish'> = {
  actions: {
    start: async () => (await import('./promotable.ts')).start,
    promote: async () => (await import('./promotable.ts')).promote,
    demote: async () => (await import('./promotable.ts')).demote,
    stop: async () => (await import('./promotable.ts')).stop,
    monitor: async () => (await import('./promotable-monitor.ts')).monitor,
  },
  giveUp: async () => (await import('../state/run-state.ts')).markMasterAndCloneStopped,
  publish: createActionProblemFileWriter('ganeti-master'),
};

/** The actions of `ocf:ganeti:ganeti-master`. The caller adds `meta-data` and `validate-all`. */
export const masterAgentActions: Pick<Agent, 'actions' | 'giveUp' | 'publish'> = {
  actions: {
    start: async () => (await import('./master.ts')).start,
    stop: async () => (await import('./master-stop.ts')).stop,
    monitor: async () => (await import('./master-monitor.ts')).monitor,
  },
  giveUp: async () => (await import('../state/run-state.ts')).markMasterSteppedDown,
  publish: createActionProblemFileWriter('ganeti-master'),
};
