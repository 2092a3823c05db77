// Renders the status page `/ui`: the health, the problems, the result of `gnt-ha check`, a card for each
// node, and the recent node failures.

import { listProblemsKnownBeforeCheck } from '../check/observe.ts';
import { CHECKS_BY_CATEGORY } from '../check/rules/all.ts';
import { PROBLEM_STATUSES } from '../check/rules/finding.ts';
import { formatAge, formatCount, formatTime, formatTruncatedList } from '../env/format.ts';
import { MAINTD_LOG_FILE } from '../env/paths.ts';
import { type ClusterHealth, fingerprintCluster, isWorkInProgress } from '../health/rules/health.ts';
import {
  hasUnacceptedFailoverRisk,
  isInstanceDown,
  type LastClusterCheckResult,
} from '../health/rules/instances.ts';
import {
  describeFailoverProtection,
  findShownSeverity,
  formatProblemTitle,
  listHealthProblemsForDisplay,
  mergeSameProblemAcrossNodes,
} from '../health/texts.ts';
import { Reason } from '../problems/codes.ts';
import { getRemedy, type Problem } from '../problems/problem.ts';
import { ensureFullStop } from '../problems/remedy.ts';
import { computeNextPassDelayMs } from '../repair/summary.ts';
import { describeRedactedEntry } from '../state/event-texts.ts';
import { describeIncidentProgress } from '../state/incident-tags.ts';
import { toProblemKey } from '../state/problems.ts';
import {
  createHostNameShortener,
  type HostNameShortener,
  type Html,
  html,
  renderBadge,
  renderRemedySteps,
} from './html.ts';
import type { ClusterStatusWithFailures } from './metric.ts';
import { renderFailureSection } from './page-failure.ts';
import { renderDocument } from './page-frame.ts';
import { renderNodeSection, sortInstancesByName } from './page-nodes.ts';
import { renderTiles } from './page-tiles.ts';

/**
 * Renders the status page, which is designed to be read on a phone. Elements with the attribute `data-live`
 * refresh automatically.
 *
 * The page has no login, and answers only the allowed networks. It must never show the output of a diagnose script.
 */
export function renderStatusPage(view: ClusterStatusWithFailures, nowMs: number): string {
  const { cluster, health, snapshot, repairs } = view;
  const shorten = createHostNameShortener(cluster);
  const master = shorten(snapshot.ssconf.masterNode);
  const problems = listProblems(health);
  const results = findCurrentCheckResults(view);

  return renderDocument(
    `${health.state.toUpperCase()}: ${cluster}`,
    html`<span>${cluster}</span> <small id="seen" data-live>Master ${master}, ${formatTime(snapshot.nowMs)}</small>`,
    html`<div id="health" data-live>
${warnOfOldPass(view, nowMs)}
<header class="${health.state}">${renderBadge(health.state)} <h1>${describeHealth(health, problems)}</h1>
${isWorkInProgress(health) && renderBadge('busy', describeWork(view))} ${pointToFailedChecks(results)}</header>
${renderTiles(view)}
${renderProblemSection(problems, health, shorten)}
${renderIncidentSection(view)}
${renderCheckSection(health, results, shorten)}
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
function describeHealth({ state, instances }: ClusterHealth, problems: readonly Problem[]): string {
  const absent = (instances ?? []).filter(({ isAbsent }) => isAbsent);
  if (absent.length > 0) {
    if (absent.every((instance) => instance.state === 'down')) return describeInstances(absent, 'down');

    const isUnsure = absent.some((instance) => instance.state === 'unknown');
    return describeInstances(absent, isUnsure ? 'not seen running' : 'not running');
  }

  if (state === 'unknown') return 'The state of the cluster is not known';
  if (problems.length > 0) return `The cluster has ${formatCount(problems.length, 'problem')}`;

  const unprotected = (instances ?? []).filter(({ protection }) => hasUnacceptedFailoverRisk(protection));
  if (unprotected.length > 0) return describeInstances(unprotected, 'not protected');

  return state === 'ok' ? 'The cluster has no problems' : 'The state of a node is changing';
}

function describeInstances({ length }: readonly unknown[], condition: string): string {
  return `${formatCount(length, 'instance')} ${length === 1 ? 'is' : 'are'} ${condition}`;
}

/** Says what kind of work is running. A readmission or a backup, for example, is no recovery. */
function describeWork({ failures, health }: ClusterStatusWithFailures): string {
  const isRecovering = failures.at(-1)?.endedMs === null || health.instances?.some(isInstanceDown) === true;
  return isRecovering ? 'recovery in progress' : 'work in progress';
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

/** Matches the part of Ganeti's error that quotes a hook or an OS script (lib/errors.py, lib/backend.py). */
const SCRIPT_OUTPUT = /(?<=HooksAbort|script failed).*/s;

const SEE_STATUS = '. Only gnt-ha status shows the details.';

/** Cuts off what a script of the site has printed. It may contain secrets, and the page has no login. */
function hideScriptOutput(problem: Problem): Problem {
  const text =
    problem.code === Reason.diagnosisFailed
      ? formatProblemTitle(problem) + SEE_STATUS
      : problem.text.replace(SCRIPT_OUTPUT, SEE_STATUS);
  return { ...problem, text };
}

/** Returns the problems as `gnt-ha status` words and merges them, the critical ones first. */
function listProblems(health: ClusterHealth): readonly Problem[] {
  return mergeSameProblemAcrossNodes(listHealthProblemsForDisplay(health).map(hideScriptOutput));
}

const MAX_PROBLEMS = 20;

function renderProblemSection(
  problems: readonly Problem[],
  health: ClusterHealth,
  shorten: HostNameShortener,
): Html | false {
  if (problems.length === 0) return false;

  const items = problems.slice(0, MAX_PROBLEMS).map((problem) => {
    const { code, text, instances } = problem;

    // Host names are not shortened in the advice, because the administrator may copy a command from it.
    return html`<li data-key="${toProblemKey(problem)} ${instances?.[0] ?? ''}">${renderBadge(findShownSeverity(problem, health))} <a href="why#${code}">Explain ${code}</a>
<div><b>${shorten(ensureFullStop(text))}</b><p>${renderRemedySteps(getRemedy(problem))}</p></div></li>`;
  });

  const more = problems.length - items.length;
  const rest = more > 0 && html`<small>For ${more} more, run <code>gnt-ha status --all</code></small>`;

  return html`<section id="problems"><h2>Problems</h2><ul class="problems">${items}</ul>${rest}</section>`;
}

type CheckResults = LastClusterCheckResult['results'];

/** Returns the results of the last `gnt-ha check`, unless the cluster has changed since. */
function findCurrentCheckResults(view: ClusterStatusWithFailures): CheckResults | undefined {
  const { checked } = view;
  const isCurrent = checked?.basis.cluster === fingerprintCluster(view, listProblemsKnownBeforeCheck(view));
  return isCurrent ? checked.results : undefined;
}

/** Renders a link to the checks that have not passed, which the headline does not count as problems. */
function pointToFailedChecks(results: CheckResults = []): Html | false {
  const { length } = results.filter(({ status }) => status !== 'ok');
  return length > 0 && html`<a href="#check">${formatCount(length, 'check')} did not pass</a>`;
}

/** Renders the result of each group of checks, with the names of those that have not passed. */
function renderCheckAreas(all: CheckResults | undefined): Html {
  if (all === undefined) {
    return html`<p>${renderBadge('unknown')} The cluster has not been checked since its last change.</p>`;
  }

  const areas = Object.entries(CHECKS_BY_CATEGORY).map(([area, questions]) => {
    const results = all.filter(({ id }) => id in questions);
    const byStatus = Object.groupBy(results, ({ status }) => status);
    const found = PROBLEM_STATUSES.filter((status) => status in byStatus);

    const passed = `${byStatus.ok?.length ?? 0} of ${results.length} checks passed`;
    const names = found.map(
      (status) => html`<small>${status}: ${(byStatus[status] ?? []).map(({ id }) => id).join(', ')}</small>`,
    );

    return html`<li><b>${area}</b> ${renderBadge(found[0] ?? 'ok')}<small>${passed}</small>${names}</li>`;
  });

  return html`<ul class="areas">${areas}</ul>`;
}

function renderCheckSection(
  { instances }: ClusterHealth,
  results: CheckResults | undefined,
  shorten: HostNameShortener,
): Html {
  const unprotected = sortInstancesByName(instances).filter(({ protection }) =>
    hasUnacceptedFailoverRisk(protection),
  );
  const risks = [...Map.groupBy(unprotected, ({ protection }) => protection)].map(([protection, group]) => {
    const names = group.map(({ instance }) => shorten(instance));
    const summary = html`<b>${formatTruncatedList(names, ', ', 1)}</b> &ndash; ${describeFailoverProtection(protection)}`;

    return html`<details class="risk" data-key="${protection}"><summary>${summary}</summary>${names.join(', ')}</details>`;
  });

  return html`<section id="check">
<h2>Would the next failure be handled? <small>For details and remedies, run <code>gnt-ha check</code></small></h2>
${renderCheckAreas(results)}
${risks}
</section>`;
}

function renderIncidentSection({ repairs }: ClusterStatusWithFailures): Html | false {
  const items = (repairs?.incidents ?? []).map(
    (incident) =>
      html`<li><b>${incident.node}</b>: ${describeIncidentProgress(incident)}. <small>See: <code>gnt-ha incidents</code></small></li>`,
  );

  return items.length > 0 && html`<section id="incidents"><h2>Incidents</h2><ul>${items}</ul></section>`;
}

const MAX_EVENTS = 20;

function renderEventSection({ events, me }: ClusterStatusWithFailures, shorten: HostNameShortener): Html {
  const lines = events
    .slice(-MAX_EVENTS)
    .toReversed()
    .map(
      (entry) =>
        html`<li data-key="${entry.at}"><small>${formatTime(entry.at)}</small> ${shorten(describeRedactedEntry(entry))}</li>`,
    );

  return html`<section id="events"><details><summary>Event log of ${shorten(me)}</summary>
<p><small>These are the last events of this node within a day. For older ones, or those of an earlier master, run on that node: <code>gnt-ha report --log</code></small></p>
<ol>${lines}</ol></details></section>`;
}
