// The page `/ui`: the health, the last failure, and a card for each node.

import { formatAge, formatCount, formatTime, timeOfDay } from '../env/format.ts';
import { MAINTD_LOG } from '../env/paths.ts';
import type { Health, Problem } from '../health/rules/health.ts';
import { outlineProblem, summarizeInstances } from '../health/texts.ts';
import { nextPassIn } from '../repair/summary.ts';
import { outlineEntry } from '../state/event-texts.ts';
import { describeReaction } from '../state/incident-tags.ts';
import { type Html, html, messageHtml, shortenNames, type Tone } from './html.ts';
import type { ShownCluster } from './metric.ts';
import { failureSection } from './page-failure.ts';
import { wholePage } from './page-frame.ts';
import { nodeSection } from './page-nodes.ts';

const HEALTH_TONES: Readonly<Record<Health, Tone>> = {
  healthy: 'good',
  degraded: 'bad',
  acting: 'busy',
  unknown: 'warn',
};

/**
 * What an administrator needs to know at night, on a phone. It has no login. So it shows only names, states, codes and
 * numbers: the text of a problem may quote a script or a person.
 */
export function statusPage(view: ShownCluster, nowMs: number): string {
  const { cluster, health, snapshot, failures } = view;
  const { masterNode } = snapshot.ssconf;
  const { length } = health.problems;
  const headline = `The cluster is ${health.state}${length === 0 ? '' : `: ${formatCount(length, 'problem')}`}.`;
  const shorten = shortenNames(cluster);
  return wholePage(
    `${health.state}: ${cluster}`,
    html`${warnOfOldPass(view, nowMs)}
<header class="${HEALTH_TONES[health.state]}">
<p>${cluster}, as its master ${shorten(masterNode)} saw it at ${formatTime(snapshot.nowMs)}</p>
<h1>${headline}</h1>
<p class="count">Instances: ${summarizeInstances(health.instances)}</p>
${problemList(health.problems)}
</header>
${incidentSection(view)}
${failures.slice(-1).map((failure) => failureSection(failure, health, shorten, nowMs))}
${nodeSection(view, shorten)}
${view.repairs?.balancing === undefined ? [] : html`<p>Balancing is ${messageHtml(view.repairs.balancing)}</p>`}
${eventSection(view, shorten)}
<footer>For programs: <a href="1/status">incidents</a>, <a href="metrics">metrics</a>. More on ${masterNode}: <code>gnt-ha status</code></footer>`,
  );
}

/** How much later than planned a pass may end. A luxid that is busy makes it slow. */
const MAX_DELAY_MS = 120_000;

function warnOfOldPass({ repairs, snapshot }: ShownCluster, nowMs: number): readonly Html[] {
  const ageMs = nowMs - (repairs?.atMs ?? nowMs);
  if (repairs === undefined || ageMs <= nextPassIn(repairs, undefined) + MAX_DELAY_MS) return [];
  return [
    html`<p class="old">The data about the instances are ${formatAge(ageMs)} old. See on ${snapshot.ssconf.masterNode}: ${MAINTD_LOG}</p>`,
  ];
}

const MAX_PROBLEMS = 20;

function problemList(problems: readonly Problem[]): Html {
  const items = problems.slice(0, MAX_PROBLEMS).map((problem) => {
    const text = problem.isPublic === true ? problem.text : `${outlineProblem(problem)}. See: gnt-ha status`;
    return html`<li><strong>${problem.code}</strong> <span>${messageHtml(text)}</span></li>`;
  });
  const more = problems.length - items.length;
  return html`<ul class="problems">${items}${more > 0 ? html`<li>and ${more} more</li>` : []}</ul>`;
}

function incidentSection({ repairs }: ShownCluster): readonly Html[] {
  const items = (repairs?.incidents ?? []).map(
    (incident) =>
      html`<li><b>${incident.node}</b>: ${describeReaction(incident)}. <small>See: <code>gnt-ha incidents</code></small></li>`,
  );
  return items.length === 0
    ? []
    : [html`<section><h2>Faults that nodes reported</h2><ul>${items}</ul></section>`];
}

const MAX_EVENTS = 20;

function eventSection({ events }: ShownCluster, shorten: (text: string) => string): readonly Html[] {
  const lines = events
    .slice(-MAX_EVENTS)
    .toReversed()
    .map((entry) => html`<li><small>${timeOfDay(entry.at)}</small> ${shorten(outlineEntry(entry))}</li>`);
  const list = html`<section><details id="events"><summary>Last events</summary><ol>${lines}</ol></details></section>`;
  return lines.length === 0 ? [] : [list];
}
