// A broken invariant, the numbers of the invariants, and what each check of the campaign is given.

import type { OfflineLimit } from '../../src/cluster/rules/pass-settings.ts';
import type { SimCluster } from '../simulator/scenario/cluster.ts';

export interface Violation {
  /**
   * Number of the invariant:
   * 0: our own code does not crash.
   * 1: a node is marked offline only with the required proof, with quorum, and within the offline limit.
   * 2: each fenced node is marked offline, or the master shows why not.
   * 3: there is no split brain, a master without quorum stops, and each stop succeeds.
   * 4: a monitor reports what is true.
   * 5: after a successful start of the master role, luxid works on that host.
   * 6: no command and no job has an empty or unknown name.
   * 7: each action ends within its time limit.
   * 8: no repair destroys the last good copy of the data of an instance.
   * 9: no acknowledged write is lost, and no guest runs twice.
   * 10: an instance counts as healthy or repaired only if its guest runs, and its mirror is in sync.
   *     Status, the page, the metrics and the notifications give the same answer.
   * 11: the job queue does not stay drained.
   * 12: no node is emptied for a fault that it did not report.
   * 13: balancing moves only instances whose nodes are online, and whose repairs are neither suspended nor failed.
   * 14: no node is changed during a pause.
   * 15: each repair is done, and only once.
   * 16: without a fault no node loses its power, and each guest runs or stays stopped as people have asked.
   *     DRBD's handler keeps no guest suspended whose node has quorum.
   * 17: if some online node could run a protected guest, the guest runs within five minutes.
   */
  readonly invariant: number;
  readonly atMs: number;
  readonly text: string;
}

/** The settings of the cluster that the checks depend on. */
export interface Rules {
  readonly limit: OfflineLimit | undefined;
  readonly evidence: 'fenced' | 'lost';
  readonly masterForm: 'primitive' | 'promotable';
  readonly monitorMs: number;
  readonly isFaultless: boolean;
  readonly promisesRecovery: boolean;
}

/** The input of each check. `report` records a violation. */
export interface Watched {
  readonly simCluster: SimCluster;
  readonly rules: Rules;
  readonly report: (invariant: number, text: string) => void;
}

export const DATA = 8;
export const WRITES = 9;
export const HEALTH = 10;
export const QUEUE = 11;
export const FAULT = 12;
export const BALANCE = 13;
export const PAUSE = 14;
export const REPAIR = 15;
export const HARM = 16;
export const RECOVERY = 17;
