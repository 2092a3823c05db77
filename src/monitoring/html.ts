// Makes HTML from texts that nobody may trust.

import type { Health } from '../health/rules/health.ts';
import { escapeXml } from '../ocf/metadata.ts';

/** HTML that needs no more escaping. Only `html` makes it from texts. */
export interface Html {
  readonly html: string;
}

/** Joins HTML and escapes all texts in it. Names, tags and reasons come from other users, so none is trusted. */
export function html(
  literals: TemplateStringsArray,
  ...parts: readonly (string | number | false | Html | readonly Html[])[]
): Html {
  const escaped = parts.map((part) => {
    if (part === false) return '';
    if (typeof part !== 'object') return escapeXml(String(part));
    return 'html' in part ? part.html : part.map((piece) => piece.html).join('');
  });
  return { html: String.raw({ raw: literals }, ...escaped) };
}

/** A command in a message. It ends with the sentence, or before a comma, a bracket or a joining word. */
const COMMAND =
  /\b((?:gnt-[a-z]+|journalctl|systemctl) .*?)(?=[.,](?:\s|$)|;| (?:on|and|or|there|again|with) |\s\(|\)|$)/s;

/** Makes commands stand out, because they are what an administrator has to do. */
export function messageHtml(text: string): Html {
  const parts = text.split(COMMAND);
  return html`${parts.map((part, index) => (index % 2 === 0 ? html`${part}` : html`<code>${part}</code>`))}`;
}

/** Colours: the severities, `busy` for work in progress, and `idle` for what needs no attention. */
export type Tone = Health | 'busy' | 'idle';

export function badge(tone: Tone, text: string = tone.toUpperCase()): Html {
  return html`<strong class="${tone}">${text}</strong>`;
}

export type Shorten = (text: string) => string;

/** Returns a function that leaves out the domain of the cluster. It is the same for most nodes and instances. */
export function shortenNames(cluster: string): Shorten {
  const domain = cluster.includes('.') ? cluster.slice(cluster.indexOf('.')) : undefined;
  const shorten = (name: string): string =>
    domain && name.endsWith(domain) ? name.slice(0, -domain.length) : name;
  return (text) => text.replaceAll(/[\w-]+(?:\.[\w-]+)+/g, shorten);
}
