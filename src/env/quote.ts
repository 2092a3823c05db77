// Makes foreign text safe in a shell command, a path, a line or a tag. An instance name is such text, because
// Ganeti's rename accepts anything without its name check.

import { hashText } from './hash.ts';

/** Quotes a word for any POSIX shell, unless it needs no quotes. */
export function quoteWord(word: string): string {
  return /^[\w./:=@%+,-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/**
 * Builds a command that an administrator can paste. Each value becomes one word, and a list becomes several.
 * Put values after all options: `--` is inserted before the first one that would look like an option.
 *
 * @example
 * shell`gnt-instance startup ${'-x y'}` // gnt-instance startup -- '-x y'
 */
export function shell(
  parts: readonly string[],
  ...values: readonly (string | number | undefined | readonly string[])[]
): string {
  let command = parts[0] ?? '';
  let haveOptionsEnded = false;

  for (const [index, value] of values.entries()) {
    const words = typeof value === 'object' ? value : [String(value)];

    // A value that follows `=` or a one-letter option belongs to that option.
    const isOperand = command.endsWith(' ') && !/ -\w $/.test(command);
    if (isOperand && !haveOptionsEnded && words.some((word) => word.startsWith('-'))) {
      command += '-- ';
      haveOptionsEnded = true;
    }
    command += words.map(quoteForDisplay).join(' ') + (parts[index + 1] ?? '');
  }
  return command;
}

/**
 * Quotes a word so that it survives being displayed. Our outputs replace control characters, runs of spaces
 * and Nagios's `|`, so a word with those is written as `$'…'`, which bash and zsh understand.
 */
function quoteForDisplay(word: string): string {
  if (!/[^ -~]|\|| {2}/.test(word)) return quoteWord(word);

  // No argument can hold a NUL. The shell would cut the word there, and the rest could name another instance.
  const bytes = Buffer.from(word.replaceAll('\0', '\\0')).toString('latin1');
  return `$'${bytes.replace(/[^\w./:-]/g, (byte) => `\\${byte.charCodeAt(0).toString(8).padStart(3, '0')}`)}'`;
}

/** The maximum length of a file name on Linux (NAME_MAX). */
const MAX_FILE_NAME_LENGTH = 255;

/**
 * Returns the word that stands for a name in our own paths, lines and tags. An ordinary name stays as it is.
 * Any other becomes `+` and its hash, 65 characters in all. agents/hooks/instance-hook does the same.
 */
export function encodeName(name: string, maxLength = MAX_FILE_NAME_LENGTH): string {
  const isOrdinary = name.length <= maxLength && /^[\w-][\w.-]*$/.test(name);
  return isOrdinary ? name : `+${hashText(name)}`;
}

/**
 * Returns the path of a file that Ganeti names after an instance. A name that would lead out of the folder is
 * encoded, so the file is missing.
 */
export function joinFileName(folder: string, name: string): string {
  return `${folder}/${/^\.{0,2}$|[/\0]/.test(name) ? encodeName(name) : name}`;
}
