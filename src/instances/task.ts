// The maintenance daemon's round over all nodes. It notices that a guest or a mirror has changed.

import type { Env } from '../env/env.ts';
import type { GuestNode } from '../ganeti/guest-config.ts';
import { listRunningOpcodes } from '../ganeti/jobs.ts';
import { ringIdentity } from '../pacemaker/membership.ts';
import type { PassOutcome, Task } from '../state/task.ts';
import {
  type AskedCluster,
  askFingerprint,
  askNode,
  isFingerprintCheaper,
  type NodeAccess,
} from './ask-nodes.ts';
import type { NodeAnswer } from './facts.ts';

/** The daemon looks at its clock once a second. So each node is asked at least every 10 s. */
const ROUND_MS = 8_000;

/** What the rounds know about who answers. With it a pass does not wait for nodes that are down. */
export interface Reachability {
  /** Nodes whose last round got no answer, and why. */
  readonly noReply: ReadonlyMap<string, NodeAnswer>;
  /** Nodes that answered although they were offline in Ganeti. */
  readonly returned: ReadonlySet<string>;
}

interface Fingerprint {
  readonly text: string;
  /**
   * The node has had this text in two rounds, and has given the same whole answer in both. One round proves nothing,
   * because a mirror may change between the two questions.
   */
  readonly isConfirmed: boolean;
}

type PassAnswers = Pick<AskedCluster, 'access' | 'answers'>;

/** Decides nothing: a change starts a pass, and that pass asks again. */
export class InstanceTask implements Task<{ readonly observation: PassAnswers }>, Reachability {
  readonly name = 'instances';
  /** Grows with each round in which an answer differs from the one before. */
  changes = 0;
  readonly noReply = new Map<string, NodeAnswer>();
  readonly returned = new Set<string>();
  readonly #env: Env;
  readonly #lastAnswers = new Map<string, string>();
  readonly #fingerprints = new Map<string, Fingerprint>();
  readonly #beingAsked = new Set<string>();
  #access: NodeAccess | undefined;
  #dueMs = 0;
  #isNewRing = false;
  #hasNews = false;
  #wasMigrating = false;
  /** By the last pass. A node that is proven dead raises no doubt. */
  #hasSilentNode = false;
  #ring: ReturnType<typeof ringIdentity> | undefined;

  constructor(env: Env) {
    this.#env = env;
  }

  /** Takes the configuration and the answers of a pass. So a change is found by comparing with what the pass saw. */
  follow(pass: PassOutcome<{ readonly observation: PassAnswers }>): void {
    if (pass.kind !== 'done') return;
    const { access, answers } = pass.observation;
    this.#access = access;
    this.#hasSilentNode = [...answers.values()].some(({ kind }) => kind === 'no-reply');
    for (const [node, answer] of answers) this.#remember(node, answer);
  }

  /** A round begins when its time has come or the membership has changed. */
  isDue(): boolean {
    if (this.#access === undefined) return false;
    this.#watchMigrations();
    const nowMs = this.#env.clock.monotonic();
    const ring = ringIdentity(this.#env);
    this.#isNewRing = ring !== this.#ring;
    if (nowMs < this.#dueMs && !this.#isNewRing) return false;
    [this.#ring, this.#dueMs] = [ring, nowMs + ROUND_MS];
    return true;
  }

  /** Offline nodes are asked, too. */
  listSubjects(): readonly string[] {
    return [...(this.#access?.config.nodes.keys() ?? [])];
  }

  async run(name: string): Promise<boolean> {
    const access = this.#access;
    const node = this.#access?.config.nodes.get(name);
    if (access === undefined || node === undefined) return false;
    this.#beingAsked.add(name);
    await this.#ask(access, node).finally(() => this.#endQuestion(name));
    return !this.noReply.has(name);
  }

  /**
   * A migration that fails while a node is silent may change no answer. But it leaves a doubt that only a pass can end,
   * and that pass must come before the guest crashes.
   * Scenario: `a-failed-migration-is-forgotten-once-the-guest-was-seen-at-home`.
   */
  #watchMigrations(): void {
    const isMigrating =
      this.#hasSilentNode &&
      listRunningOpcodes(this.#env.files).some(({ OP_ID: id }) => id === 'OP_INSTANCE_MIGRATE');
    if (this.#wasMigrating && !isMigrating) this.changes += 1;
    this.#wasMigrating = isMigrating;
  }

  /** Each question is a TLS connection. So a node whose fingerprint has not changed is asked nothing else. */
  async #ask(access: NodeAccess, node: GuestNode): Promise<void> {
    const { name } = node;
    const mayBeUnchanged = !this.#isNewRing && !node.offline && !this.noReply.has(name);
    const isTaken = mayBeUnchanged && isFingerprintCheaper(access, node);
    const fingerprint = isTaken ? await askFingerprint(access, node) : undefined;
    // A second wait for a dead node would delay the news of its peers.
    if (fingerprint?.kind === 'no-reply') return this.#note(node, fingerprint);
    const text = fingerprint?.kind === 'taken' ? fingerprint.text : undefined;
    const last = this.#fingerprints.get(name);
    if (last?.isConfirmed === true && last.text === text) return;
    const answer = await askNode(access, node, 'list');
    this.#note(node, answer);
    if (text === undefined || answer.kind !== 'answered' || answer.drbd.size === 0) {
      this.#fingerprints.delete(name);
    } else {
      this.#fingerprints.set(name, { text, isConfirmed: this.#fingerprints.get(name)?.text === text });
    }
  }

  /**
   * A change counts when the round is over. The peer of a dead node answers first. A pass that began then would wait
   * for the dead node, and delay its failovers by seconds.
   */
  #endQuestion(node: string): void {
    this.#beingAsked.delete(node);
    if (!this.#hasNews || [...this.#beingAsked].some((asked) => !this.noReply.has(asked))) return;
    this.#hasNews = false;
    this.changes += 1;
  }

  #note({ name, offline }: GuestNode, answer: NodeAnswer): void {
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
    if (this.#remember(name, answer)) this.#hasNews = true;
  }

  /** Returns whether the answer is another one than the last. Then no fingerprint stands for it. */
  #remember(node: string, answer: NodeAnswer): boolean {
    const summary = summarize(answer);
    if (this.#lastAnswers.get(node) === summary) return false;
    this.#lastAnswers.set(node, summary);
    this.#fingerprints.delete(node);
    return true;
  }
}

function summarize(answer: NodeAnswer): string {
  if (answer.kind !== 'answered') return '';
  const devices = [...answer.drbd.values()].map(({ device }) => device && { ...device, percent: undefined });
  return JSON.stringify([[...answer.guests.keys()].sort(), devices]);
}
