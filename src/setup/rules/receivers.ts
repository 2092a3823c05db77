// Plans which notification receivers setup writes, copies and removes. An administrator's own are left alone.

import { formatCount } from '../../env/format.ts';
import { NOTIFICATION_SCRIPTS_DIR } from '../../env/paths.ts';
import type { SetupFacts, SetupStep, SetupStepsWithSummary } from './facts.ts';
import { findMasterHostReport, planCommandOnNodes, planCopyToNodes } from './remote.ts';

const SHIPPED_DIR = '/usr/share/ganeti-ha/notify';

const MAIL = /^mailto:(\w[\w.+-]*(?:@[\w.-]+)?)$/;

/**
 * Matches a webhook URL without quotes or backslashes, which is safe in a script and in curl's configuration.
 */
const WEBHOOK = /^https?:\/\/(?:[^/@'"\\]*@)?([\w.:[\]-]+)(?:[/?][\w.~:/?#@!$&()*+,;=%[\]-]*)?$/;

/** Returns why the content of a webhook's file cannot be used. The message does not quote the secret URL. */
export function findWebhookMistake(text: string): string | undefined {
  const isValid = /^[!-~]+$/.test(text) && (MAIL.test(text) || WEBHOOK.test(text));
  if (isValid) return undefined;

  if (/[\r\n]/.test(text)) return 'has several lines. It must hold only the URL';
  return /^https?:\/\//.test(text)
    ? 'has a character that a URL must not contain, such as a blank, a quote or a brace. Percent-encode it'
    : 'must have one URL that begins with https:// or http://, without quotes';
}

interface ReceiverTarget {
  readonly target: string;
  /** The hexadecimal hash of the mail address or webhook URL, from which the script's file name is made. */
  readonly hash: string;
}

interface ReceiverScript {
  readonly name: string;
  /** The mail address or the webhook's host, for display. The rest of a URL is left out, as it is secret. */
  readonly label: string;
  readonly content: string;
}

/** Returns the file name of the script that notifies a target. */
export function nameReceiverScript({ target, hash }: ReceiverTarget): string {
  return `setup-${MAIL.test(target) ? 'mail' : 'webhook'}-${hash.slice(0, 8)}`;
}

function toReceiver({ target, hash }: ReceiverTarget): ReceiverScript {
  const address = MAIL.exec(target)?.[1];
  const kind = address === undefined ? 'webhook' : 'mail';
  // The URL is passed in the environment, because every user can read the arguments of a program.
  const variable = address === undefined ? `URL='${target}'` : `TO='${address}'`;

  return {
    name: nameReceiverScript({ target, hash }),
    label: address ?? `the webhook at ${WEBHOOK.exec(target)?.[1]}`,
    content: `#!/bin/sh\n# Written by gnt-ha setup.\n${variable} exec ${SHIPPED_DIR}/${kind}\n`,
  };
}

/**
 * Plans the steps that install the same notification scripts on all nodes.
 *
 * @param targets The mail addresses and webhooks to notify from now on. If undefined, the master's current
 *   scripts are copied.
 */
export function planNotificationReceivers(
  facts: SetupFacts,
  targets: readonly ReceiverTarget[] | undefined,
): SetupStepsWithSummary {
  const present = findMasterHostReport(facts)?.receivers ?? [];
  const given = new Map(targets?.map(toReceiver).map((receiver) => [receiver.name, receiver]));
  const wanted = targets === undefined ? present : [...given.keys()];
  const steps: SetupStep[] = [];

  for (const { name, label, content } of given.values()) {
    if (present.includes(name)) continue;

    const file = `${NOTIFICATION_SCRIPTS_DIR}/${name}`;
    steps.push({ text: `write the receiver for ${label}`, file, content, isSecret: true, isProgram: true });
  }

  const others = facts.nodes.filter(({ name }) => name !== facts.self);
  for (const name of wanted) {
    const lacking = others.filter(({ report }) => report?.receivers.includes(name) === false);
    steps.push(...planCopyToNodes(lacking, `${NOTIFICATION_SCRIPTS_DIR}/${name}`));
  }

  if (targets === undefined) {
    return { steps, outline: steps.length === 0 ? [] : ['install the notification receivers on each node'] };
  }

  const installed = new Set(facts.nodes.flatMap(({ report }) => report?.receivers ?? []));
  const old = [...installed].filter((name) => !wanted.includes(name));
  const nodesWithOld = facts.nodes.filter(({ report }) =>
    report?.receivers.some((name) => old.includes(name)),
  );
  const oldPaths = old.map((name) => `${NOTIFICATION_SCRIPTS_DIR}/${name}`).join(' ');
  steps.push(
    ...planCommandOnNodes('remove old receivers of notifications', nodesWithOld, `rm -f ${oldPaths}`),
  );

  return { steps, outline: steps.length === 0 ? [] : [describeReceivers([...given.values()], old.length)] };
}

function describeReceivers(receivers: readonly ReceiverScript[], replacedCount: number): string {
  if (receivers.length === 0) return 'notify nobody of failures';

  const labels = receivers.map(({ label }) => label).join(' and ');
  const text = `notify ${labels} of failures`;
  return replacedCount === 0
    ? text
    : `${text}, in place of ${formatCount(replacedCount, 'earlier receiver')}`;
}
