// The last failure as a picture: a timeline with a bar for each step, and for each instance or group of them.

import { formatAge } from '../env/format.ts';
import type { ClusterHealth } from '../health/rules/health.ts';
import type { FailureRecord } from '../report/records.ts';
import { type InstanceRow, listInstanceRows, toRow } from '../report/rules/instance-rows.ts';
import { describeFailure, describeReportStep, makeReport } from '../report/rules/report.ts';
import { type Html, html, type Tone } from './html.ts';

interface Bar {
  readonly text: string;
  readonly tone: Tone;
  readonly sinceSeconds: number;
  /** Null: it has no end. */
  readonly seconds: number | null;
}

export function failureSection(
  failure: FailureRecord,
  health: ClusterHealth,
  shorten: (text: string) => string,
  nowMs: number,
): Html {
  const report = makeReport(failure, health);
  const steps = report.steps.map(
    (step): Bar => ({ ...step, text: describeReportStep(step), tone: step.step === 'died' ? 'bad' : 'busy' }),
  );
  const waiting = report.isOver ? 'bad' : 'warn';
  const toBar = (row: InstanceRow): Bar => ({ ...row, tone: row.seconds === null ? waiting : 'good' });
  const instances = (report.instances ?? []).map((instance) => toBar(toRow([instance])));
  const groups = listInstanceRows(report.instances ?? []).map(toBar);
  const ends = [...steps, ...instances].map(({ seconds, sinceSeconds }) => seconds ?? 1.2 * sinceSeconds);
  const total = Math.max(1, ...ends);
  const draw = (bars: readonly Bar[]): Html =>
    html`<ol class="timeline">${bars.map((bar) => barHtml({ ...bar, text: shorten(bar.text) }, total))}</ol>`;
  return html`<section id="failure">
<h2>Last ${report.kind}, ${formatAge(nowMs - report.atMs)} ago</h2>
<p>${shorten(describeFailure(report))}. <b>${report.result}</b></p>
${report.notes.map((note) => html`<p>${shorten(note)}</p>`)}
${draw(steps)}
${draw(groups)}
${groups.length === instances.length ? [] : html`<details id="each-instance"><summary>Each of the ${instances.length} instances</summary>${draw(instances)}</details>`}
</section>`;
}

function barHtml({ text, tone, sinceSeconds, seconds }: Bar, total: number): Html {
  const toPercent = (part: number): string => ((100 * part) / total).toFixed(1);
  const place = `left:${toPercent(sinceSeconds)}%;width:${toPercent((seconds ?? total) - sinceSeconds)}%`;
  return html`<li class="${tone}"><span>${text}</span> <time>${seconds === null ? '-' : `${seconds.toFixed(1)} s`}</time> <div><i style="${place}"></i></div></li>`;
}
