// The HTML page `/ui` of the maintenance daemon, with its style sheet.

import { REPAIR_OFF } from '../cluster/rules/protection.ts';
import { isoTime } from '../env/format.ts';
import { MAINTD_LOG } from '../env/paths.ts';
import type { InstanceState } from '../instances/facts.ts';
import { INSTANCE_STATES } from '../instances/rules/health.ts';
import { escapeXml } from '../ocf/metadata.ts';
import { REASONS } from '../ocf/reasons.ts';
import type { HealthState, InstancePlan, RepairNode, RepairNodeState } from '../repair/facts.ts';
import { nextPassIn } from '../repair/summary.ts';
import { describeWait, HEALTH_STATES, STATE_TEXTS } from '../repair/texts.ts';
import { outlineEntry } from '../state/event-texts.ts';
import type { Incident, IncidentStatus } from '../state/incident-tags.ts';
import type { UnresolvedProblem } from '../state/repair-state.ts';
import type { MaintdView } from './daemon-view.ts';

/**
 * The page `/ui`: what an administrator needs to know at night, on a phone. It has no login. So it shows only names,
 * states, codes and numbers: the texts of reasons may quote a script or a person.
 */
export function statusPage(view: MaintdView, nowMs: number): string {
  const { cluster, master, repairs } = view;
  const { tone, text, remedy } = findHeadline(view, nowMs);
  const lastCheck = html`Last check: <time datetime="${isoTime(repairs.atMs)}">${formatAge(nowMs - repairs.atMs)} ago</time>`;
  return wholePage(
    `${text} ${cluster}`,
    html`<header class="${tone}">
<p>${cluster}</p>
<h1>${text}</h1>
${remedy === undefined ? [] : html`<p class="remedy">${messageHtml(remedy)}</p>`}
<p>${lastCheck} (${formatClock(repairs.atMs, nowMs)} UTC) on ${master}</p>
</header>
${numbersHtml(view)}
<main>
<div>
${problemSection(view, nowMs)}
${incidentSection(view)}
${repairSection(view)}
</div>
<div>
${instanceSection(view)}
${nodeSection(view)}
${eventSection(view, nowMs)}
</div>
</main>
<footer>This page reloads every ${RELOAD_SECONDS} s. For programs: <a href="1/status">incidents</a>, <a href="metrics">metrics</a>. More on ${master}: gnt-ha status</footer>`,
  );
}

const RELOAD_SECONDS = 10;

/** The policy forbids scripts and all external content, in case something is not escaped after all. */
function wholePage(title: string, body: Html): string {
  const page = html`<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<meta http-equiv="refresh" content="${RELOAD_SECONDS}">
<title>${title}</title>
<style>${STYLE}</style>
</head>
<body>
${body}
</body>
</html>
`;
  return page.html;
}

/** HTML that needs no more escaping. Only `html` makes it from texts. */
interface Html {
  readonly html: string;
}

/** Joins HTML and escapes all texts in it. Names, tags and reasons come from other users, so none is trusted. */
function html(
  literals: TemplateStringsArray,
  ...parts: readonly (string | number | Html | readonly Html[])[]
): Html {
  const escaped = parts.map((part) => {
    if (typeof part !== 'object') return escapeXml(String(part));
    return 'html' in part ? part.html : part.map((piece) => piece.html).join('');
  });
  return { html: String.raw({ raw: literals }, ...escaped) };
}

/** Colours. `busy`: ganeti-ha acts. `warn` and `bad`: an administrator should look. */
type Tone = 'idle' | 'good' | 'busy' | 'warn' | 'bad';

/** Answers the first question of an administrator: do I have to do something? */
interface Headline {
  readonly tone: Tone;
  readonly text: string;
  readonly remedy?: string;
}

/** How much later than planned a pass may end. A luxid that is busy makes it slow. */
const MAX_DELAY_MS = 120_000;

function findHeadline(view: MaintdView, nowMs: number): Headline {
  const { repairs, instances, healthyInstances, master } = view;
  const ageMs = nowMs - repairs.atMs;
  if (ageMs > nextPassIn(repairs, undefined) + MAX_DELAY_MS)
    return {
      tone: 'bad',
      text: `The last check was ${formatAge(ageMs)} ago, so all this may be out of date.`,
      remedy: `See on ${master}: ${MAINTD_LOG}`,
    };
  const problems = repairs.reasons.length;
  if (problems > 0)
    return {
      tone: 'bad',
      text: `${problems} ${problems === 1 ? 'problem needs' : 'problems need'} attention.`,
    };
  if (repairs.off === true)
    return {
      tone: 'warn',
      text: 'Repairs are switched off.',
      remedy: `Switch them on: gnt-cluster remove-tags ${REPAIR_OFF}`,
    };
  if (repairs.open) return { tone: 'busy', text: 'Repairs are under way, and nothing needs attention.' };
  const broken = instances.filter(isBroken).length;
  const total = healthyInstances + instances.length;
  // Everything else that the nodes report has a reason code, and is a problem above.
  if (broken > 0 && instances.filter(isBroken).every(({ state }) => state === 'not-healthy'))
    return { tone: 'busy', text: `${broken} of ${total} instances wait for a job, or for ganeti-watcher.` };
  return broken > 0
    ? { tone: 'warn', text: `${broken} of ${total} instances are not healthy, and no repair is allowed.` }
    : { tone: 'good', text: 'All instances are healthy.' };
}

function isBroken({ state }: InstancePlan): boolean {
  return state !== 'healthy';
}

function numbersHtml({ repairs, instances, healthyInstances, nodes, jobs }: MaintdView): Html {
  const broken = instances.filter(isBroken).length;
  const online = nodes.filter(({ state }) => state === 'online').length;
  const isKnown = repairs.off !== true;
  const numbers = [
    ['healthy instances', isKnown ? healthyInstances + instances.length - broken : '?'],
    ['not healthy', isKnown ? broken : '?'],
    ['nodes online', nodes.length > 0 ? `${online}/${nodes.length}` : '?'],
    ['open jobs', jobs.length],
  ] as const;
  return html`<dl>${numbers.map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`;
}

/** One entry of a list. */
interface Item {
  readonly name: string;
  readonly state: string;
  readonly tone: Tone;
  readonly text?: string;
  /** Less important. */
  readonly details?: string;
}

/** A dead node may break hundreds of instances. A phone shows the most important ones, and the commands show all. */
const MAX_ITEMS = 50;

function listSection(title: string, items: readonly Item[], none: string): Html {
  const shown = items.slice(0, MAX_ITEMS).map(
    ({ name, state, tone, text = '', details = '' }) => html`<li class="${tone}">
<h3>${nameHtml(name)}</h3> <strong>${state}</strong>
${text === '' ? [] : html`<p>${messageHtml(text)}</p>`}
${details === '' ? [] : html`<p class="details">${messageHtml(details)}</p>`}
</li>`,
  );
  const more = items.length - shown.length;
  if (items.length === 0) return html`<section class="none"><h2>${title}</h2> <p>${none}</p></section>`;
  return html`<section>
<h2>${title}</h2>
<ul>${shown}</ul>
${more > 0 ? html`<p>and ${more} more</p>` : []}
</section>`;
}

/** The domain is small, because it is the same for most nodes and instances. A long name breaks before it. */
function nameHtml(name: string): Html {
  const dot = name.indexOf('.');
  return dot < 0 ? html`${name}` : html`${name.slice(0, dot)}<wbr><small>${name.slice(dot)}</small>`;
}

/** A command in a message. It ends with the sentence, or before a comma, a semicolon or a bracket. */
const COMMAND = /\b((?:gnt-[a-z]+|pcs) .*?)(?=[.,](?:\s|$)|;|\s\(|\)|$)/s;

/** Makes commands stand out, because they are what an administrator has to do. */
function messageHtml(text: string): Html {
  const parts = text.split(COMMAND);
  return html`${parts.map((part, index) => (index % 2 === 0 ? html`${part}` : html`<code>${part}</code>`))}`;
}

function problemSection({ repairs }: MaintdView, nowMs: number): Html {
  const toItem = ({ code, sinceMs }: UnresolvedProblem): Item => {
    const name = REASONS[code].charAt(0).toUpperCase() + REASONS[code].slice(1);
    return {
      name,
      state: code,
      tone: 'bad',
      text: 'See: gnt-ha status',
      details: `for ${formatAge(nowMs - sinceMs)}`,
    };
  };
  return listSection('Problems', repairs.reasons.map(toItem), 'None');
}

const INCIDENT_TONES: Readonly<Record<IncidentStatus, Tone>> = {
  noted: 'warn',
  pending: 'busy',
  canceled: 'idle',
  failed: 'bad',
  completed: 'good',
};

function incidentSection({ repairs: { incidents } }: MaintdView): Html {
  const toItem = ({ node, action, status, jobs, tag }: Incident): Item => ({
    name: node,
    state: status,
    tone: INCIDENT_TONES[status],
    details: [action ?? [], jobs.length === 0 ? [] : `jobs: ${jobs.join(', ')}`, `tag: ${tag}`]
      .flat()
      .join('; '),
  });
  return listSection('Incidents', incidents.map(toItem), 'None');
}

const REPAIR_TONES: Readonly<Record<HealthState, Tone>> = {
  failed: 'bad',
  unclear: 'bad',
  'not-healthy': 'warn',
  pending: 'busy',
  'needs-repair-allowed': 'busy',
  'needs-repair-disallowed': 'warn',
  suspended: 'idle',
  healthy: 'good',
};

function repairSection({ instances, repairs }: MaintdView): Html {
  const toItem = (plan: InstancePlan): Item => ({
    name: plan.instance,
    state: STATE_TEXTS[plan.state],
    tone: REPAIR_TONES[plan.state],
    text: `Waits for ${describeWait(plan)}`,
  });
  const none = repairs.off === true ? 'Not known' : 'None';
  // The order of the plan is the order of the repairs. Here those that wait for a person come first.
  const broken = instances
    .filter(isBroken)
    .toSorted((a, b) => HEALTH_STATES.indexOf(a.state) - HEALTH_STATES.indexOf(b.state));
  return listSection('Repairs', broken.map(toItem), none);
}

const OBSERVED_TONES: Readonly<Record<InstanceState['kind'], Tone>> = {
  twice: 'bad',
  interrupted: 'warn',
  unknown: 'bad',
  down: 'bad',
  paused: 'bad',
  busy: 'busy',
  'user-down': 'idle',
  stopped: 'idle',
  running: 'good',
};

/** What the nodes say, whatever the repairs do about it. */
function instanceSection({ repairs: { observed } }: MaintdView): Html {
  const items = INSTANCE_STATES.flatMap((state): readonly Item[] => {
    const count = observed?.counts[state] ?? 0;
    const name = `${count} ${count === 1 ? 'instance' : 'instances'}`;
    const details = state === 'twice' ? (observed?.twice.join(', ') ?? '') : '';
    return count === 0 ? [] : [{ name, state, tone: OBSERVED_TONES[state], details }];
  });
  return listSection('Instances', items, observed === undefined ? 'Not known' : 'None');
}

const NODE_STATES: Readonly<Record<RepairNodeState, readonly [text: string, tone: Tone]>> = {
  online: ['online', 'good'],
  drained: ['drained', 'warn'],
  offline: ['offline', 'warn'],
  'not-vm-capable': ['not vm_capable', 'idle'],
  'offline-running': ['offline, but up', 'bad'],
  unknown: ['unknown', 'bad'],
};

/** Online nodes share one entry and have short names, so that the others stand out. */
function nodeSection({ nodes }: MaintdView): Html {
  const online = nodes.filter(({ state }) => state === 'online').map(({ name }) => name.split('.')[0]);
  const toItem = ({ name, state, isFenced, offlineBy }: RepairNode): Item => {
    const [text, tone] = NODE_STATES[state];
    const job = offlineBy === undefined ? '' : `job ${offlineBy} marks it offline`;
    return { name, state: isFenced === true ? 'fenced' : text, tone, details: job };
  };
  const others = nodes.filter(({ state }) => state !== 'online').map(toItem);
  const name = `${online.length} ${online.length === 1 ? 'node' : 'nodes'}`;
  const together: Item = { name, state: 'online', tone: 'good', details: online.join(', ') };
  return listSection('Nodes', [...others, ...(online.length === 0 ? [] : [together])], 'Not known');
}

const MAX_EVENTS = 20;

function eventSection({ events }: MaintdView, nowMs: number): Html {
  const newest = events.slice(-MAX_EVENTS).toReversed();
  const lines = newest.map(
    (entry) =>
      html`<li><time datetime="${isoTime(entry.at)}">${formatClock(entry.at, nowMs)}</time> ${outlineEntry(entry)}</li>`,
  );
  return html`<section class="events">
<h2>Last events (UTC)</h2>
<ol>${lines}</ol>
</section>`;
}

const DAY_MS = 86_400_000;

/** In UTC, as in the event log. The date is only needed if the time is older than a day. */
function formatClock(ms: number, nowMs: number): string {
  const iso = isoTime(ms);
  return Math.abs(nowMs - ms) < DAY_MS ? iso.slice(11, 19) : iso.slice(0, 16).replace('T', ' ');
}

function formatAge(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1_000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3_600)} h` : `${Math.floor(seconds / 86_400)} days`;
}

/** All colours have a contrast of 7:1 or more to the background of a card. */
const STYLE: Html = {
  html: `
:root {
  color-scheme: light dark;
  --page: #f3f4f6; --card: #fff; --text: #16191d; --quiet: #434a54; --line: #dde1e6;
  --idle: #434a54; --good: #0f5c26; --busy: #0a4a9e; --warn: #6f4400; --bad: #9f0d24;
}
@media (prefers-color-scheme: dark) {
  :root {
    --page: #0e1116; --card: #171b21; --text: #e8ecf0; --quiet: #a9b2bc; --line: #2c323a;
    --idle: #a9b2bc; --good: #7fdc98; --busy: #8cc4ff; --warn: #edc55c; --bad: #ffa6a6;
  }
}
.idle { --tone: var(--idle); } .good { --tone: var(--good); } .busy { --tone: var(--busy); }
.warn { --tone: var(--warn); } .bad { --tone: var(--bad); }
* { box-sizing: border-box; margin: 0; padding: 0; }
body {
  max-width: 75rem; margin: auto; padding: .75rem;
  background: var(--page); color: var(--text);
  font: 1rem/1.45 system-ui, sans-serif; overflow-wrap: anywhere;
}
header, section, dl > div { background: var(--card); border: 1px solid var(--line); border-radius: .5rem; }
header { padding: 1rem; border-left: .4rem solid var(--tone); }
header { background: color-mix(in srgb, var(--tone) 7%, var(--card)); }
header .remedy { color: var(--text); font-size: 1rem; }
h1 { margin: .25rem 0; color: var(--tone); font-size: 1.5rem; line-height: 1.25; }
header p, dt, small, .details, .events time, footer, section > p { color: var(--quiet); font-size: .875rem; }
dl { display: grid; grid-template-columns: repeat(4, 1fr); gap: .5rem; margin: .75rem 0; }
dl > div { display: flex; flex-direction: column-reverse; justify-content: flex-end; padding: .5rem; }
header + dl dt { font-size: .75rem; line-height: 1.25; }
dd { font-size: 1.25rem; font-weight: 600; font-variant-numeric: tabular-nums; }
section { margin-bottom: .75rem; padding: .75rem 1rem; }
h2 { font-size: 1rem; }
.none { display: flex; justify-content: space-between; gap: .75rem; }
ul, ol { list-style: none; }
li { padding: .5rem 0; border-top: 1px solid var(--line); }
h2 + ul > li:first-child, h2 + ol > li:first-child { margin-top: .5rem; }
ul > li { display: grid; grid-template-columns: 1fr auto; gap: .125rem .75rem; align-items: start; }
li p { grid-column: 1 / -1; }
h3 { font-size: 1rem; }
small { font-weight: 400; }
code { padding: 0 .25rem; border-radius: .25rem; background: var(--page); color: var(--text); font-size: .875em; }
strong { padding: 0 .5rem; border: 1px solid; border-radius: 1rem; color: var(--tone); font-size: .875rem; }
ol > li { display: flex; gap: .75rem; font-size: .875rem; }
time { font-variant-numeric: tabular-nums; }
.events time { flex: none; max-width: 5.5rem; }
a { color: var(--busy); }
footer { padding: .25rem 1rem; }
@media (min-width: 56rem) {
  body { padding: 1.5rem; }
  dl { gap: .75rem; }
  dl > div { padding: .5rem 1rem; }
  header + dl dt { font-size: .875rem; }
  main { display: grid; grid-template-columns: 3fr 2fr; gap: .75rem; align-items: start; }
}
`,
};
