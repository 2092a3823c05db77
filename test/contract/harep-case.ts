// The type of one comparison between harep and gnt-ha repair.

import type { ClusterDescription } from '../luxi-cluster/description.ts';
import type { LuxiCluster } from '../luxi-cluster/server.ts';
import type { Outcome } from './harep-outcome.ts';

/** A cluster on which harep and `gnt-ha repair` are compared. Each program runs several times on its own copy. */
export interface HarepCase {
  /** What harep does, as a sentence without its subject. */
  readonly title: string;
  readonly cluster: ClusterDescription;
  /** Nodes that are marked offline in Ganeti, but are Pacemaker members and answer. */
  readonly alive?: readonly string[];
  readonly prepare?: (luxid: LuxiCluster) => void;
  /** Called before each run except the first, so `run` starts at 2. */
  readonly between?: (luxid: LuxiCluster, run: number) => void;
  readonly runs?: number;
  /**
   * Number of processes that each run starts at the same time. Their exit codes are sorted before they are compared.
   */
  readonly together?: number;
  /** Missing fields are not compared. Without `exits`, every run must end with 0. */
  readonly harep: Partial<Outcome>;
  /** `same`: gnt-ha must have the same outcome as harep. */
  readonly ours: 'same' | Partial<Outcome>;
  /** The row in harep-differences.md that describes the difference. */
  readonly differs?: string;
}
