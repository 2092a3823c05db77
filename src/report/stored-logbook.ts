// The logbook in files and between nodes. Version 0.1.0 must be able to read that form, and this version must read its.

import * as v from 'valibot';
import { REHEARSAL_CLIENT } from '../pacemaker/fencing.ts';
import { LOGBOOK, type Logbook } from './records.ts';
import { findKind } from './rules/report.ts';

export const EMPTY_LOGBOOK: Logbook = { failures: [], crashes: [], messages: [] };

/** 0.1.0 ignores the whole logbook if one message has another event, or one failure lacks `isRehearsal`. */
const FIRST_EVENTS = ['failed', 'recovered', 'attention', 'resolved', 'test'];

/** Returns the value whose JSON is stored or sent. */
export function encodeLogbook({ failures, messages, ...rest }: Logbook) {
  return {
    ...rest,
    failures: failures.map((failure) => ({
      ...failure,
      isRehearsal: findKind(failure.nodes) === 'rehearsal',
    })),
    messages: messages.map((message) =>
      FIRST_EVENTS.includes(message.event)
        ? message
        : { ...message, event: 'attention', exactEvent: message.event },
    ),
  };
}

const LIST = v.array(v.looseObject({}));

const STORED = v.looseObject({
  failures: v.array(v.looseObject({ nodes: v.optional(LIST, []), instances: v.nullish(LIST) })),
  messages: LIST,
});

type Stored = v.InferOutput<typeof STORED>;

/**
 * Reads what any version has stored or sent. Leaves out entries that it cannot read, and is empty for garbage. `own`:
 * the copy of this node, if `content` comes from another one.
 */
export function decodeLogbook(content: unknown, own: Logbook = EMPTY_LOGBOOK): Logbook {
  const stored = v.safeParse(STORED, content);
  if (!stored.success) return EMPTY_LOGBOOK;
  const whole = 'crashes' in stored.output ? stored.output : completeFirstVersion(stored.output, own);
  const messages = whole.messages.map((message) => ({
    ...message,
    event: message.exactEvent ?? message.event,
  }));
  const read = v.safeParse(LOGBOOK, { ...whole, messages });
  return read.success ? read.output : EMPTY_LOGBOOK;
}

/** 0.1.0 drops each field that it does not know. Without this, its copy of an entry would erase them here, too. */
function completeFirstVersion({ failures, messages }: Stored, own: Logbook): Stored {
  const known = encodeLogbook(own);
  return {
    failures: failures.map((failure) => {
      const before = known.failures.find(({ id }) => id === failure.id);
      const hasFailed = failure.isRehearsal !== true;
      const request = hasFailed ? null : { client: REHEARSAL_CLIENT, origin: '', reason: null };
      const nodes = complete(failure.nodes, before?.nodes, 'node').map((node) => ({
        hasFailed,
        request,
        ...node,
      }));
      const instances = failure.instances && complete(failure.instances, before?.instances, 'instance');
      return { ...before, ...failure, nodes, instances };
    }),
    messages: complete(messages, known.messages, 'id'),
  };
}

type StoredEntry = Readonly<Record<string, unknown>>;

function complete(
  entries: readonly StoredEntry[],
  known: readonly StoredEntry[] | null | undefined,
  key: string,
): StoredEntry[] {
  const byKey = new Map(known?.map((entry) => [entry[key], entry]));
  return entries.map((entry) => ({ ...byKey.get(entry[key]), ...entry }));
}
