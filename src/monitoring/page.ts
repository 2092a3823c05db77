// The page `/ui`: the health, the problems, the result of the check, a card for each node, and the failures.

import { listKnownProblems } from '../check/observe.ts';
import { CHECK_AREAS } from '../check/rules/all.ts';
import { PROBLEMS } from '../check/rules/finding.ts';
import { formatAge, formatCount, formatTime, listSome, timeOfDay } from '../env/format.ts';
import { MAINTD_LOG } from '../env/paths.ts';
import { type ClusterHealth, describeClusterBasis } from '../health/rules/health.ts';
import { isAtRisk } from '../health/rules/instances.ts';
import { describeProtection, listShownProblems, mergeNodeProblems } from '../health/texts.ts';
import { findMode, MODE_TEXTS } from '../permissions/rules/observe-only.ts';
import { type Problem, remedyOf } from '../problems/problem.ts';
import { is, REASONS } from '../problems/reasons.ts';
import { formatRemedy } from '../problems/remedy.ts';
import { nextPassIn } from '../repair/summary.ts';
import { outlineEntry } from '../state/event-texts.ts';
import { describeReaction } from '../state/incident-tags.ts';
import { badge, type Html, html, remedyHtml, type Shorten, shortenNames, type Tone } from './html.ts';
import { findPublicRemedy, type ShownCluster, UNPROTECTED_REASONS } from './metric.ts';
import { failureSection } from './page-failure.ts';
import { wholePage } from './page-frame.ts';
import { nodeSection } from './page-nodes.ts';

/**
 * What an administrator needs to know at night, on a phone. It has no login. So it shows only names, states, codes and
 * numbers: the text of a problem may quote a script or a person. The script replaces the parts with `data-live`.
 */
export function statusPage(view: ShownCluster, nowMs: number): string {
  const { cluster, health, snapshot, repairs } = view;
  const shorten = shortenNames(cluster);
  const master = shorten(snapshot.ssconf.masterNode);
  return wholePage(
    `${health.state.toUpperCase()}: ${cluster}`,
    html`<span>${cluster}</span> <small id="seen" data-live>Master ${master}, ${formatTime(snapshot.nowMs)}</small>`,
    html`<div id="health" data-live>
${warnOfOldPass(view, nowMs)}
<header class="${health.state}">${badge(health.state)} <h1>${describeHealth(health)}</h1>
${health.isActing && badge('busy', 'ganeti-ha is working')}</header>
${tileList(view)}
${problemSection(listShownProblems(health), shorten)}
${incidentSection(view)}
${checkSection(view, shorten)}
</div>
${nodeSection(view, shorten)}
<div id="history" data-live>
${failureSection(view, shorten, nowMs)}
${eventSection(view, shorten)}
${repairs?.balancing !== undefined && html`<small>Balancing is ${repairs.balancing}</small>`}
</div>
<footer>This page is read-only. <a href="why">Reason codes</a> <a href="metrics">Metrics</a> <a href="1/status">Incidents (JSON)</a></footer>`,
  );
}

/** While instances are down, nothing else is the news. */
function describeHealth({ state, problems, instances }: ClusterHealth): string {
  const absent = (instances ?? []).filter(({ isAbsent }) => isAbsent);
  const word = absent.some((line) => line.state === 'unknown') ? 'not seen running' : 'down';
  if (absent.length > 0) {
    return `${formatCount(absent.length, 'instance')} ${absent.length === 1 ? 'is' : 'are'} ${word}`;
  }
  if (state === 'unknown') return 'The state of the cluster is not known';
  if (problems.length > 0) return `The cluster has ${formatCount(toPublicLines(problems).length, 'problem')}`;
  return state === 'ok' ? 'The cluster has no problems' : 'The state of a node is changing';
}

/** The same figures as in the first row of the Grafana dashboard. */
function tileList({ snapshot, plan, health: { instances } }: ShownCluster): Html {
  const tile = (title: string, tone: Tone, value: string | number, note: string): Html =>
    html`<li class="${tone}"><small>${title}</small><b>${value}</b> <small>${note}</small></li>`;
  const count = <T>(title: string, tone: Tone, all: readonly T[] | null, isCounted: (item: T) => boolean) => {
    if (all === null) return tile(title, 'unknown', 'unknown', '');
    const { length } = all.filter(isCounted);
    return tile(title, length === 0 ? 'ok' : tone, length, `of ${all.length}`);
  };
  const [mode = '', meaning = ''] = MODE_TEXTS[findMode(snapshot)].split(': ');
  const nodes = snapshot.cluster.answer.kind === 'ok' ? plan.states : null;
  return html`<ul class="tiles">
${tile('Mode', findMode(snapshot) === 'armed' ? 'ok' : 'warning', mode, meaning)}
${count('Instances down', 'critical', instances, ({ isAbsent }) => isAbsent)}
${count('Not protected', 'warning', instances, ({ protection }) => UNPROTECTED_REASONS.includes(protection))}
${count('Nodes down', 'warning', nodes, ({ state }) => state !== 'member')}
</ul>`;
}

/** How much later than planned a pass may end. A luxid that is busy makes it slow. */
const MAX_DELAY_MS = 120_000;

function warnOfOldPass({ repairs, snapshot }: ShownCluster, nowMs: number): Html | false {
  const ageMs = nowMs - (repairs?.atMs ?? nowMs);
  if (repairs === undefined || ageMs <= nextPassIn(repairs, undefined) + MAX_DELAY_MS) return false;
  return html`<p class="old">The instance states are ${formatAge(ageMs)} old. See on ${snapshot.ssconf.masterNode}: ${MAINTD_LOG}</p>`;
}

/** A text that is not public is replaced by the title of its code. Those with one code and remedy make one line. */
function toPublicLines(problems: readonly Problem[]): readonly Problem[] {
  const toKey = (problem: Problem) =>
    problem.isPublic ? problem : problem.code + formatRemedy(findPublicRemedy(problem) ?? []);
  const lines = [...Map.groupBy(problems, toKey).values()].flatMap(([first, ...same]) => {
    if (first === undefined || first.isPublic) return first ?? [];
    const subjects = [...new Set([first, ...same].flatMap(({ node, instances }) => instances ?? node ?? []))];
    const text = `${listSome(subjects) || 'Cluster'}: ${REASONS[first.code].title}.`;
    return { ...first, text, cause: undefined, remedy: findPublicRemedy(first) };
  });
  return mergeNodeProblems(lines);
}

const MAX_PROBLEMS = 20;

function problemSection(problems: readonly Problem[], shorten: Shorten): Html | false {
  const groups = toPublicLines([...problems.filter(is('critical')), ...problems.filter(is('warning'))]);
  const items = groups.slice(0, MAX_PROBLEMS).map((shown) => {
    // The remedy keeps the full names, because a command may be copied from it.
    return html`<li>${badge(REASONS[shown.code].severity)} <a href="why#${shown.code}">Explain ${shown.code}</a>
<div><b>${shorten(shown.text)}</b><p>${remedyHtml(remedyOf(shown))}</p></div></li>`;
  });
  const more = groups.length - items.length;
  const rest = more > 0 && html`<small>For ${more} more, run <code>gnt-ha status --all</code></small>`;
  return (
    items.length > 0 && html`<section><h2>Problems</h2><ul class="problems">${items}</ul>${rest}</section>`
  );
}

/** Warnings are only counted: even their names, such as `fencing-secret`, would show an attacker where to look. */
function checkSection(view: ShownCluster, shorten: Shorten): Html {
  const { checked, health } = view;
  const isCurrent = checked?.basis.cluster === describeClusterBasis(view, listKnownProblems(view));
  const areas = Object.entries(CHECK_AREAS).map(([area, questions]) => {
    const results = checked?.results.filter(({ id }) => id in questions) ?? [];
    const { ok = [], ...others } = Object.groupBy(results, ({ status }) => status);
    const failing = others.critical ? `. Critical: ${listSome(others.critical.map(({ id }) => id))}` : '';
    const worst = PROBLEMS.find((status) => status in others) ?? 'ok';
    return html`<li><b>${area}</b> ${badge(worst)}<small>${ok.length} of ${results.length} checks passed${failing}</small></li>`;
  });
  const exposed = (health.instances ?? []).filter(({ protection }) => isAtRisk(protection));
  const risks = [...Map.groupBy(exposed, ({ protection }) => protection)].map(
    ([protection, lines]) =>
      html`<p class="risk"><b>${listSome(lines.map(({ instance }) => shorten(instance)))}</b> &ndash; ${describeProtection(protection)}</p>`,
  );
  return html`<section id="check">
<h2>Would the next failure be handled? <small>For details and remedies, run <code>gnt-ha check</code></small></h2>
${isCurrent ? html`<ul class="areas">${areas}</ul>` : html`<p>${badge('unknown')} The cluster has not been checked since its last change.</p>`}
${risks}
</section>`;
}

function incidentSection({ repairs }: ShownCluster): Html | false {
  const items = (repairs?.incidents ?? []).map(
    (incident) =>
      html`<li><b>${incident.node}</b>: ${describeReaction(incident)}. <small>See: <code>gnt-ha incidents</code></small></li>`,
  );
  return items.length > 0 && html`<section><h2>Incidents</h2><ul>${items}</ul></section>`;
}

const MAX_EVENTS = 20;

function eventSection({ events }: ShownCluster, shorten: Shorten): Html | false {
  const lines = events
    .slice(-MAX_EVENTS)
    .toReversed()
    .map((entry) => html`<li><small>${timeOfDay(entry.at)}</small> ${shorten(outlineEntry(entry))}</li>`);
  const list = html`<section><details id="events"><summary>Event log</summary><ol>${lines}</ol></details></section>`;
  return lines.length > 0 && list;
}
