// Builds the shell command with which setup changes its lines in another package's file.

import { quoteWord } from '../../env/quote.ts';

interface LineEdit {
  /** An extended regular expression for the lines to remove. */
  readonly remove: string;
  /** The lines to append. The shell expands them as in double quotes. */
  readonly append: readonly string[];
  /** A command that must accept the new file, whose name it gets as its last argument. */
  readonly judge?: string;
}

/**
 * Returns the command that replaces lines of a file atomically. All other lines keep their bytes, whatever
 * their encoding, and so do edits that were made after setup read the file.
 */
export function buildLineEditCommand(path: string, { remove, append, judge }: LineEdit): string {
  const lines = append.map((line) => `"${line}"`).join(' ');

  return [
    `file=$(readlink -f ${quoteWord(path)})`,
    'new="$file.gnt-ha"',
    'cp -a "$file" "$new"',
    `LC_ALL=C awk "!/${remove}/" "$file" >"$new"`,
    ...(append.length === 0 ? [] : [`printf "%s\\n" ${lines} >>"$new"`]),
    ...(judge === undefined ? [] : [`${judge} "$new"`]),
    'sync "$new"',
    'mv "$new" "$file"',
  ].join(' && ');
}
