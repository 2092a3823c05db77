// Makes HTML from texts that nobody may trust.

import type { Health } from '../health/rules/health.ts';
import { escapeXml } from '../ocf/metadata.ts';
import { describeRemedyStep, type Remedy } from '../problems/remedy.ts';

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

/** Renders a remedy with its commands marked as code, and each step on a new line. */
export function remedyHtml(remedy: Remedy): Html {
  const steps = remedy.map((step, index) => {
    const command = step.command !== undefined && html` <code>${step.command}</code>`;
    return html`${index > 0 && html`<br>`}${describeRemedyStep(step)}${command}`;
  });

  return html`${steps}`;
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
