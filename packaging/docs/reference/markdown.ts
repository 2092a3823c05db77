// The Markdown elements of the generated reference.

/** Joins headings, paragraphs and tables, and leaves out empty ones. */
export function page(...blocks: readonly string[]): string {
  return `${blocks.filter((block) => block !== '').join('\n\n')}\n`;
}

export function code(text: string): string {
  return `\`${text}\``;
}

export function codeBlock(language: string, text: string): string {
  return [`\`\`\`${language}`, text, '```'].join('\n');
}

/** Escapes text that was written for a terminal. */
export function plain(text: string): string {
  return text.replaceAll(/[<*]/g, '\\$&');
}

/** Removes the marks for code and bold text, so that a man page can show the text. */
export function withoutMarkup(text: string): string {
  return text.replaceAll(/`|\*\*/g, '');
}

/** A table without rows is empty. */
export function table(columns: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return '';
  return [columns, columns.map(() => '---'), ...rows]
    .map((cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`)
    .join('\n');
}

/** A table whose first column shows the keys as code. */
export function definitions(
  columns: readonly string[],
  entries: Readonly<Record<string, string | readonly string[]>>,
): string {
  return table(
    columns,
    Object.entries(entries).map(([name, cells]) => [code(name), cells].flat()),
  );
}
