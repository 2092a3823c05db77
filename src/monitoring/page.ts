// Renders the status page `/ui`: the health, the problems, the result of `gnt-ha check`, a card for each
// node, and the recent node failures.

import { listProblemsKnownBeforeCheck } from '../check/observe.ts';
import { CHECKS_BY_CATEGORY } from '../check/rules/all.ts';
import { PROBLEM_STATUSES } from '../check/rules/finding.ts';
import { formatAge, formatCount, formatTime, formatTimeOfDay, formatTruncatedList } from '../env/format.ts';
import { MAINTD_LOG_FILE } from '../env/paths.ts';
import { type ClusterHealth, fingerprintCluster } from '../health/rules/health.ts';
import { hasUnacceptedFailoverRisk } from '../health/rules/instances.ts';
import {
  describeFailoverProtection,
  listHealthProblemsForDisplay,
  mergeSameProblemAcrossNodes,
} from '../health/texts.ts';
import { findOperatingMode } from '../permissions/rules/observe-only.ts';
import { getRemedy, type Problem } from '../problems/problem.ts';
import { createReasonCodeFilter, REASON_CODE_DEFINITIONS } from '../problems/reasons.ts';
import { formatRemedy } from '../problems/remedy.ts';
import { computeNextPassDelayMs } from '../repair/summary.ts';
import { describeRedactedEntry } from '../state/event-texts.ts';
import { describeIncidentProgress } from '../state/incident-tags.ts';
import {
  createHostNameShortener,
  type HostNameShortener,
  type Html,
  html,
  renderBadge,
  renderRemedySteps,
  type StatusColour,
} from './html.ts';
import {
  type ClusterStatusWithFailures,
  findRemedyShownWithoutLogin,
  UNPROTECTED_INSTANCE_REASONS,
} from './metric.ts';
import { renderFailureSection } from './page-failure.ts';
import { renderDocument } from './page-frame.ts';
import { renderNodeSection } from './page-nodes.ts';

/**
 * Renders the status page, which is designed to be read on a phone. Elements with the attribute `data-live`
 * refresh automatically.
 *
 * The page has no login. It must show only names, states, codes and numbers, and never a script's output or a
 * user's text.
 */
export function renderStatusPage(view: ClusterStatusWithFailures, nowMs: number): string {
  const { cluster, health, snapshot, repairs } = view;
  const shorten = createHostNameShortener(cluster);
  const master = shorten(snapshot.ssconf.masterNode);

  return renderDocument(
    `${health.state.toUpperCase()}: ${cluster}`,
    html`<span>${cluster}</span> <small id="seen" data-live>Master ${master}, ${formatTime(snapshot.nowMs)}</small>`,
    html`<div id="health" data-live>
${warnOfOldPass(view, nowMs)}
<header class="${health.state}">${renderBadge(health.state)} <h1>${describeHealth(health)}</h1>
${health.isActing && renderBadge('busy', 'ganeti-ha is working')}</header>
${renderTiles(view)}
${renderProblemSection(listHealthProblemsForDisplay(health), shorten)}
${renderIncidentSection(view)}
${renderCheckSection(view, shorten)}
</div>
${renderNodeSection(view, shorten)}
<div id="history" data-live>
${renderFailureSection(view, shorten, nowMs)}
${renderEventSection(view, shorten)}
${repairs?.balancing !== undefined && html`<small>Balancing is ${repairs.balancing}</small>`}
</div>
<footer>This page is read-only. <a href="why">Reason codes</a> <a href="metrics">Metrics</a> <a href="1/status">Incidents (JSON)</a></footer>`,
  );
}

/** Returns the headline of the page. Instances that are down take precedence over everything else. */
function describeHealth({ state, problems, instances }: ClusterHealth): string {
  const absent = (instances ?? []).filter(({ isAbsent }) => isAbsent);
  if (absent.length > 0) {
    const verb = absent.length === 1 ? 'is' : 'are';
    const condition = absent.some((instance) => instance.state === 'unknown') ? 'not seen running' : 'down';
    return `${formatCount(absent.length, 'instance')} ${verb} ${condition}`;
  }

  if (state === 'unknown') return 'The state of the cluster is not known';
  if (problems.length > 0) {
    return `The cluster has ${formatCount(toPublicProblems(problems).length, 'problem')}`;
  }
  return state === 'ok' ? 'The cluster has no problems' : 'The state of a node is changing';
}

function renderTile(title: string, tone: StatusColour, value: string | number, note: string): Html {
  return html`<li class="${tone}"><small>${title}</small><b>${value}</b> <small>${note}</small></li>`;
}

/**
 * Renders a tile such as "2 of 10", which counts the items that match `isCounted`. The tile has the colour
 * `tone` unless the count is zero.
 */
function renderCount<T>(
  title: string,
  tone: StatusColour,
  items: readonly T[] | null,
  isCounted: (item: T) => boolean,
): Html {
  if (items === null) return renderTile(title, 'unknown', 'unknown', '');

  const count = items.filter(isCounted).length;
  return renderTile(title, count === 0 ? 'ok' : tone, count, `of ${items.length}`);
}

const MODE_TILES = {
  armed: { tone: 'ok', title: 'armed', note: '' },
  'no-fencing': { tone: 'warning', title: 'not armed', note: 'fencing is off' },
  observe: { tone: 'warning', title: 'observe', note: 'a failed node waits for gnt-ha recover' },
} as const;

/** Renders the key figures, which match the first row of the Grafana dashboard. */
function renderTiles({ snapshot, plan, health }: ClusterStatusWithFailures): Html {
  const { instances } = health;
  const nodes = snapshot.cluster.answer.kind === 'ok' ? plan.states : null;
  const mode = findOperatingMode(snapshot);
  const { tone, title, note } = MODE_TILES[mode];

  return html`<ul class="tiles">
${renderTile('Mode', tone, title, note)}
${renderCount('Instances down', 'critical', instances, ({ isAbsent }) => isAbsent)}
${renderCount('Not protected', 'warning', instances, ({ protection }) => UNPROTECTED_INSTANCE_REASONS.includes(protection))}
${renderCount('Nodes down', 'warning', nodes, ({ state }) => state !== 'member')}
</ul>`;
}

/**
 * How overdue the daemon's next repair pass may be before the page warns of old data. The limit is generous,
 * because a busy luxid makes passes slow.
 */
const MAX_DELAY_MS = 120_000;

function warnOfOldPass({ repairs, snapshot }: ClusterStatusWithFailures, nowMs: number): Html | false {
  if (repairs === undefined) return false;

  const ageMs = nowMs - repairs.atMs;
  if (ageMs <= computeNextPassDelayMs(repairs, undefined) + MAX_DELAY_MS) return false;

  return html`<p class="old">The instance states are ${formatAge(ageMs)} old. See on ${snapshot.ssconf.masterNode}: ${MAINTD_LOG_FILE}</p>`;
}

/**
 * Returns the problems in a form that may be shown without a login.
 *
 * Unless a problem has `isPublic`, its text is replaced by the fixed title of its code. Such problems are
 * merged if they have the same code and remedy.
 */
function toPublicProblems(problems: readonly Problem[]): readonly Problem[] {
  const groups = Map.groupBy(problems, (problem) =>
    problem.isPublic ? problem : problem.code + formatRemedy(findRemedyShownWithoutLogin(problem) ?? []),
  );

  const shown: Problem[] = [];
  for (const [first, ...others] of groups.values()) {
    if (first !== undefined) shown.push(first.isPublic ? first : redactProblems(first, others));
  }

  return mergeSameProblemAcrossNodes(shown);
}

function redactProblems(first: Problem, others: readonly Problem[]): Problem {
  const subjects = [first, ...others]
    .flatMap(({ node, instances }) => instances ?? node)
    .filter((name) => name !== undefined);
  const names = formatTruncatedList([...new Set(subjects)]) || 'Cluster';
  const text = `${names}: ${REASON_CODE_DEFINITIONS[first.code].title}.`;

  return { ...first, text, cause: undefined, remedy: findRemedyShownWithoutLogin(first) };
}

const MAX_PROBLEMS = 20;

function renderProblemSection(problems: readonly Problem[], shorten: HostNameShortener): Html | false {
  const groups = toPublicProblems([
    ...problems.filter(createReasonCodeFilter('critical')),
    ...problems.filter(createReasonCodeFilter('warning')),
  ]);
  if (groups.length === 0) return false;

  const items = groups.slice(0, MAX_PROBLEMS).map((shown) => {
    // Host names are not shortened in the advice, because the administrator may copy a command from it.
    return html`<li>${renderBadge(REASON_CODE_DEFINITIONS[shown.code].severity)} <a href="why#${shown.code}">Explain ${shown.code}</a>
<div><b>${shorten(shown.text)}</b><p>${renderRemedySteps(getRemedy(shown))}</p></div></li>`;
  });

  const more = groups.length - items.length;
  const rest = more > 0 && html`<small>For ${more} more, run <code>gnt-ha status --all</code></small>`;

  return html`<section><h2>Problems</h2><ul class="problems">${items}</ul>${rest}</section>`;
}

/**
 * Renders the result of the last `gnt-ha check` for each group of checks. Warnings are only counted, because
 * the page has no login and even their names, such as `fencing-secret`, would show an attacker where to look.
 */
function renderCheckAreas(view: ClusterStatusWithFailures): Html {
  const { checked } = view;
  const isCurrent = checked?.basis.cluster === fingerprintCluster(view, listProblemsKnownBeforeCheck(view));
  if (!isCurrent) {
    return html`<p>${renderBadge('unknown')} The cluster has not been checked since its last change.</p>`;
  }

  const areas = Object.entries(CHECKS_BY_CATEGORY).map(([area, questions]) => {
    const results = checked.results.filter(({ id }) => id in questions);
    const byStatus = Object.groupBy(results, ({ status }) => status);
    const worst = PROBLEM_STATUSES.find((status) => status in byStatus) ?? 'ok';

    const passed = `${byStatus.ok?.length ?? 0} of ${results.length} checks passed`;
    const critical = byStatus.critical?.map(({ id }) => id);
    const summary = critical === undefined ? passed : `${passed}. Critical: ${formatTruncatedList(critical)}`;

    return html`<li><b>${area}</b> ${renderBadge(worst)}<small>${summary}</small></li>`;
  });

  return html`<ul class="areas">${areas}</ul>`;
}

function renderCheckSection(view: ClusterStatusWithFailures, shorten: HostNameShortener): Html {
  const unprotected = (view.health.instances ?? []).filter(({ protection }) =>
    hasUnacceptedFailoverRisk(protection),
  );
  const byRisk = Map.groupBy(unprotected, ({ protection }) => protection);
  const risks = [...byRisk].map(([protection, instances]) => {
    const names = formatTruncatedList(instances.map(({ instance }) => shorten(instance)));
    return html`<p class="risk"><b>${names}</b> &ndash; ${describeFailoverProtection(protection)}</p>`;
  });

  return html`<section id="check">
<h2>Would the next failure be handled? <small>For details and remedies, run <code>gnt-ha check</code></small></h2>
${renderCheckAreas(view)}
${risks}
</section>`;
}

function renderIncidentSection({ repairs }: ClusterStatusWithFailures): Html | false {
  const items = (repairs?.incidents ?? []).map(
    (incident) =>
      html`<li><b>${incident.node}</b>: ${describeIncidentProgress(incident)}. <small>See: <code>gnt-ha incidents</code></small></li>`,
  );

  return items.length > 0 && html`<section><h2>Incidents</h2><ul>${items}</ul></section>`;
}

const MAX_EVENTS = 20;

function renderEventSection({ events }: ClusterStatusWithFailures, shorten: HostNameShortener): Html | false {
  const lines = events
    .slice(-MAX_EVENTS)
    .toReversed()
    .map(
      (entry) =>
        html`<li><small>${formatTimeOfDay(entry.at)}</small> ${shorten(describeRedactedEntry(entry))}</li>`,
    );
  if (lines.length === 0) return false;

  return html`<section><details id="events"><summary>Event log</summary><ol>${lines}</ol></details></section>`;
}
