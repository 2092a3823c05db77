// `gnt-ha check --notify`: sends a test notification to each receiver of this node.

import type { CommandIo, Env } from '../env/env.ts';
import { formatCount } from '../env/format.ts';
import { readClusterName } from '../ganeti/ssconf.ts';
import { HEALTH_STATES } from '../health/rules/health.ts';
import { listUndeliveredMessages, sendToReceiver } from '../notify/deliver.ts';
import { buildNotificationFromDraft } from '../notify/rules.ts';
import { readLogbook } from '../report/logbook.ts';
import { describeReceiver, listReceivers } from '../state/notification-receivers.ts';

/**
 * Sends a test notification to each receiver, and prints the results.
 *
 * @returns The exit code of a monitoring plugin.
 */
export async function testNotifications(env: Env, io: CommandIo): Promise<number> {
  const nowMs = env.clock.now();
  const { nodename } = env.host;
  const { receivers, refusals } = listReceivers(env);

  const text = `This is a test from ${nodename}. You get a notification like this one when a node fails.\n`;
  const message = buildNotificationFromDraft(
    { id: `${nowMs}-${nodename}-test`, event: 'test', subject: 'test notification from ganeti-ha', text },
    { nowMs, receivers, cluster: readClusterName(env.files) ?? 'Ganeti' },
  );
  const results = await Promise.all(
    receivers.map(async (to) => ({ to, ...(await sendToReceiver(env, to, message)) })),
  );

  const lines = results.map((sent) => {
    const { length } = listUndeliveredMessages(readLogbook(env), sent.to, nowMs);
    const queued = length === 0 ? '' : ` (${formatCount(length, 'earlier notification')} queued)`;
    const result = sent.kind === 'done' ? 'accepted; check that it arrives' : `failed: ${sent.message}`;
    return `${describeReceiver(env, sent.to)}${queued}: ${result}`;
  });

  const accepted = results.filter(({ kind }) => kind === 'done').length;
  const total = receivers.length + refusals.length;
  const haveAllAccepted = accepted === total;
  const stateOfDelivery = haveAllAccepted ? 'ok' : 'critical';
  const state = total === 0 ? 'warning' : stateOfDelivery;

  const summary =
    total === 0
      ? 'this node has no receivers of notifications. For the fix, run: gnt-ha check'
      : `${accepted} of ${formatCount(total, 'receiver')} accepted the test notification`;
  const ignored = refusals.map((refusal) => `ignored: ${refusal}`);
  io.print([`${state.toUpperCase()}: ${summary}`, ...lines, ...ignored, ''].join('\n'));
  return HEALTH_STATES.indexOf(state);
}
