// Reports what luxid is asked to do, and when it accepts the jobs. That may be seconds later.

import type { SimCluster } from '../simulator/scenario/cluster.ts';
import type { SimHost } from '../simulator/world/world.ts';

export type Ops = readonly Readonly<Record<string, unknown>>[];

export interface LuxidObserver {
  /** Called when a request reaches luxid, with the opcodes of all its jobs. */
  readonly asked?: (submitter: SimHost, ops: Ops) => void;
  readonly taken?: (submitter: SimHost, ops: Ops, job: number) => void;
}

/** Adds an observer. Earlier observers stay active. */
export function observeLuxid({ ganeti: { faults } }: SimCluster, observer: LuxidObserver): void {
  const { onSubmission: asked, onJobAccepted: taken } = faults;
  faults.onSubmission = (host, request) => {
    asked?.(host, request);
    observer.asked?.(host, opsOf(request));
  };
  faults.onJobAccepted = (host, ops, job) => {
    taken?.(host, ops, job);
    observer.taken?.(host, ops, job);
  };
}

function opsOf(request: unknown): Ops {
  const { method, args }: Readonly<Record<string, unknown>> =
    typeof request === 'object' && request !== null ? { ...request } : {};
  const [first]: readonly unknown[] = Array.isArray(args) ? args : [];
  if (typeof method !== 'string' || !method.startsWith('Submit') || !Array.isArray(first)) return [];
  return method === 'SubmitManyJobs' ? first.flat() : first;
}
