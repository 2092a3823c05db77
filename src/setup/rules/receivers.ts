// Decides which receivers of notifications setup writes, copies and removes. Those of an administrator stay.

import { formatCount } from '../../env/format.ts';
import { NOTIFY_DIR } from '../../env/paths.ts';
import type { SetupFacts, SetupStep } from './facts.ts';
import { copyTo, reportOfMaster, runOn } from './remote.ts';

const SHIPPED = '/usr/share/ganeti-ha/notify';

const MAIL = /^mailto:(\w[\w.+-]*(?:@[\w.-]+)?)$/;

/** Without quotes and backslashes: it becomes a part of a script, and of curl's configuration. */
const WEBHOOK = /^https?:\/\/(?:[^/@'"\\]*@)?([\w.:[\]-]+)(?:[/?][\w.~:/?#@!$&()*+,;=%-]*)?$/;

export function isTarget(text: string): boolean {
  return /^[!-~]+$/.test(text) && (MAIL.test(text) || WEBHOOK.test(text));
}

interface ReceiverTarget {
  readonly target: string;
  /** Of the target, in hexadecimal. */
  readonly hash: string;
}

/** The URL is in the environment, because each user can read the arguments of a program. */
function toReceiver({ target, hash }: ReceiverTarget) {
  const address = MAIL.exec(target)?.[1];
  const [kind, setting] =
    address === undefined ? ['webhook', `URL='${target}'`] : ['mail', `TO='${address}'`];
  return {
    name: `setup-${kind}-${hash.slice(0, 8)}`,
    shown: address ?? `the webhook at ${WEBHOOK.exec(target)?.[1]}`,
    content: `#!/bin/sh\n# Written by gnt-ha setup.\n${setting} exec ${SHIPPED}/${kind}\n`,
  };
}

/** `targets`: they replace the receivers of earlier runs. Undefined: those of the master stay, and each node gets them. */
export function planReceivers(
  facts: SetupFacts,
  targets: readonly ReceiverTarget[] | undefined,
): { readonly steps: readonly SetupStep[]; readonly outline: readonly string[] } {
  const present = reportOfMaster(facts)?.receivers ?? [];
  const given = [...new Map(targets?.map(toReceiver).map((receiver) => [receiver.name, receiver])).values()];
  const wanted = targets === undefined ? present : given.map(({ name }) => name);
  const others = facts.nodes.filter(({ name }) => name !== facts.self);
  const old = [...new Set(facts.nodes.flatMap(({ report }) => report?.receivers ?? []))].filter(
    (name) => targets !== undefined && !wanted.includes(name),
  );
  const steps = [
    ...given
      .filter(({ name }) => !present.includes(name))
      .map(({ name, shown, content }): SetupStep => {
        const file = `${NOTIFY_DIR}/${name}`;
        return { text: `write the receiver for ${shown}`, file, content, isSecret: true, isProgram: true };
      }),
    ...wanted.flatMap((name) =>
      copyTo(
        others.filter(({ report }) => report?.receivers.includes(name) === false),
        `${NOTIFY_DIR}/${name}`,
      ),
    ),
    ...runOn(
      'remove old receivers of notifications',
      facts.nodes.filter(({ report }) => report?.receivers.some((name) => old.includes(name))),
      `rm -f ${old.map((name) => `${NOTIFY_DIR}/${name}`).join(' ')}`,
    ),
  ];
  const told = given.map(({ shown }) => shown).join(' and ') || 'nobody';
  const text =
    targets === undefined ? 'install the notification receivers on each node' : `notify ${told} of failures`;
  const dropped =
    old.length === 0 || given.length === 0
      ? ''
      : `, in place of ${formatCount(old.length, 'earlier receiver')}`;
  return { steps, outline: steps.length === 0 ? [] : [text + dropped] };
}
