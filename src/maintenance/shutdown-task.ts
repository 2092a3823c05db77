// The daemon task that evacuates a node on which somebody runs `reboot` or `poweroff`, and returns it to
// service after its boot.

import { observeClusterForCli } from '../cluster/observe.ts';
import { isNodeHealthyMember } from '../cluster/rules/members.ts';
import { findNode } from '../cluster/rules/node.ts';
import { readShutdownMigrationTimeoutMs } from '../cluster/rules/pass-settings.ts';
import { hasQuorum } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { withLock } from '../env/lock.ts';
import { MAINTENANCE_LOCK_FILE } from '../env/paths.ts';
import { queryClusterInventory } from '../ganeti/instances.ts';
import { readClusterTags, readMasterNode, readNodeList } from '../ganeti/ssconf.ts';
import { SHUTDOWN_ALLOWED_ATTRIBUTE, SHUTTING_DOWN_ATTRIBUTE } from '../pacemaker/attributes.ts';
import { type PacemakerNode, queryClusterState } from '../pacemaker/crm-mon.ts';
import { readPermissionContextFromTags } from '../permissions/guard.ts';
import { setMemberOrRemoteAttribute } from '../permissions/records.ts';
import { findPermissionRefusal, isAllowed } from '../permissions/rules/table.ts';
import type { RepairSnapshot } from '../repair/load.ts';
import { isInMaintenance, SHUTDOWN_TAG } from '../state/maintenance-tags.ts';
import type { LastRunTiming, PeriodicTask, RepairPassOutcomeForTask } from '../state/task.ts';
import { runMaintenanceStep } from './maintain.ts';
import type { MoveResult } from './rules/facts.ts';
import { type NodeShutdownState, planShutdownActions, type ShutdownAction } from './rules/shutdown.ts';
import {
  buildWaitAndRetryResult,
  MASTER_MOVED_FAILURE,
  type MaintenanceProgress,
  type MaintenanceSession,
  observeMaintenancePermissions,
  withLocalLuxid,
} from './session.ts';

/**
 * How often Pacemaker is polled for the node attribute that announces a shutdown. Polling is needed because
 * setting that attribute changes no file that could be watched.
 */
const INTERVAL_MS = 5_000;

const TIMEOUT_MS = 10_000;

/**
 * The delay before another attempt to return a rebooted node to service. The delay gives the node time to
 * mount its storage, or to be repaired.
 */
const RETRY_MS = 5 * 60_000;

/**
 * The in-memory progress of a node's maintenance. If it is lost, the maintenance continues from the state in
 * Ganeti and Pacemaker.
 */
interface OpenMaintenance {
  readonly kind: ShutdownAction['kind'];
  readonly settled: Map<string, MoveResult>;
  waitsFor: string;
}

interface ObservedShutdownNode extends NodeShutdownState {
  readonly pacemaker: PacemakerNode | undefined;
}

/** The daemon task that empties a node which is shutting down, and returns it to service after its boot. */
export class NodeShutdownTask implements PeriodicTask<RepairSnapshot> {
  readonly name = 'shutdowns';
  /** The time after which a run counts as hung. One run waits for the migrations of a whole node. */
  readonly limitMs = 2 * 3_600_000;
  readonly #env: Env;
  readonly #session: MaintenanceSession;
  /** The running maintenance of each node, by name. */
  readonly #work = new Map<string, OpenMaintenance>();
  /** The earliest time for the next attempt to return each node to service (monotonic clock). */
  readonly #retryMs = new Map<string, number>();
  /** Whether any node may be in maintenance because of its shutdown. Undefined until this task has run. */
  #hasTagged: boolean | undefined;
  #isTaggedInPass = false;

  constructor(env: Env) {
    this.#env = env;
    const print = (text: string): void => env.log('info', text.trimEnd());
    const warn = (text: string): void => env.log('warning', text.trimEnd());
    this.#session = { env, operator: 'its shutdown', isShutdown: true, options: {}, io: { print, warn } };
  }

  /**
   * Notes whether a node is up, but still tagged as shut down. This task must return such a node to service,
   * even if migration at shutdown has been disabled since.
   */
  follow(pass: RepairPassOutcomeForTask<RepairSnapshot>): void {
    if (pass.kind === 'ok') {
      const { facts, living } = pass.value;
      this.#isTaggedInPass = living.some((node) => facts.nodes.get(node)?.tags?.includes(SHUTDOWN_TAG));
    }
  }

  isDue({ sinceEndMs, isRunning }: LastRunTiming): boolean {
    const isIdle = this.#work.size === 0;
    if (isRunning || (isIdle && sinceEndMs < INTERVAL_MS)) return false;

    if (this.#isTaggedInPass) this.#hasTagged = true;
    return this.#hasTagged === true || isMigrationWanted(this.#env);
  }

  async run(): Promise<boolean> {
    const env = this.#env;
    const isWanted = isMigrationWanted(env);
    const nodes = await this.#observe();
    if (nodes === undefined) return false;

    // While migrations are forbidden, a node normally shuts down without them. But it keeps waiting if the
    // job queue is drained, or if the candidates name a newer master. Both happen briefly whenever the master
    // role moves.
    const refusal = findPermissionRefusal(
      await observeMaintenancePermissions(this.#session),
      'move-instance',
    );
    if (refusal?.kind === 'newer-master') return false;
    const isAllowedNow = refusal === undefined || refusal.kind === 'queue-drained';

    const duties = planShutdownActions(nodes, !isAllowedNow).filter(({ node, kind }) =>
      kind === 'off' ? env.clock.monotonic() >= (this.#retryMs.get(node) ?? 0) : isWanted,
    );
    for (const [name, work] of this.#work) {
      if (!duties.some(({ node, kind }) => node === name && kind === work.kind)) this.#work.delete(name);
    }

    await this.#carryOut(duties, nodes);
    return true;
  }

  /**
   * Takes one maintenance step for each node, and lets a node continue its shutdown once no more of its
   * instances can be migrated.
   */
  async #carryOut(duties: readonly ShutdownAction[], nodes: readonly ObservedShutdownNode[]): Promise<void> {
    const isAnyReturning = duties.some(({ kind }) => kind === 'off');

    for (const duty of duties) {
      const outcome = duty.kind === 'release' ? 'done' : await this.#takeStep(duty);
      if (outcome === undefined) continue;
      this.#work.delete(duty.node);

      if (duty.kind === 'off') {
        this.#retryMs.set(duty.node, outcome === 'done' ? 0 : this.#env.clock.monotonic() + RETRY_MS);
        continue;
      }

      // Retry a failed evacuation while another node is returning to service, because that node may be the
      // migration target that was missing.
      const isWorthRetrying = outcome === 'failed' && isAnyReturning;
      if (!isWorthRetrying) await this.#release(nodes.find(({ name }) => name === duty.node));
    }
  }

  /** Observes all nodes. Returns undefined if Pacemaker or luxid does not answer, or there is no quorum. */
  async #observe(): Promise<readonly ObservedShutdownNode[] | undefined> {
    const env = this.#env;

    // Avoid querying luxid in the usual case, in which no node is shutting down or returning from a shutdown.
    if (this.#hasTagged === false) {
      const answer = await queryClusterState(env, TIMEOUT_MS);
      if (answer.kind !== 'ok') return undefined;
      if (!answer.value.nodes.some(isWaiting)) return [];
    }

    const cluster = await observeClusterForCli(env, readNodeList(env.files));
    const configured = await withLocalLuxid(this.#session, queryClusterInventory);
    if (!hasQuorum(cluster) || configured.kind !== 'ok') return undefined;

    const running = configured.value.instances.filter(({ adminState }) => adminState === 'up');
    const master = readMasterNode(env.files).value;
    const nodes = configured.value.nodes.map(({ name, tags = [] }): ObservedShutdownNode => {
      const state = findNode(cluster, name);
      const { pacemaker } = state;
      return {
        name,
        pacemaker,
        isWaiting: pacemaker !== undefined && isWaiting(pacemaker),
        isMaster: name === master,
        isHealthy: isNodeHealthyMember(state),
        maintainedBy: findMaintenanceOrigin(tags),
        hasGuests: running.some(({ primary }) => primary === name),
      };
    });
    this.#hasTagged = nodes.some((node) => node.maintainedBy === 'shutdown' || node.isWaiting);
    return nodes;
  }

  /** Takes one step of the node's maintenance. Returns how that has ended, or undefined if it continues. */
  async #takeStep({ node, kind }: ShutdownAction): Promise<'done' | 'failed' | undefined> {
    const env = this.#env;
    const work = this.#work.get(node) ?? { kind, settled: new Map(), waitsFor: '' };
    this.#work.set(node, work);

    const wanted = kind === 'on' ? 'on' : 'off';
    const step = (): Promise<MaintenanceProgress> =>
      runMaintenanceStep({ ...this.#session, node, wanted, settled: work.settled });
    const result = await withLock(env, MAINTENANCE_LOCK_FILE, 0, step, true);
    const progress = result ?? buildWaitAndRetryResult('another gnt-ha maintenance runs on this host');

    if (progress === MASTER_MOVED_FAILURE) return undefined;
    if (progress.kind === 'failed') env.log('warning', progress.message);
    if (progress.kind !== 'wait') return progress.kind;

    if (progress.text !== '' && progress.text !== work.waitsFor) {
      env.log('info', `${node} waits: ${progress.text}`);
    }
    work.waitsFor = progress.text;
    if (progress.text !== '') await env.clock.sleep(INTERVAL_MS);
    return undefined;
  }

  /** Sets the attribute that lets the node continue its shutdown. */
  async #release(node: ObservedShutdownNode | undefined): Promise<void> {
    const id = node?.pacemaker?.attributes[SHUTTING_DOWN_ATTRIBUTE];
    if (node?.pacemaker === undefined || id === undefined) return;

    const released = await setMemberOrRemoteAttribute(
      this.#env,
      node.pacemaker.name,
      SHUTDOWN_ALLOWED_ATTRIBUTE,
      id,
    );
    if (released.kind === 'failed') {
      this.#env.log('warning', `${node.name} keeps waiting: ${released.message}`);
    } else {
      this.#env.log('info', `${node.name} may go down now`);
    }
  }
}

function findMaintenanceOrigin(tags: readonly string[]): NodeShutdownState['maintainedBy'] {
  if (tags.includes(SHUTDOWN_TAG)) return 'shutdown';
  return isInMaintenance(tags) ? 'person' : undefined;
}

/** Whether nodes announce their shutdowns, and then wait for migrations. In observe mode they do neither. */
function isMigrationWanted(env: Env): boolean {
  const areAnnounced = isAllowed(readPermissionContextFromTags(env), 'go-down');
  return areAnnounced && readShutdownMigrationTimeoutMs(readClusterTags(env.files)) !== undefined;
}

function isWaiting({ attributes }: PacemakerNode): boolean {
  const id = attributes[SHUTTING_DOWN_ATTRIBUTE];
  return id !== undefined && attributes[SHUTDOWN_ALLOWED_ATTRIBUTE] !== id;
}
