// The hashes by which nodes compare their copies of the configuration file and of its secrets.

/** Returns the SHA-256 hash of a text, in hexadecimal. */
export function hashText(text: string): string {
  // Each monitor imports this module, and must start quickly.
  const { createHash } = process.getBuiltinModule('node:crypto');
  return createHash('sha256').update(text).digest('hex');
}

/**
 * Hashes a text, ignoring leading and trailing whitespace.
 *
 * A configuration management tool may write a file with a different final line break. `gnt-ha setup` should
 * not rewrite the file for that.
 */
export function hashTrimmedText(text: string): string {
  return hashText(text.trim());
}
