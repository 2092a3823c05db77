// The maintenance daemon's task that polls all nodes for changes in their guests and mirrors.

import { readListFingerprint } from '../drbd/store.ts';
import type { Env } from '../env/env.ts';
import type { NodeWithInstances } from '../ganeti/guest-config.ts';
import { listRunningOpcodes } from '../ganeti/jobs.ts';
import { readCibFingerprint, readCorosyncRingFingerprint } from '../pacemaker/membership.ts';
import type { PeriodicTask, RepairPassOutcomeForTask } from '../state/task.ts';
import {
  askNodeForGuestsAndMirrors,
  canPollByStateFingerprint,
  type InstanceQueryResults,
  type NodeQueryContext,
  queryGuestStateFingerprint,
} from './ask-nodes.ts';
import type { NodeGuestsReport } from './facts.ts';

/** The interval between polling rounds. With the daemon's one-second tick, each node is asked within 10 s. */
const ROUND_MS = 8_000;

/**
 * Which nodes answered the daemon's last poll. A repair pass uses this to avoid waiting for nodes that are
 * down.
 */
export interface NodeReachability {
  /** The nodes that did not answer the last poll, with the reason. */
  readonly noReply: ReadonlyMap<string, NodeGuestsReport>;
  /** Nodes that answered although they were offline in Ganeti. */
  readonly returned: ReadonlySet<string>;
}

interface Fingerprint {
  readonly text: string;
  /**
   * Whether two polls in a row returned this fingerprint and the same guests and DRBD states. Later polls may
   * then skip the full query while the fingerprint is unchanged.
   *
   * One poll is not enough, because a device may change between the fingerprint query and the full query.
   */
  readonly isConfirmed: boolean;
}

type PassAnswers = Pick<InstanceQueryResults, 'access' | 'answers'>;

/**
 * Polls the nodes for changes in their guests and DRBD devices. The task takes no action itself: a change
 * makes the daemon start a repair pass, which queries the nodes again.
 */
export class InstancePollTask
  implements PeriodicTask<{ readonly instancesSnapshot: PassAnswers }>, NodeReachability
{
  readonly name = 'instances';
  /** A counter that increases after each polling round in which the answer of any node has changed. */
  changes = 0;
  readonly noReply = new Map<string, NodeGuestsReport>();
  readonly returned = new Set<string>();
  readonly #env: Env;
  readonly #lastAnswers = new Map<string, string>();
  readonly #fingerprints = new Map<string, Fingerprint>();
  readonly #beingAsked = new Set<string>();
  #access: NodeQueryContext | undefined;
  #dueMs = 0;
  #isNewRing = false;
  #hasUncountedChange = false;
  #wasMigrating = false;
  /** Whether a node that is not proven dead failed to answer during the last repair pass. */
  #hasSilentNode = false;
  #ring: ReturnType<typeof readCorosyncRingFingerprint> | undefined;
  #cib: string | undefined;
  #list: string | undefined;

  constructor(env: Env) {
    this.#env = env;
  }

  /**
   * Stores the Ganeti configuration and the nodes' answers from a repair pass, as the baseline with which
   * later polls are compared.
   */
  follow(pass: RepairPassOutcomeForTask<{ readonly instancesSnapshot: PassAnswers }>): void {
    if (pass.kind !== 'ok') return;

    const { access, answers } = pass.value.instancesSnapshot;
    this.#access = access;
    this.#hasSilentNode = [...answers.values()].some(({ kind }) => kind === 'no-reply');
    for (const [node, answer] of answers) this.#remember(node, answer);
  }

  /** Whether a round should begin, because the interval has passed or the membership has changed. */
  isDue(): boolean {
    if (this.#access === undefined) return false;
    this.#watchMigrations();
    this.#watchList();

    const nowMs = this.#env.clock.monotonic();
    const ring = readCorosyncRingFingerprint(this.#env);
    this.#isNewRing = ring !== this.#ring;
    if (nowMs < this.#dueMs && !this.#isNewRing) return false;

    this.#ring = ring;
    this.#dueMs = nowMs + ROUND_MS;
    return true;
  }

  /** Returns the nodes to poll, including the offline ones. */
  listSubjects(): readonly string[] {
    return [...(this.#access?.config.nodes.keys() ?? [])];
  }

  async run(name: string): Promise<boolean> {
    const access = this.#access;
    const node = this.#access?.config.nodes.get(name);
    if (access === undefined || node === undefined) return false;

    this.#beingAsked.add(name);
    await this.#poll(access, node).finally(() => this.#finishPoll(name));
    return !this.noReply.has(name);
  }

  /**
   * Requests a repair pass when a migration ends while some node is unreachable.
   *
   * If the migration failed, the guest is suspected of running on the unreachable node, and would not be
   * restarted after a crash. A repair pass clears that suspicion when it finds the guest on its primary node.
   * Polling would not trigger that pass, because a failed migration may leave no visible change.
   * Scenario: `a-failed-migration-is-forgotten-once-the-guest-was-seen-at-home`.
   */
  #watchMigrations(): void {
    const isMigrating =
      this.#hasSilentNode &&
      listRunningOpcodes(this.#env.files).some(({ OP_ID: id }) => id === 'OP_INSTANCE_MIGRATE');

    if (this.#wasMigrating && !isMigrating) this.changes += 1;
    this.#wasMigrating = isMigrating;
  }

  /** Begins a round when the list of DRBD copies changes, because it decides which guests are protected. */
  #watchList(): void {
    const cib = readCibFingerprint(this.#env);
    if (cib === this.#cib) return;
    this.#cib = cib;

    const list = readListFingerprint(this.#env);
    if (list !== (this.#list ?? '')) {
      this.#hasUncountedChange = true;
      this.#dueMs = 0;
    }
    this.#list = list;
  }

  /**
   * Polls one node. To save TLS connections, the full queries are skipped if the fingerprint of the node's
   * guests and DRBD devices is unchanged.
   */
  async #poll(access: NodeQueryContext, node: NodeWithInstances): Promise<void> {
    const { name } = node;
    const mayBeUnchanged = !this.#isNewRing && !node.offline && !this.noReply.has(name);
    const usesFingerprint = mayBeUnchanged && canPollByStateFingerprint(access, node);
    const fingerprint = usesFingerprint ? await queryGuestStateFingerprint(access, node) : undefined;

    // Skip the full query if the node did not answer the fingerprint query. A second timeout would prolong
    // the polling round, and so delay the reaction to changes on other nodes.
    if (fingerprint?.kind === 'no-reply') {
      this.#recordAnswer(node, fingerprint);
      return;
    }

    const text = fingerprint?.kind === 'taken' ? fingerprint.text : undefined;
    const last = this.#fingerprints.get(name);
    if (last?.isConfirmed === true && last.text === text) return;

    const answer = await askNodeForGuestsAndMirrors(access, node, 'list');
    this.#recordAnswer(node, answer);

    if (text === undefined || answer.kind !== 'answered' || answer.drbd.size === 0) {
      this.#fingerprints.delete(name);
    } else {
      this.#fingerprints.set(name, { text, isConfirmed: this.#fingerprints.get(name)?.text === text });
    }
  }

  /**
   * Ends the poll of one node. A change is reported to the daemon only when all nodes have answered or are
   * known to be unreachable.
   *
   * When a node dies, its DRBD peer reports a change before the poll of the dead node times out. A repair
   * pass that began at that moment would wait for the dead node itself, which would delay the failovers.
   */
  #finishPoll(node: string): void {
    this.#beingAsked.delete(node);
    const isRoundOver = [...this.#beingAsked].every((asked) => this.noReply.has(asked));
    if (!this.#hasUncountedChange || !isRoundOver) return;

    this.#hasUncountedChange = false;
    this.changes += 1;
  }

  #recordAnswer({ name, offline }: NodeWithInstances, answer: NodeGuestsReport): void {
    if (answer.kind === 'no-reply') {
      this.noReply.set(name, answer);
    } else {
      this.noReply.delete(name);
    }

    if (offline && answer.kind === 'answered') {
      this.returned.add(name);
    } else {
      this.returned.delete(name);
    }

    const hasChanged = this.#remember(name, answer);
    if (hasChanged) this.#hasUncountedChange = true;
  }

  /** Stores a node's answer, and returns whether it has changed. A change discards the node's fingerprint. */
  #remember(node: string, answer: NodeGuestsReport): boolean {
    const summary = summarize(answer);
    if (this.#lastAnswers.get(node) === summary) return false;

    this.#lastAnswers.set(node, summary);
    this.#fingerprints.delete(node);
    return true;
  }
}

function summarize(answer: NodeGuestsReport): string {
  if (answer.kind !== 'answered') return '';

  const devices = [...answer.drbd.values()].map(({ device }) => device && { ...device, percent: undefined });
  return JSON.stringify([[...answer.guests.keys()].sort(), devices]);
}
