// The hashes by which nodes compare their copies of the configuration file and of its secrets.

import { createHash } from 'node:crypto';

/** Returns the SHA-256 hash of a text, in hexadecimal. */
export function hashText(text: string): string {
  return createHash('sha256').update(text).digest('hex');
}

/**
 * Hashes a text without its surrounding whitespace. Setup then does not rewrite a file from a configuration
 * management tool only because of a final line break.
 */
export function hashTrimmedText(text: string): string {
  return hashText(text.trim());
}
