// The types of placement: what is on each node, what asks for a place, and which rules a place breaks.

import type { NodeResources } from '../ganeti/capacity.ts';
import type { ConfiguredInstance } from '../ganeti/instances.ts';
import type { Survey } from '../ganeti/needs.ts';

/**
 * The soft rules, the most important first. `migration-tag` is hard for a live migration. The names are in the event
 * log, so they never change.
 */
export const SOFT_RULES = [
  'migration-tag',
  'memory',
  'exclusion-tag',
  'n+1',
  'stopped-instances',
  'vcpu-ratio',
  'location-tag',
  'desired-location',
  'instance-policy',
] as const;

export type SoftRule = (typeof SOFT_RULES)[number];

export interface BrokenRule {
  readonly rule: SoftRule;
  /** A clause for the administrator. */
  readonly text: string;
  /** How badly: for example, how many instances with the same exclusion tag are there already. */
  readonly weight: number;
}

/** An instance, as far as its place matters. */
export interface Resident extends Pick<ConfiguredInstance, 'name' | 'adminState'> {
  /** If a job moves it to a named node, this is that node. */
  readonly primary: string;
  readonly secondary: string | undefined;
  /** Its `maxmem`, in MiB. */
  readonly memory: number;
  readonly vcpus: number;
  readonly exclusionTags: readonly string[];
  readonly desiredLocations: readonly string[];
  /** Why it does not fit the instance policy of its group. Undefined if it fits, or nobody has asked. */
  readonly policyViolation?: string | undefined;
}

interface Capacity {
  /** MiB: all memory of the node, and what its instances may use of that. */
  readonly total: number;
  readonly memory: number;
  readonly cpus: number;
  /** The node itself counts as this many virtual processors. */
  readonly ownCpus: number;
  /** Virtual processors for each real one. Below 0: no limit. */
  readonly vcpuRatio: number;
}

/** A node, and the sums over its instances. Memory is in MiB. */
export interface NodeLoad {
  readonly name: string;
  readonly tags: readonly string[];
  readonly locations: readonly string[];
  readonly migrationTags: readonly string[];
  /** The migration tags of the nodes from which it can take a live migration. */
  readonly acceptedMigrationTags: readonly string[];
  /** Undefined if the node has not reported. */
  readonly capacity: Capacity | undefined;
  readonly upMemory: number;
  readonly stoppedMemory: number;
  readonly vcpus: number;
  /** How many of its instances have each exclusion tag. */
  readonly exclusionTags: ReadonlyMap<string, number>;
  /** The memory that it needs if another node fails, as the secondary node of DRBD. Key: that other node. */
  readonly peers: ReadonlyMap<string, number>;
}

/** Where all instances are. Keys: names. */
export interface Layout {
  readonly clusterTags: readonly string[];
  readonly nodes: ReadonlyMap<string, NodeLoad>;
  readonly residents: ReadonlyMap<string, Resident>;
}

/** The node that `hail` chooses for each instance. An instance that it cannot place is missing. */
export type Advice = ReadonlyMap<string, string>;

/** A node that can take instances. */
export interface Target {
  readonly name: string;
  /** UUID of its node group. */
  readonly group: string;
  /** Undefined if the node did not report. */
  readonly free: Pick<NodeResources, 'memory' | 'disk'> | undefined;
  /** How many instances have it as their primary node. */
  readonly instances: number;
  /** A job to this node would wait for the end of another job. */
  readonly isLocked?: boolean | undefined;
  /** It cannot write its files. It is chosen only if no other node has room. */
  readonly isSick?: boolean | undefined;
}

export interface PlacementFacts {
  /** Sorted by name. */
  readonly targets: readonly Target[];
  /** Without it, only free memory and disk space count. */
  readonly layout?: Layout | undefined;
  readonly advice?: Advice | undefined;
  /** Without it, each node counts as able to run each instance. */
  readonly survey?: Survey | undefined;
}

/** The free resources that an instance needs on one node, in MiB. Ganeti refuses its job without them. */
export interface Need {
  readonly memory: number;
  readonly disk: number;
  /** The only possible node. Undefined: any node of the group, except those in `not`. */
  readonly on: string | undefined;
  readonly not: readonly string[];
}

export interface PlacementRequest {
  readonly instance: string;
  /** UUID of its node group. An instance never leaves it. */
  readonly group: string;
  /** One entry for each node that it needs. */
  readonly needs: readonly Need[];
  /** How it gets to the first of these nodes. `none`: Ganeti's allocator chooses nodes for new disks. */
  readonly move: 'live' | 'cold' | 'none';
  /** Its disks are copied. No allocator does that, so the node must have reported its free resources. */
  readonly isCopied?: boolean;
  /** The nodes on which earlier attempts have failed. Every other node is chosen before them, and they in this order. */
  readonly tried?: readonly string[] | undefined;
}

export interface Fit {
  readonly kind: 'fits';
  /** Undefined if only nodes that did not report are left. Ganeti's allocator may know more about them. */
  readonly node: string | undefined;
  readonly broken: readonly BrokenRule[];
  /**
   * The node for each need, if Ganeti's allocator must not choose. It knows neither what a node lacks, nor where an
   * attempt has failed.
   */
  readonly named?: readonly string[];
  /** MiB between `minmem` and `maxmem` that the guest may keep, because the others on its new node need the rest. */
  readonly memoryLimit?: number;
}

/** `isLacking`: each possible node lacks something that the instance needs, so free resources would not help. */
export type Placement =
  | Fit
  | { readonly kind: 'no-place'; readonly because: string; readonly isLacking?: true };
