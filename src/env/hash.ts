// The hashes by which nodes compare their copies of the configuration file and of its secrets.

import { createHash } from 'node:crypto';

/** Returns the SHA-256 hash of a text, in hexadecimal. */
export function hashText(text: string): string {
  return createHash('sha256').update(text).digest('hex');
}

/**
 * Hashes a text without its surrounding whitespace. The trimming keeps `gnt-ha setup` from rewriting a file
 * that a configuration management tool has written, if only the final line break differs.
 */
export function hashTrimmedText(text: string): string {
  return hashText(text.trim());
}
