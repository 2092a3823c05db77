// The maintenance daemon's part of a plain `reboot`: a maintenance of the node that begins and ends by itself.

import { observeForCommand } from '../cluster/observe.ts';
import { isHealthy } from '../cluster/rules/members.ts';
import { findNode } from '../cluster/rules/node.ts';
import { shutdownMigrationMs } from '../cluster/rules/pass-settings.ts';
import { hasQuorum } from '../cluster/rules/snapshot.ts';
import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { MAINTENANCE_LOCK } from '../env/paths.ts';
import { queryNodes } from '../ganeti/queries.ts';
import { readClusterTags, readNodeList } from '../ganeti/ssconf.ts';
import { GOING_DOWN_ATTRIBUTE, MAY_GO_ATTRIBUTE } from '../pacemaker/attributes.ts';
import { type PacemakerNode, queryClusterState } from '../pacemaker/crm-mon.ts';
import { setAttributeOfAny } from '../permissions/records.ts';
import { findRefusal } from '../permissions/rules/table.ts';
import type { RepairSnapshot } from '../repair/load.ts';
import { withLock } from '../state/lock.ts';
import { isInMaintenance, shutdownTag } from '../state/maintenance-tags.ts';
import type { LastRun, PassOutcome, Task } from '../state/task.ts';
import { maintainOnce } from './maintain.ts';
import { listDuties, type ShutdownDuty, type ShutdownNode } from './rules/shutdown.ts';
import { observeSituationOf, ROLE_MOVED, type Session, waitingFor, withMaster } from './session.ts';

/** No file changes when a node sets an attribute, so Pacemaker has to be asked. */
const INTERVAL_MS = 5_000;

const TIMEOUT_MS = 10_000;

/** After a return that has failed. The node may still be mounting its storage, or a person may be fixing it. */
const RETRY_MS = 5 * 60_000;

/** A maintenance that is under way. It can be lost: all lasting state is in Ganeti and Pacemaker. */
interface OpenMaintenance {
  readonly kind: ShutdownDuty['kind'];
  readonly settled: Map<string, Attempt>;
  waitsFor: string;
}

interface ObservedShutdownNode extends ShutdownNode {
  readonly seen: PacemakerNode | undefined;
}

export class ShutdownTask implements Task<RepairSnapshot> {
  readonly name = 'shutdowns';
  /** A run waits for the migrations of a whole node. */
  readonly limitMs = 2 * 3_600_000;
  readonly #env: Env;
  readonly #session: Session;
  /** Key of both: the name of the node. */
  readonly #work = new Map<string, OpenMaintenance>();
  readonly #retryMs = new Map<string, number>();
  /** Whether a node may have the tag of a shutdown. Undefined before the first look. */
  #hasTagged: boolean | undefined;
  #isTaggedInPass = false;

  constructor(env: Env) {
    this.#env = env;
    const print = (text: string): void => env.log('info', text.trimEnd());
    const warn = (text: string): void => env.log('warning', text.trimEnd());
    this.#session = { env, operator: 'its shutdown', isShutdown: true, options: {}, io: { print, warn } };
  }

  /** A node with the tag of a shutdown also returns if the cluster tag was removed meanwhile. */
  follow(pass: PassOutcome<RepairSnapshot>): void {
    if (pass.kind === 'done') {
      this.#isTaggedInPass = pass.living.some((node) =>
        pass.facts.nodes.get(node)?.tags?.includes(shutdownTag),
      );
    }
  }

  isDue({ sinceEndMs, isRunning }: LastRun): boolean {
    if (isRunning || (this.#work.size === 0 && sinceEndMs < INTERVAL_MS)) return false;
    if (this.#isTaggedInPass) this.#hasTagged = true;
    return this.#hasTagged === true || isMigrationWanted(this.#env);
  }

  async run(): Promise<boolean> {
    const env = this.#env;
    const isWanted = isMigrationWanted(env);
    const nodes = await this.#observe();
    if (nodes === undefined) return false;

    // Two conditions hold for a moment while the master role moves. They are no reason to let a node go with its guests.
    const refusal = findRefusal(await observeSituationOf(this.#session), 'move-instance');
    if (refusal?.kind === 'newer-master') return false;
    const isAllowedNow = refusal === undefined || refusal.kind === 'queue-drained';

    const duties = listDuties(nodes, !isAllowedNow).filter(({ node, kind }) =>
      kind === 'off' ? env.clock.monotonic() >= (this.#retryMs.get(node) ?? 0) : isWanted,
    );
    for (const [name, work] of this.#work) {
      if (!duties.some(({ node, kind }) => node === name && kind === work.kind)) this.#work.delete(name);
    }
    const isReturning = duties.some(({ kind }) => kind === 'off');
    for (const duty of duties) {
      const ending = duty.kind === 'release' ? 'done' : await this.#takeStep(duty);
      if (ending === undefined) continue;
      this.#work.delete(duty.node);
      if (duty.kind === 'off') {
        this.#retryMs.set(duty.node, ending === 'done' ? 0 : env.clock.monotonic() + RETRY_MS);
      }
      // An instance may have found no place only because its other node is just coming back.
      else if (ending === 'done' || !isReturning) {
        await this.#release(nodes.find(({ name }) => name === duty.node));
      }
    }
    return true;
  }

  /** Undefined if Pacemaker or luxid does not answer, or there is no quorum. */
  async #observe(): Promise<readonly ObservedShutdownNode[] | undefined> {
    const env = this.#env;
    if (this.#hasTagged === false) {
      const answer = await queryClusterState(env, TIMEOUT_MS);
      if (answer.kind !== 'ok') return undefined;
      if (!answer.state.nodes.some(isWaiting)) return [];
    }
    const cluster = await observeForCommand(env, readNodeList(env.files));
    const configured = await withMaster(this.#session, queryNodes);
    if (!hasQuorum(cluster) || configured.kind !== 'ok') return undefined;
    const nodes = configured.value.map(({ name, tags = [] }): ObservedShutdownNode => {
      const state = findNode(cluster, name);
      const seen = state.pacemaker;
      return {
        name,
        seen,
        isWaiting: seen !== undefined && isWaiting(seen),
        isHealthy: isHealthy(state),
        maintainedBy: tags.includes(shutdownTag) ? 'shutdown' : isInMaintenance(tags) ? 'person' : undefined,
      };
    });
    this.#hasTagged = nodes.some((node) => node.maintainedBy === 'shutdown' || node.isWaiting);
    return nodes;
  }

  /** Undefined if the maintenance goes on. */
  async #takeStep({ node, kind }: ShutdownDuty): Promise<'done' | 'failed' | undefined> {
    const env = this.#env;
    const work = this.#work.get(node) ?? { kind, settled: new Map(), waitsFor: '' };
    this.#work.set(node, work);
    const wanted = kind === 'on' ? 'on' : 'off';
    const step = () => maintainOnce({ ...this.#session, node, wanted, settled: work.settled });
    const progress =
      (await withLock(env, MAINTENANCE_LOCK, 0, step, true)) ??
      waitingFor('another gnt-ha maintenance runs on this host');
    if (progress === ROLE_MOVED) return undefined;
    if (progress.kind === 'failed') env.log('warning', progress.message);
    if (progress.kind !== 'wait') return progress.kind;
    if (progress.text !== '' && progress.text !== work.waitsFor) {
      env.log('info', `${node} waits: ${progress.text}`);
    }
    work.waitsFor = progress.text;
    if (progress.text !== '') await env.clock.sleep(INTERVAL_MS);
    return undefined;
  }

  async #release(node: ObservedShutdownNode | undefined): Promise<void> {
    const id = node?.seen?.attributes[GOING_DOWN_ATTRIBUTE];
    if (node?.seen === undefined || id === undefined) return;
    const told = await setAttributeOfAny(this.#env, node.seen.name, MAY_GO_ATTRIBUTE, id);
    if (told.kind === 'failed') {
      this.#env.log('warning', `${node.name} keeps waiting: ${told.message}`);
    } else {
      this.#env.log('info', `${node.name} may go down now`);
    }
  }
}

function isMigrationWanted({ files }: Env): boolean {
  return shutdownMigrationMs(readClusterTags(files)) !== undefined;
}

function isWaiting({ attributes }: PacemakerNode): boolean {
  const id = attributes[GOING_DOWN_ATTRIBUTE];
  return id !== undefined && attributes[MAY_GO_ATTRIBUTE] !== id;
}
