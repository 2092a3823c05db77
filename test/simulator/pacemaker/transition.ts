// Runs the actions of one plan of the scheduler, in Pacemaker's order.

import { FENCING_REASONS_DIR } from '../world/disk.ts';
import { callAgent, type NotificationBatch, notifyAll, stopMonitor } from './executor.ts';
import { type FencingWatcher, fence, findFencingReason } from './fencer.ts';
import {
  type CallResult,
  type Cluster,
  getResourceRecord,
  hasLivingDc,
  listRunningMembers,
  type Member,
  markChanged,
  type Partition,
  type ResourceId,
  type ResourceRecord,
} from './model.ts';
import { type ResourceAction, recordResult } from './results.ts';
import { canShutDown, type Plan } from './scheduler.ts';

/** What a transition needs from its controller. */
export interface TransitionWatcher extends FencingWatcher {
  completeShutdown(member: Member): void;
}

/** How often running calls are checked for lost nodes. */
export const LOSS_CHECK_MS = 200;

/** Delay between the post-stop notification and a start that waits for the same fencing (measured: 20 to 50 ms). */
const START_AFTER_FENCING_MS = 30;

/** Executes one plan. If the plan becomes stale, the actions that have not started are left to the next plan. */
export class Transition {
  readonly #cluster: Cluster;
  readonly #partition: Partition;
  readonly #plan: Plan;
  readonly #watcher: TransitionWatcher;
  readonly #livingStops: readonly string[];
  readonly #activeBefore: readonly string[];

  constructor(cluster: Cluster, partition: Partition, plan: Plan, watcher: TransitionWatcher) {
    this.#cluster = cluster;
    this.#partition = partition;
    this.#plan = plan;
    this.#watcher = watcher;
    this.#livingStops = plan.cloneStops.filter(({ gone }) => !gone).map(({ node }) => node);
    this.#activeBefore = listActiveInstances(partition);
  }

  async execute(): Promise<void> {
    const plan = this.#plan;
    const partition = this.#partition;
    const probed = Promise.all(plan.probes.map(({ node, resource }) => this.#run(node, resource, 'probe')));
    const fenced = this.#fenceAll();
    const masterStopped = this.#stopMaster();
    const cloneStopped = this.#stopClone(masterStopped);

    const first = { probed, fenced, masterStopped, cloneStopped };
    const cloneDone = this.#notifyAndStartClone(first);
    const masterDone = this.#startMaster(first, cloneDone);
    const left = this.#allowShutdown((name) => name !== partition.dc?.name, [masterStopped, cloneStopped]);
    await Promise.all([probed, fenced, left, cloneDone, masterDone]);

    // The DC shuts down last, after all other actions.
    await this.#allowShutdown((name) => name === partition.dc?.name, []);
  }

  #mayContinue(): boolean {
    const partition = this.#partition;
    return !partition.hasEnded && !partition.isPlanStale && hasLivingDc(partition);
  }

  #findMember(name: string): Member | undefined {
    return listRunningMembers(this.#partition, this.#cluster.members).find((member) => member.name === name);
  }

  #notify(batch: Omit<NotificationBatch, 'start' | 'stop'> & Partial<NotificationBatch>): Promise<void> {
    return this.#cluster.configuration.cloneNotify
      ? notifyAll(this.#cluster, this.#partition, {
          start: this.#plan.cloneStarts,
          stop: this.#plan.cloneStops.map(({ node }) => node),
          ...batch,
        })
      : Promise.resolve();
  }

  async #fenceAll(): Promise<boolean> {
    // The DC is fenced last, so that its controller sees the other fencings end.
    const targets = this.#plan.fence.toSorted((a, b) => this.#rank(a) - this.#rank(b));
    if (this.#cluster.configuration.concurrentFencing) {
      const results = await Promise.all(targets.map((name) => this.#fenceOne(name)));
      return results.every((isFenced) => isFenced);
    }

    let areAllFenced = true;
    for (const name of targets) {
      const isFenced = await this.#fenceOne(name);
      if (!isFenced) areAllFenced = false;
    }
    return areAllFenced;
  }

  #rank(name: string): number {
    return this.#partition.dc?.name === name ? 1 : 0;
  }

  async #fenceOne(name: string): Promise<boolean> {
    const partition = this.#partition;
    const { dc } = partition;
    const target = this.#cluster.members.find((member) => member.name === name);
    const underWay = partition.pendingFencings.get(name);
    if (underWay !== undefined) return await underWay;
    if (dc === undefined || target === undefined) return false;

    dc.host.disk.put(`${FENCING_REASONS_DIR}/${name}`, findFencingReason(partition.nodes.get(name)));
    const client = `pacemaker-controld.${100 + dc.id}`;
    const order = { origin: dc, target, action: this.#cluster.configuration.stonithAction, client };
    const done = fence(this.#cluster, order, {
      // The transition continues, because it requested this fencing itself. Other partitions must react to it.
      changed: (changedPartition) => {
        if (changedPartition !== partition) this.#watcher.changed(changedPartition);
      },
      fencedButRunning: this.#watcher.fencedButRunning,
    });

    partition.pendingFencings.set(name, done);
    const hasSucceeded = await done;
    partition.pendingFencings.delete(name);
    return hasSucceeded;
  }

  async #allowShutdown(
    isSelected: (name: string) => boolean,
    first: readonly Promise<void>[],
  ): Promise<void> {
    const names = this.#plan.leaving.filter(isSelected);
    await Promise.all(first);
    if (!this.#mayContinue()) return;

    for (const name of names) {
      const member = this.#findMember(name);
      if (member !== undefined && canShutDown(this.#partition, this.#cluster.configuration, name)) {
        this.#watcher.completeShutdown(member);
      }
    }
  }

  async #stopClone(masterStopped: Promise<void>): Promise<void> {
    if (this.#plan.cloneStops.length === 0) return;

    const to = this.#filterLiving(this.#activeBefore);
    await this.#notify({ type: 'pre', operation: 'stop', key: 'stop', active: this.#activeBefore, to });

    await masterStopped;
    if (this.#mayContinue()) {
      await Promise.all(this.#livingStops.map((node) => this.#run(node, 'ganeti-node', 'stop')));
    }
  }

  async #notifyAndStartClone({ probed, fenced, cloneStopped }: FirstActions): Promise<void> {
    const plan = this.#plan;
    await cloneStopped;
    const areAllFenced = await fenced;

    if (this.#plan.cloneStops.length > 0) {
      const gone = this.#plan.cloneStops.filter((stop) => stop.gone).map(({ node }) => node);
      // The notifications wait for all fencings. If a dead node cannot be fenced, they are not sent.
      if (!areAllFenced || !this.#mayContinue() || !gone.every((node) => plan.fence.includes(node))) return;
      // Pacemaker names only one dead node, and no node that stops at the same time (measured).
      const named = gone.length === 0 ? this.#livingStops : gone.toSorted().slice(0, 1);
      const to = this.#filterLiving(this.#activeBefore).filter((node) => !this.#livingStops.includes(node));
      const key = gone.length === 0 ? 'stopped' : 'stonith';
      await this.#notify({
        type: 'post',
        operation: 'stop',
        key,
        stop: named,
        active: this.#activeBefore,
        to,
      });
    }

    await probed;
    if (plan.cloneStarts.length === 0 || !areAllFenced || !this.#mayContinue()) return;

    const active = listActiveInstances(this.#partition);
    await this.#notify({
      type: 'pre',
      operation: 'start',
      key: 'start',
      active,
      to: this.#filterLiving(active),
    });
    if (!this.#mayContinue()) return;

    const starts = plan.cloneStarts.filter((node) => !this.#isBlocked(node));
    await Promise.all(starts.map((node) => this.#run(node, 'ganeti-node', 'start')));
    if (!this.#mayContinue()) return;

    const to = this.#filterLiving(listActiveInstances(this.#partition));
    await this.#notify({ type: 'post', operation: 'start', key: 'running', active, to });
  }

  async #stopMaster(): Promise<void> {
    const demoted = await Promise.all(
      this.#plan.masterDemotes.map((node) => this.#run(node, 'ganeti-master', 'demote')),
    );
    if (demoted.length > 0 && !this.#mayContinue()) return;
    await Promise.all(this.#plan.masterStops.map((node) => this.#run(node, 'ganeti-master', 'stop')));
  }

  async #startMaster(
    { probed, fenced, masterStopped }: FirstActions,
    cloneDone: Promise<void>,
  ): Promise<void> {
    const plan = this.#plan;
    if (plan.masterStarts.length === 0 && plan.masterPromote === undefined) return;

    await Promise.all([masterStopped, probed]);
    const areAllFenced = await fenced;
    if (!areAllFenced) return;
    if (plan.fence.length > 0) await this.#cluster.world.clock.sleep(START_AFTER_FENCING_MS);

    // The master role waits for clone starts of the same transition. Stop notifications alone do not delay it.
    if (plan.cloneStarts.length > 0 && this.#cluster.configuration.masterForm === 'primitive') {
      await cloneDone;
    }

    const isStillActive = plan.masterStops.some((name) => this.#getMasterRecord(name)?.active === true);
    if (isStillActive || !this.#mayContinue()) return;
    await Promise.all(plan.masterStarts.map((node) => this.#run(node, 'ganeti-master', 'start')));

    if (plan.masterPromote === undefined || !this.#mayContinue()) return;
    if (plan.masterDemotes.some((name) => this.#getMasterRecord(name)?.promoted === true)) return;
    await this.#run(plan.masterPromote, 'ganeti-master', 'promote');
  }

  #isBlocked(name: string): boolean {
    const status = this.#partition.nodes.get(name);
    return (
      this.#cluster.configuration.fencingWaits &&
      status !== undefined &&
      getResourceRecord(status.history, 'ganeti-node').stopFailed
    );
  }

  #getMasterRecord(name: string): ResourceRecord | undefined {
    const status = this.#partition.nodes.get(name);
    return status === undefined ? undefined : getResourceRecord(status.history, 'ganeti-master');
  }

  #filterLiving(nodes: readonly string[]): readonly string[] {
    return nodes.filter((node) => this.#findMember(node) !== undefined);
  }

  async #run(
    node: string,
    resource: ResourceId,
    action: 'probe' | ResourceAction,
  ): Promise<CallResult | undefined> {
    const member = this.#findMember(node);
    if (member === undefined) return undefined;

    if (action !== 'start') stopMonitor(member, resource);
    const { history } = member;
    const call = callAgent(this.#cluster, member, resource, action === 'probe' ? 'monitor' : action);
    member.calls.add(call);

    const recorded = call.then((result) => {
      member.calls.delete(call);
      // Pacemaker was restarted meanwhile, or the host is dead. The result is lost.
      if (member.history !== history || !member.host.on) return undefined;
      recordResult(this.#cluster, member, resource, action, result);
      markChanged(member.partition ?? this.#partition);
      return result;
    });
    return await Promise.race([recorded, this.#untilLost(member)]);
  }

  /**
   * Resolves when the member has left the partition or has no calls left. A DC that loses a node fails its
   * running actions at once (fail_incompletable_actions).
   */
  async #untilLost(member: Member): Promise<undefined> {
    const { calls } = member;
    while (member.partition === this.#partition && calls.size > 0) {
      await this.#cluster.world.clock.sleep(LOSS_CHECK_MS);
    }
    return undefined;
  }
}

/** The actions of a transition for which the starts wait. */
interface FirstActions {
  readonly probed: Promise<unknown>;
  /** Whether all fencings succeeded. */
  readonly fenced: Promise<boolean>;
  readonly masterStopped: Promise<void>;
  readonly cloneStopped: Promise<void>;
}

/** Returns the nodes where the partition sees the clone as active, including dead nodes not yet fenced. */
function listActiveInstances({ nodes }: Partition): readonly string[] {
  return [...nodes.values()]
    .filter(({ history }) => getResourceRecord(history, 'ganeti-node').active)
    .map(({ member }) => member.name);
}
