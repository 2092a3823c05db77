// Reads the files that an administrator writes, which must be UTF-8 text of a limited size.

import { failure, type Result, tryOrUndefined } from './attempt.ts';
import type { FileReadResult, Files } from './env.ts';

/** The size limit of each such file. The configuration of 500 nodes needs about a quarter of it. */
export const MAX_TYPED_FILE_BYTES = 256 * 1024;

/** Reads a file exactly, unlike `Files.read`, which replaces invalid bytes. Each message names the file. */
export function readTypedFile(files: Files, path: string): FileReadResult {
  const read = files.readBase64(path, MAX_TYPED_FILE_BYTES);
  if (read.kind === 'missing') return read;
  if (read.kind === 'unreadable') {
    const message = read.message.includes(path) ? read.message : `${path} cannot be read: ${read.message}`;
    return { ...read, message };
  }

  const text = decodeTypedFile(path, read.value);
  return text.kind === 'ok' ? { ...read, value: text.value } : { kind: 'unreadable', message: text.message };
}

/** Decodes the content of a file, and drops its byte order mark. */
export function decodeTypedFile(path: string, base64: string): Result<string> {
  const decoder = new TextDecoder('utf-8', { fatal: true });
  const value = tryOrUndefined(() => decoder.decode(Buffer.from(base64, 'base64')));

  return value === undefined || value.includes('\0')
    ? failure(`${path} is not UTF-8 text. If it is in UTF-16 or Latin-1, save it as UTF-8`)
    : { kind: 'ok', value };
}
