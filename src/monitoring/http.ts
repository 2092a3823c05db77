// The answers of the maintenance daemon to HTTP requests.

import type { HttpAnswer } from '../env/http-server.ts';
import type { Incident } from '../state/incident-tags.ts';
import type { ClusterView } from './cluster-view.ts';
import type { MaintdView } from './daemon-view.ts';
import { metricsText } from './metrics.ts';
import { statusPage } from './page.ts';

/** The protocol versions below `/`, as in ganeti-maintd(8). */
const VERSIONS = [1];

/** Everything that an answer may show. */
export interface Shown extends MaintdView {
  /** Only for `/metrics`, see `isForMetrics`. */
  readonly seen?: ClusterView | undefined;
}

/** Only these requests need a new snapshot of the cluster. */
export function isForMetrics(path: string): boolean {
  return resourceOf(path) === '/metrics';
}

function resourceOf(path: string): string | undefined {
  return path.split('?')[0];
}

/**
 * Answers a request to the maintenance daemon. `path` may have a query string, which is ignored. The paths below `/1`
 * are those of ganeti-maintd(8).
 */
export function answerRequest(method: string, path: string, view: Shown, nowMs: number): HttpAnswer {
  if (method !== 'GET' && method !== 'HEAD')
    return textAnswer(405, 'Only GET and HEAD are answered. Nothing was changed.');
  const resource = resourceOf(path);
  if (resource === '/') return jsonAnswer(VERSIONS);
  switch (resource) {
    case '/1':
      return jsonAnswer(null);
    case '/1/status':
      return jsonAnswer(view.repairs.incidents.map(toIncidentJson));
    case '/1/jobs':
      return jsonAnswer(view.jobs);
    case '/1/evacuated':
      return jsonAnswer(view.evacuated);
    case '/metrics':
      return { status: 200, type: 'text/plain; version=0.0.4; charset=utf-8', body: textOfMetrics(view) };
    case '/ui':
      return { status: 200, type: 'text/html; charset=utf-8', body: statusPage(view, nowMs) };
    default:
      return textAnswer(404, 'Not found. There are: /ui /metrics /1/status /1/jobs /1/evacuated');
  }
}

function textOfMetrics({ cluster, seen, repairs, instances, healthyInstances }: Shown): string {
  const problems = instances.filter(({ state }) => state !== 'healthy').length;
  const healthy = healthyInstances + instances.length - problems;
  return metricsText({ cluster, view: seen, daemon: { repairs, instances: { healthy, problems } } });
}

/** The keys of ganeti-maintd(8), and `action`. */
function toIncidentJson({ uuid, node, original, action, status, jobs, tag }: Incident): unknown {
  return {
    uuid,
    node,
    original: original ?? null,
    action: action ?? null,
    'repair-status': status,
    jobs,
    tag,
  };
}

function jsonAnswer(value: unknown): HttpAnswer {
  return { status: 200, type: 'application/json', body: `${JSON.stringify(value)}\n` };
}

function textAnswer(status: HttpAnswer['status'], text: string): HttpAnswer {
  return { status, type: 'text/plain; charset=utf-8', body: `${text}\n` };
}
