// The maintenance daemon's notification tasks. They run concurrently with the repair passes, so a hung
// receiver delays no repair.

import type { Env } from '../env/env.ts';
import { readClusterName } from '../ganeti/ssconf.ts';
import type { StatusCache } from '../health/observe.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import type { LocalLogbook } from '../report/logbook.ts';
import { describeReceiver, listReceivers } from '../state/notification-receivers.ts';
import type { PeriodicTask } from '../state/task.ts';
import { deliverWaitingMessages, listUndeliveredMessages, queueDueNotifications } from './deliver.ts';

/**
 * The interval at which the cluster's health is polled: normally, and while a finished recovery still awaits
 * its "recovered" notification.
 */
const OBSERVE_MS = { normal: 20_000, report: 3_000 } as const;

/** The first and the longest delay before a failed delivery is retried. The delay doubles each time. */
const RETRY_MS = { first: 5_000, max: 60_000 } as const;

/** How long a message may stay undelivered before that is reported as a problem. */
const REPORT_AFTER_MS = 600_000;

/** The daemon's task that queues the notifications that are due. `DeliverNotificationsTask` sends them. */
export class QueueNotificationsTask implements PeriodicTask {
  readonly name = 'notifications';
  /** The notification receivers (executables in notify.d) that this task found in its last run. */
  receivers: readonly string[] = [];
  readonly #env: Env;
  readonly #logbook: LocalLogbook;
  readonly #getStatus: StatusCache;
  readonly #isRecovering: () => boolean;
  #dueMs = 0;
  #logbookChanges = -1;

  constructor(env: Env, logbook: LocalLogbook, getStatus: StatusCache, isRecovering: () => boolean) {
    this.#getStatus = getStatus;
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

    const isReportDue = logbook.content.failures.some(
      ({ endedMs, notified }) => endedMs !== null && notified !== 'recovered',
    );
    const isHealthDue = env.clock.monotonic() >= this.#dueMs || isReportDue;
    const intervalMs = isReportDue ? OBSERVE_MS.report : OBSERVE_MS.normal;
    if (isHealthDue) this.#dueMs = env.clock.monotonic() + intervalMs;

    this.#logbookChanges = logbook.changes;
    this.receivers = listReceivers(env).receivers;

    // Queue the first notification about a node failure right away, before the slow query of the cluster's
    // health.
    const cluster = readClusterName(env.files) ?? 'Ganeti';
    const sender = { cluster, receivers: this.receivers, isMaster: true };
    queueDueNotifications(env, logbook, { ...sender, health: undefined });
    if (!isHealthDue || this.receivers.length === 0 || this.#isRecovering()) return true;

    const changesBefore = logbook.changes;
    const status = await this.#getStatus(0);

    // If a node failure was recorded or closed during the query, the status is outdated. Discard it, and
    // query again soon.
    if (status !== undefined && changesBefore === logbook.changes) {
      queueDueNotifications(env, logbook, { ...sender, health: status.health });
    } else {
      this.#dueMs = env.clock.monotonic() + OBSERVE_MS.report;
    }

    return status !== undefined;
  }
}

/** The daemon's task that delivers the waiting messages to each receiver, and retries after a failure. */
export class DeliverNotificationsTask implements PeriodicTask {
  readonly name = 'delivery';
  readonly #env: Env;
  readonly #logbook: LocalLogbook;
  readonly #notify: QueueNotificationsTask;
  /** The next retry for each receiver whose last delivery has failed. `dueMs` is on the monotonic clock. */
  readonly #retries = new Map<string, { dueMs: number; pauseMs: number }>();

  constructor(env: Env, logbook: LocalLogbook, notify: QueueNotificationsTask) {
    this.#env = env;
    this.#logbook = logbook;
    this.#notify = notify;
  }

  /** A problem for each receiver that has been refusing a message for a long time. */
  get problems(): readonly Problem[] {
    if (this.#retries.size === 0) return [];

    // The receivers are listed afresh, because one may have been removed since the last run.
    const nowMs = this.#env.clock.now();
    const failing = listReceivers(this.#env).receivers.filter((receiver) => {
      const [oldest] = listUndeliveredMessages(this.#logbook.content, receiver, nowMs);
      return this.#retries.has(receiver) && oldest !== undefined && nowMs - oldest.atMs > REPORT_AFTER_MS;
    });

    return failing.map((receiver) => ({
      code: Reason.notificationNotDelivered,
      topic: receiver,
      text: `Notifications cannot be delivered to ${describeReceiver(this.#env, receiver)}.`,
    }));
  }

  isDue(): boolean {
    return this.listSubjects().length > 0;
  }

  listSubjects(): readonly string[] {
    const { clock } = this.#env;
    return this.#notify.receivers
      .filter((receiver) => listUndeliveredMessages(this.#logbook.content, receiver, clock.now()).length > 0)
      .filter((receiver) => clock.monotonic() >= (this.#retries.get(receiver)?.dueMs ?? 0));
  }

  async run(receiver: string): Promise<boolean> {
    const env = this.#env;
    const last = this.#retries.get(receiver);

    const sent = await deliverWaitingMessages(env, this.#logbook, receiver);
    if (sent.kind === 'done') {
      this.#retries.delete(receiver);
      return true;
    }

    // Only the first failure in a row is logged.
    if (last === undefined) {
      const error = `${describeReceiver(env, receiver)}: ${sent.message}`;
      env.log('warning', `${Reason.notificationNotDelivered} ${error}; it is tried again`);
    }

    const pauseMs = last === undefined ? RETRY_MS.first : Math.min(RETRY_MS.max, 2 * last.pauseMs);
    this.#retries.set(receiver, { dueMs: env.clock.monotonic() + pauseMs, pauseMs });

    return false;
  }
}
