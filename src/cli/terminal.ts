// Output features that are used only on a terminal: colours, and redrawing the screen for `--watch`.

/** Size of the terminal, in characters. */
export interface Terminal {
  readonly rows: number;
  readonly columns: number;
}

/** Escape sequences: cursor to the top left, clear the rest of the line, clear the rest of the screen. */
const HOME = '\x1b[H';
const REST_OF_LINE = '\x1b[K';
const REST_OF_SCREEN = '\x1b[J';

/**
 * Returns the output that replaces the screen's content with `text`. Without a terminal, it is plain text.
 *
 * Lines are overwritten one by one to avoid flicker. Lines that do not fit are left out, because scrolling
 * would leave old text visible.
 */
export function formatScreenRedraw(text: string, terminal: Terminal | undefined): string {
  if (terminal === undefined) return `${text}\n`;

  const lines: string[] = [];
  let free = terminal.rows - 1;
  for (const line of text.trimEnd().split('\n')) {
    free -= Math.max(1, Math.ceil(line.length / terminal.columns));
    if (free < 0) break;
    lines.push(`${line}${REST_OF_LINE}\n`);
  }

  return `${HOME}${lines.join('')}${REST_OF_SCREEN}`;
}

/** The numbers of the colours red, green and yellow (ECMA-48, 8.3.117), and the words that get them. */
const COLOURS = [
  [31, 'down|twice|fenced|lost|unclean|NO|THEY DO NOT AGREE|CRITICAL|problems:'],
  [32, 'member|running|protected|OK'],
  [33, 'left|unknown|offline|drained|paused|interrupted|not protected|WARNING|UNKNOWN'],
] as const;

/**
 * Matches a word to colour, such as `running`, at the start of a line or table cell. It does not match in a
 * host name such as `running.example.com`.
 */
const STATE = new RegExp(
  `(?<=^|\\x1b\\[H|\\S {2,})(?:${COLOURS.map(([, words]) => `(${words})`).join('|')})(?![\\w.-])`,
  'gm',
);

/** Colours the words that name a state, such as `running` or `CRITICAL`, with ANSI escape sequences. */
export function colourStateWords(text: string): string {
  return text.replace(STATE, (word, ...groups: readonly unknown[]) => {
    const [colour] = COLOURS.find((_, index) => groups[index] !== undefined) ?? [0];
    return `\x1b[${colour}m${word}\x1b[0m`;
  });
}
