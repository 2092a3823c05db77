// The page `/why`: the texts of `gnt-ha why CODE`. With `#CODE`, the style sheet shows only that one.

import { posix } from 'node:path';
import type { Env } from '../env/env.ts';
import { REASONS_DIR } from '../env/paths.ts';
import { isReasonCode, REASONS } from '../problems/reasons.ts';
import { type Html, html } from './html.ts';
import { wholePage } from './page-frame.ts';

/** Renders the documentation that the package installs, so the explanations need no access to the Internet. */
export function explanationPage(files: Pick<Env['files'], 'read'>): string {
  const sections = Object.keys(REASONS).map((code) => {
    const file = files.read(`${REASONS_DIR}/${code}.md`);
    const text = file.text ?? `# ${code}\nIts text is missing. Install ganeti-ha again.`;
    return html`<section class="why" id="${code}">${(text.match(BLOCK) ?? []).map(blockHtml)}</section>`;
  });
  return wholePage('Reason codes', html`<a href="ui">Back to the status</a>`, sections);
}

/** The Markdown that these files use: a heading, indented commands, a table, a list or a paragraph. */
const BLOCK =
  /^#.*|(?:^ {4}.*\n?)+|(?:^\|.*\n?)+|(?:^- .*\n?(?:^ {2}\S.*\n?)*)+|(?:^(?!#| {4}|\||- ).+\n?)+/gm;

function blockHtml(block: string): Html {
  if (block.startsWith('# ')) return html`<h1>${block.slice(2)}</h1>`;
  if (block.startsWith('#')) return html`<h2>${inlineHtml(block.replace(/^#+ /, ''))}</h2>`;
  if (block.startsWith('    ')) return html`<pre>${block.replaceAll(/^ {4}/gm, '')}</pre>`;
  if (block.startsWith('|')) {
    return html`<table>${block.trim().split('\n').toSpliced(1, 1).map(rowHtml)}</table>`;
  }
  if (!block.startsWith('- ')) return html`<p>${inlineHtml(block.trim())}</p>`;
  const items = block.split(/^- /m).slice(1);
  return html`<ul>${items.map((item) => html`<li>${inlineHtml(item)}</li>`)}</ul>`;
}

function rowHtml(row: string): Html {
  const cells = row.split(/(?<!\\)\|/).slice(1, -1);
  return html`<tr>${cells.map((cell) => html`<td>${inlineHtml(cell.replaceAll('\\|', '|'))}</td>`)}</tr>`;
}

/** The daemon serves no other documentation, so only a link to a reason code stays a link. */
function inlineHtml(text: string): readonly Html[] {
  const parts = text.matchAll(/`([^`]+)`|\*+([^*]+)\*+|\[([^\]]+)\]\(([^)#]*)[^)]*\)|.[^`*[]*/gs);
  return [...parts].map(([plain, command, stressed, label, file = '']) => {
    if (command !== undefined) return html`<code>${command}</code>`;
    if (stressed !== undefined) return html`<b>${inlineHtml(stressed)}</b>`;
    if (label === undefined) return html`${plain}`;
    const code = file.replace('.md', '');
    if (isReasonCode(code)) return html`<a href="#${code}">${inlineHtml(label)}</a>`;
    return html`${inlineHtml(label)} <small>(${posix.join(REASONS_DIR, file)})</small>`;
  });
}
