// Makes HTML from texts that nobody may trust.

import { escapeXml } from '../ocf/metadata.ts';

/** HTML that needs no more escaping. Only `html` makes it from texts. */
export interface Html {
  readonly html: string;
}

/** Joins HTML and escapes all texts in it. Names, tags and reasons come from other users, so none is trusted. */
export function html(
  literals: TemplateStringsArray,
  ...parts: readonly (string | number | Html | readonly Html[])[]
): Html {
  const escaped = parts.map((part) => {
    if (typeof part !== 'object') return escapeXml(String(part));
    return 'html' in part ? part.html : part.map((piece) => piece.html).join('');
  });
  return { html: String.raw({ raw: literals }, ...escaped) };
}

/** A command in a message. It ends with the sentence, or before a comma, a semicolon or a bracket. */
const COMMAND = /\b((?:gnt-[a-z]+|journalctl|systemctl) .*?)(?=[.,](?:\s|$)|;|\s\(|\)|$)/s;

/** Makes commands stand out, because they are what an administrator has to do. */
export function messageHtml(text: string): Html {
  const parts = text.split(COMMAND);
  return html`${parts.map((part, index) => (index % 2 === 0 ? html`${part}` : html`<code>${part}</code>`))}`;
}

/** Colours. `busy`: ganeti-ha acts. `warn` and `bad`: an administrator should look. */
export type Tone = 'idle' | 'good' | 'busy' | 'warn' | 'bad';

/** Returns a function that leaves out the domain of the cluster. It is the same for most nodes and instances. */
export function shortenNames(cluster: string): (text: string) => string {
  const domain = cluster.includes('.') ? cluster.slice(cluster.indexOf('.')) : undefined;
  const shorten = (name: string): string =>
    domain && name.endsWith(domain) ? name.slice(0, -domain.length) : name;
  return (text) => text.replaceAll(/[\w-]+(?:\.[\w-]+)+/g, shorten);
}
