// Reads JSON without exceptions, and writes it in the ASCII that noded needs.

import type { GenericSchema, InferOutput } from 'valibot';
import { tryOrUndefined } from '../env/attempt.ts';
import { toJsonEscape } from '../env/format.ts';

/** Parses JSON, or returns undefined if the text is not valid. */
export function parseJson(text = ''): unknown {
  // Missing files are common and arrive here as an empty text, so avoid the cost of an exception.
  return text === '' ? undefined : tryOrUndefined(() => JSON.parse(text));
}

/**
 * Validates a value against a valibot schema. Returns the parsed value, or undefined if it does not match.
 *
 * Importing valibot here would slow down every `monitor`, so the schema's `~standard` interface is used.
 */
export function parseAs<S extends GenericSchema>(schema: S, value: unknown): InferOutput<S> | undefined {
  const result = schema['~standard'].validate(value);
  return 'value' in result && result.issues === undefined ? result.value : undefined;
}

/** Returns the value if it is an array, or else an empty array. */
export function asList(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

/** Returns a shallow copy of the value if it is an object, or else an empty object. */
export function asRecord(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null ? { ...value } : {};
}

/** Returns any JSON value as text. `String` would throw for an object with a member named `toString`. */
export function asText(value: unknown): string {
  return typeof value === 'object' ? (tryOrUndefined(() => JSON.stringify(value)) ?? '') : String(value);
}

/**
 * Serializes a value as JSON in printable ASCII.
 *
 * noded mishandles other characters:
 * - In a request, it counts characters instead of bytes, and waits forever for more data (observed with
 *   Ganeti 3.0.2).
 * - In a hook's output, it escapes them in a way that breaks the JSON.
 */
export function toAsciiJson(value: unknown): string {
  return JSON.stringify(value).replaceAll(/[\u007f-\uffff]/g, toJsonEscape);
}
