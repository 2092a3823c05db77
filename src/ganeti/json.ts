// Reads JSON without exceptions, and writes it in the ASCII that noded needs.

import type { GenericSchema, InferOutput } from 'valibot';
import { unlessThrown } from '../env/attempt.ts';

/** Returns undefined if the text is not JSON. */
export function parseJson(text = ''): unknown {
  // A missing file is read as an empty text. That is frequent, and an exception is slow.
  return text === '' ? undefined : unlessThrown(() => JSON.parse(text));
}

/** Undefined if the value does not match. Uses the Standard Schema interface, so that a monitor loads no valibot. */
export function parseAs<S extends GenericSchema>(schema: S, value: unknown): InferOutput<S> | undefined {
  const result = schema['~standard'].validate(value);
  return 'value' in result && result.issues === undefined ? result.value : undefined;
}

/** Empty for a value that is no list. */
export function asList(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

/** Empty for a value that is no object. */
export function asRecord(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null ? { ...value } : {};
}

/**
 * Returns JSON in printable ASCII. noded counts the characters of a request instead of its bytes. With a non-ASCII
 * character it would wait for more data and never answer (tried, 3.0.2). In the output of a hook noded would escape
 * such a character, which damages the JSON.
 */
export function asciiJson(value: unknown): string {
  const escaped = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return JSON.stringify(value).replaceAll(/[\u007f-\uffff]/g, escaped);
}
