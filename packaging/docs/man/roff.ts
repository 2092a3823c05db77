// The macros of man(7) that the man pages need. All text is escaped, so that troff does not read it as macros.

export interface PageTitle {
  readonly name: string;
  readonly section: number;
  readonly manual: string;
  /** YYYY-MM-DD */
  readonly date: string;
  readonly source: string;
}

export function title({ name, section, manual, date, source }: PageTitle): string {
  const words = [text(name.toUpperCase()), String(section), date, text(source), text(manual)];
  return `.TH ${words.map((word) => `"${word}"`).join(' ')}\n`;
}

/** Joins the parts of a page. Removes `.PP` after a heading, because a heading already starts a paragraph. */
export function page(parts: readonly string[]): string {
  return parts.join('').replaceAll(/^(\.S[HS] .*\n)\.PP\n/gm, '$1');
}

export function heading(name: string): string {
  return `.SH ${text(name)}\n`;
}

export function subheading(name: string): string {
  return `.SS ${text(name)}\n`;
}

export function paragraph(words: string): string {
  return `.PP\n${text(filled(words))}\n`;
}

export function paragraphs(texts: readonly string[]): string {
  return texts.map(paragraph).join('');
}

/** A term in bold, with its explanation indented below it. */
export function entry(term: string, explanation: readonly string[]): string {
  const [first = '', ...rest] = explanation.map((words) => text(filled(words)));
  const more = rest.map((lines) => `.sp\n${lines}\n`).join('');
  return `.TP\n.B ${text(term)}\n${first}\n${more}`;
}

/** Keeps the line breaks. For commands. */
export function verbatim(lines: string): string {
  return `.PP\n.nf\n.RS 4\n${text(lines)}\n.RE\n.fi\n`;
}

/** Starts each sentence on a new line and wraps at 78 characters, as `mandoc -Tlint` requires. */
function filled(words: string): string {
  const lines: string[] = [];
  for (const sentence of words.split(/(?<=[.:?!]) /)) {
    let line = '';
    for (const word of sentence.split(' ')) {
      if (line !== '' && line.length + word.length + 1 > WIDTH) {
        lines.push(line);
        line = word;
      } else {
        line = line === '' ? word : `${line} ${word}`;
      }
    }
    lines.push(line);
  }
  return lines.join('\n');
}

// Less than 78, because escapes are added later and make lines longer.
const WIDTH = 66;

/** Escapes text for troff. `-` becomes an ASCII minus, so that readers can search for options and copy commands. */
function text(words: string): string {
  return words
    .replaceAll('\\', '\\e')
    .replaceAll('-', '\\-')
    .replaceAll('"', '\\(dq')
    .split('\n')
    .map((line) => (/^[.']/.test(line) ? `\\&${line}` : line))
    .join('\n');
}
