// The page `/ui`: the health, the last failure, and a card for each node.

import { formatAge, formatCount, formatTime, listSome, timeOfDay } from '../env/format.ts';
import { MAINTD_LOG } from '../env/paths.ts';
import type { ClusterHealth, Health } from '../health/rules/health.ts';
import { type InstanceHealth, isAtRisk } from '../health/rules/instances.ts';
import { describeProtection, summarizeInstances } from '../health/texts.ts';
import { REASONS } from '../ocf/reasons.ts';
import type { Problem } from '../ocf/result.ts';
import { findMode, MODE_TEXTS } from '../permissions/rules/observe-only.ts';
import { nextPassIn } from '../repair/summary.ts';
import { outlineEntry } from '../state/event-texts.ts';
import { describeReaction } from '../state/incident-tags.ts';
import { type Html, html, messageHtml, shortenNames, type Tone } from './html.ts';
import type { ShownCluster } from './metric.ts';
import { failureSection } from './page-failure.ts';
import { wholePage } from './page-frame.ts';
import { nodeSection } from './page-nodes.ts';

const HEALTH_TONES: Readonly<Record<Health, Tone>> = {
  ok: 'good',
  warning: 'busy',
  critical: 'bad',
  unknown: 'warn',
};

/**
 * What an administrator needs to know at night, on a phone. It has no login. So it shows only names, states, codes and
 * numbers: the text of a problem may quote a script or a person.
 */
export function statusPage(view: ShownCluster, nowMs: number): string {
  const { cluster, health, snapshot, failures } = view;
  const { masterNode } = snapshot.ssconf;
  const { headline, tone } = describeHealth(health);
  const shorten = shortenNames(cluster);
  return wholePage(
    `${health.state}: ${cluster}`,
    html`${warnOfOldPass(view, nowMs)}
<header class="${tone}">
<p>${cluster}, as its master ${shorten(masterNode)} saw it at ${formatTime(snapshot.nowMs)}</p>
<h1>${headline}</h1>
<p class="count">Mode: ${MODE_TEXTS[findMode(snapshot)]}</p>
<p class="count">Instances: ${summarizeInstances(health.instances)}</p>
${listRisks(health.instances ?? [], shorten)}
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

/** While instances are down, nothing else is the news. */
function describeHealth({ state, problems, instances }: ClusterHealth): { headline: string; tone: Tone } {
  const count = problems.length === 0 ? '' : `: ${formatCount(groupByCode(problems).length, 'problem')}`;
  const ofCluster = `The cluster is ${state}${count}.`;
  const absent = (instances ?? []).filter(({ isAbsent }) => isAbsent);
  if (absent.length === 0) return { headline: ofCluster, tone: HEALTH_TONES[state] };
  const verb = absent.length === 1 ? 'is' : 'are';
  const word = absent.some((line) => line.state === 'unknown') ? 'not seen running' : 'down';
  return { headline: `${formatCount(absent.length, 'instance')} ${verb} ${word}. ${ofCluster}`, tone: 'bad' };
}

/** One line for each reason why instances are not protected. The cards do not repeat it for each of them. */
function listRisks(instances: readonly InstanceHealth[], shorten: (text: string) => string): readonly Html[] {
  const exposed = instances.filter(({ protection }) => isAtRisk(protection));
  return [...Map.groupBy(exposed, ({ protection }) => protection)].map(
    ([protection, lines]) =>
      html`<p class="count">${listSome(lines.map(({ instance }) => shorten(instance)))}: ${describeProtection(protection)}</p>`,
  );
}

/** A text that is not public is replaced by the title of its code. So all of these with one code make one line. */
function groupByCode(problems: readonly Problem[]): readonly (readonly Problem[])[] {
  return [
    ...Map.groupBy(problems, (problem) => (problem.isPublic === true ? problem : problem.code)).values(),
  ];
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
  const groups = groupByCode(problems);
  const items = groups.slice(0, MAX_PROBLEMS).flatMap(([first, ...same]) => {
    if (first === undefined) return [];
    const subjects = [...new Set([first, ...same].flatMap(({ node, instances }) => instances ?? node ?? []))];
    const outline = `${subjects.length === 0 ? '' : `${listSome(subjects)}: `}${REASONS[first.code].title}`;
    const text = first.isPublic === true ? first.text : `${outline}. See: gnt-ha status`;
    return [html`<li><strong>${first.code}</strong> <span>${messageHtml(text)}</span></li>`];
  });
  const more = groups.length - items.length;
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
