// The nodes as cards, each with its instances. In a large cluster the cards that need a look come first, and what is well is folded.

import { type InstanceHealth, isAtRisk } from '../health/rules/instances.ts';
import { describeProtection, sortByUrgency, summarizeInstances } from '../health/texts.ts';
import { badge, type Html, html, type Shorten, type Tone } from './html.ts';
import type { ShownCluster } from './metric.ts';

const STATE_TONES: Readonly<Record<InstanceHealth['state'], Tone>> = {
  twice: 'critical',
  interrupted: 'warning',
  unknown: 'critical',
  down: 'critical',
  paused: 'critical',
  busy: 'busy',
  'user-down': 'idle',
  stopped: 'idle',
  running: 'ok',
};

/** Up to this many cards keep their places, because a reader sees all of them at once. */
const MAX_FIXED_CARDS = 4;

/** How many instances a card shows without a click. In a larger cluster it shows only those that are not well. */
const MAX_OPEN = { card: 8, cluster: 60 } as const;

/** The head of the page has the reason, and says once how many are not checked yet. */
function outlineProtection({ protection }: InstanceHealth): string {
  if (isAtRisk(protection)) return 'not protected';
  return protection === 'not-checked' ? '' : describeProtection(protection);
}

interface Card {
  readonly node: string;
  readonly label: string;
  readonly tone: Tone;
  /** Null if they are not known. */
  readonly instances: readonly InstanceHealth[] | null;
}

function listCards({ plan, snapshot, health }: ShownCluster): readonly Card[] {
  const byNode = Map.groupBy(sortByUrgency(health.instances ?? []), ({ node }) => node);
  const roles = new Map(snapshot.ganeti?.nodes.map(({ name, role }) => [name, role]));
  const cards = plan.states.map(({ node, state }): Card => {
    const role = plan.input.offlineInGaneti.includes(node) ? 'offline' : roles.get(node);
    const isInService = role !== 'offline' && role !== 'drained';
    const flags = [node === snapshot.ssconf.masterNode && 'master', state !== 'member' && state];
    const words = [...flags, !isInService && role].filter((word) => word !== false);
    const tone = state === 'member' ? (isInService ? 'ok' : 'warning') : 'critical';
    const instances = health.instances && (byNode.get(node) ?? []);
    return { node, label: words.join(', ') || state, tone, instances };
  });
  const rank = ({ tone, instances }: Card): number => {
    const tones = [tone, ...(instances ?? []).slice(0, 1).map(({ state }) => STATE_TONES[state])];
    if (cards.length <= MAX_FIXED_CARDS || tones.includes('critical')) return 0;
    return tones.includes('warning') ? 1 : 2;
  };
  return cards.sort(
    (left, right) => rank(left) - rank(right) || left.node.localeCompare(right.node, 'en', { numeric: true }),
  );
}

export function nodeSection(view: ShownCluster, shorten: Shorten): Html {
  const isLarge = (view.health.instances?.length ?? 0) > MAX_OPEN.cluster;
  return html`<div class="bar">
<h2>Nodes</h2>
<small id="count" data-live>Instances: ${summarizeInstances(view.health.instances)}</small>
<input id="filter" type="search" aria-label="Filter instances" placeholder="Filter instances by name, node or state" hidden>
</div>
<p id="no-match" role="status" hidden>No instance matches the filter.</p>
<div id="nodes" class="cards" data-live>${listCards(view).map((card) => cardHtml(card, isLarge, shorten))}</div>`;
}

function cardHtml({ node, label, tone, instances }: Card, isLarge: boolean, shorten: Shorten): Html {
  const list = (lines: readonly InstanceHealth[]): Html =>
    html`<ul>${lines.map(
      (line) =>
        html`<li class="${STATE_TONES[line.state]}"><b>${shorten(line.instance)}</b> <span>${line.state}</span> <small class="${isAtRisk(line.protection) && 'warning'}">${outlineProtection(line)}</small></li>`,
    )}</ul>`;
  const all = instances ?? [];
  const unwell = all.filter((line) => STATE_TONES[line.state] !== 'ok' && STATE_TONES[line.state] !== 'idle');
  const count = Math.min(MAX_OPEN.card, isLarge ? unwell.length : all.length);
  const folded = all.slice(count);
  const rest = html`<details id="node-${node}"><summary>${summarizeInstances(folded)}</summary>${list(folded)}</details>`;
  return html`<article class="${tone}">
<h3><b>${shorten(node)}</b> ${badge(tone, label)}</h3>
${all.length === 0 ? html`<small>Instances: ${summarizeInstances(instances)}</small>` : list(all.slice(0, count))}
${folded.length === 0 ? [] : rest}
</article>`;
}
