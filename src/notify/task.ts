// The notifications of the maintenance daemon. All of it runs beside the passes, so a script that hangs delays nothing.

import type { Env } from '../env/env.ts';
import { readClusterName } from '../ganeti/ssconf.ts';
import type { SharedStatus } from '../health/observe.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import type { OwnLogbook } from '../report/logbook.ts';
import { describeReceiver, listReceivers } from '../state/receivers.ts';
import type { Task } from '../state/task.ts';
import { addDueMessages, deliver, listWaiting } from './deliver.ts';

/** How often the health is observed, if there are receivers. `report`: while the report of a failure is due. */
const LOOK_MS = { normal: 20_000, report: 3_000 } as const;

/** The pause after a failure doubles each time. */
const RETRY_MS = { first: 5_000, max: 60_000 } as const;

const REPORT_AFTER_MS = 600_000;

/** Adds the messages that are due to the logbook. */
export class NotifyTask implements Task {
  readonly name = 'notifications';
  /** As found by the last run. */
  receivers: readonly string[] = [];
  readonly #env: Env;
  readonly #logbook: OwnLogbook;
  readonly #view: SharedStatus;
  readonly #isRecovering: () => boolean;
  #dueMs = 0;
  #logbookChanges = -1;

  constructor(env: Env, logbook: OwnLogbook, view: SharedStatus, isRecovering: () => boolean) {
    this.#view = view;
    this.#isRecovering = isRecovering;
    this.#env = env;
    this.#logbook = logbook;
  }

  isDue(): boolean {
    return this.#env.clock.monotonic() >= this.#dueMs || this.#logbookChanges !== this.#logbook.changes;
  }

  async run(): Promise<boolean> {
    const env = this.#env;
    const logbook = this.#logbook;
    const isReportDue = (): boolean =>
      logbook.content.failures.some(({ endedMs, notified }) => endedMs !== null && notified !== 'recovered');
    const isLookDue = env.clock.monotonic() >= this.#dueMs || isReportDue();
    if (isLookDue) this.#dueMs = env.clock.monotonic() + (isReportDue() ? LOOK_MS.report : LOOK_MS.normal);
    this.#logbookChanges = logbook.changes;
    this.receivers = listReceivers(env).receivers;
    const cluster = readClusterName(env.files) ?? 'Ganeti';
    const sender = { cluster, receivers: this.receivers, isMaster: true };
    addDueMessages(env, logbook, { ...sender, health: undefined });
    if (!isLookDue || this.receivers.length === 0 || this.#isRecovering()) return true;
    const changes = logbook.changes;
    const view = await this.#view(0);
    // A failure that has begun or ended meanwhile does not fit this view.
    if (view !== undefined && changes === logbook.changes) {
      addDueMessages(env, logbook, { ...sender, health: view.health });
    } else {
      this.#dueMs = env.clock.monotonic() + LOOK_MS.report;
    }
    return view !== undefined;
  }
}

/** Hands the waiting messages to each receiver. */
export class DeliveryTask implements Task {
  readonly name = 'delivery';
  readonly #env: Env;
  readonly #logbook: OwnLogbook;
  readonly #notify: NotifyTask;
  /** Has the receivers whose last delivery has failed. `dueMs` is on the monotonic clock. */
  readonly #retries = new Map<string, { dueMs: number; pauseMs: number }>();

  constructor(env: Env, logbook: OwnLogbook, notify: NotifyTask) {
    this.#env = env;
    this.#logbook = logbook;
    this.#notify = notify;
  }

  /** The receivers that have not taken a message for a long time. */
  get problems(): readonly Problem[] {
    const nowMs = this.#env.clock.now();
    // The list of the last run may still have a receiver that was just removed.
    const receivers = this.#retries.size === 0 ? [] : listReceivers(this.#env).receivers;
    return receivers.flatMap((receiver) => {
      const [oldest] = listWaiting(this.#logbook.content, receiver, nowMs);
      const text = `Notifications cannot be delivered to ${describeReceiver(this.#env, receiver)}.`;
      return this.#retries.has(receiver) && oldest !== undefined && nowMs - oldest.atMs > REPORT_AFTER_MS
        ? [{ code: Reason.notificationNotDelivered, topic: receiver, text }]
        : [];
    });
  }

  isDue(): boolean {
    return this.listSubjects().length > 0;
  }

  listSubjects(): readonly string[] {
    const { clock } = this.#env;
    return this.#notify.receivers
      .filter((receiver) => listWaiting(this.#logbook.content, receiver, clock.now()).length > 0)
      .filter((receiver) => clock.monotonic() >= (this.#retries.get(receiver)?.dueMs ?? 0));
  }

  async run(receiver: string): Promise<boolean> {
    const env = this.#env;
    const last = this.#retries.get(receiver);
    const sent = await deliver(env, this.#logbook, receiver);
    if (sent.kind === 'done') {
      this.#retries.delete(receiver);
      return true;
    }
    if (last === undefined) {
      env.log('warning', `GNH470 ${describeReceiver(env, receiver)}: ${sent.message}; it is tried again`);
    }
    const pauseMs = last === undefined ? RETRY_MS.first : Math.min(RETRY_MS.max, 2 * last.pauseMs);
    this.#retries.set(receiver, { dueMs: env.clock.monotonic() + pauseMs, pauseMs });
    return false;
  }
}
