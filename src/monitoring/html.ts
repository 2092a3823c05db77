// Builds HTML from untrusted text.

import type { HealthLevel } from '../health/rules/health.ts';
import { escapeXml } from '../ocf/metadata.ts';
import { describeRemedyStep, type Remedy } from '../problems/remedy.ts';

/** HTML that is already escaped. Always create it from text with the `html` template tag. */
export interface Html {
  readonly html: string;
}

/**
 * A template tag that escapes all interpolated text and omits `false`. Escaping is needed because users
 * control texts such as instance names and Ganeti tags.
 */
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

/**
 * Renders the advice on how to fix a problem, with its commands marked as code, and each step on a new line.
 */
export function renderRemedySteps(remedy: Remedy): Html {
  const steps = remedy.map((step, index) => {
    const command = step.command !== undefined && html` <code>${step.command}</code>`;
    return html`${index > 0 && html`<br>`}${describeRemedyStep(step)}${command}`;
  });

  return html`${steps}`;
}

/** The colour of an element: a health state, `busy` for work in progress, or `idle` if nothing is to be done. */
export type StatusColour = HealthLevel | 'busy' | 'idle';

/**
 * Renders a small coloured label. Its default text is the state that the colour stands for, such as
 * `WARNING`.
 */
export function renderBadge(tone: StatusColour, text: string = tone.toUpperCase()): Html {
  return html`<strong class="${tone}">${text}</strong>`;
}

/** A function that removes the cluster's domain from the host names in a text. */
export type HostNameShortener = (text: string) => string;

/** Returns a function that removes the cluster's domain, which most nodes and instances share, from a text. */
export function createHostNameShortener(cluster: string): HostNameShortener {
  const domain = cluster.includes('.') ? cluster.slice(cluster.indexOf('.')) : undefined;
  const shorten = (name: string): string =>
    domain && name.endsWith(domain) ? name.slice(0, -domain.length) : name;

  return (text) => text.replaceAll(/[\w-]+(?:\.[\w-]+)+/g, shorten);
}
