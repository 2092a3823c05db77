// The hashes by which nodes compare their copies of the configuration file and of its secrets.

import { createHash } from 'node:crypto';

export function hashText(text: string): string {
  return createHash('sha256').update(text).digest('hex');
}

/** A line break at the end is no difference. So setup does not rewrite what a configuration tool has written. */
export function hashContent(text: string): string {
  return hashText(text.trim());
}
